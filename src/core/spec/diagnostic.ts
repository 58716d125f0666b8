// Validation errors and warnings. They are collected and printed together instead of being thrown.

export interface Place {
  /** Path in the repository, with `/`. */
  readonly file: string;
  /** 1-based; 0 when the place is the whole file. */
  readonly line: number;
  readonly column: number;
}

export interface Diagnostic {
  readonly severity: 'error' | 'warning';
  /** A stable code in upper snake case, which `windlass explain CODE` documents. */
  readonly code: string;
  readonly summary: string;
  /** What was expected and what was found. */
  readonly detail?: string;
  /** The next action, or a "did you mean" suggestion. */
  readonly help?: string;
  readonly place?: Place;
  /** The affected stack. Absent if the diagnostic concerns the whole fleet. */
  readonly stack?: string;
}
