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

export const createError = (
  code: string,
  place: Place,
  summary: string,
  detail?: string,
  help?: string,
): Diagnostic => ({
  severity: 'error',
  code,
  summary,
  ...(detail === undefined ? {} : { detail }),
  ...(help === undefined ? {} : { help }),
  place,
});

const byPlace = (a: Diagnostic, b: Diagnostic): number => {
  const [x, y] = [a.place, b.place];
  if (!x || !y) return x ? 1 : y ? -1 : 0;
  if (x.file !== y.file) return x.file < y.file ? -1 : 1;
  return x.line - y.line || x.column - y.column;
};

/** Sorts diagnostics by position and removes duplicates. */
export function sortDiagnostics(diagnostics: readonly Diagnostic[]): readonly Diagnostic[] {
  const seen = new Set<string>();
  return [...diagnostics].sort(byPlace).filter((diagnostic) => {
    // An error in a YAML anchor is found once for each alias, always at the same position.
    const key = JSON.stringify([
      diagnostic.place ?? diagnostic.summary,
      diagnostic.code,
      diagnostic.detail ?? diagnostic.summary,
      diagnostic.help,
      diagnostic.stack,
    ]);
    return !seen.has(key) && seen.add(key);
  });
}

export const hasErrors = (diagnostics: readonly Diagnostic[]): boolean =>
  diagnostics.some((diagnostic) => diagnostic.severity === 'error');

/** Sorts by file, line and column. Diagnostics without a position come first. */
export function sortDiagnosticsByPosition(diagnostics: readonly Diagnostic[]): readonly Diagnostic[] {
  return diagnostics.toSorted(byPlace);
}

/** Formats the first error with its position, followed by the number of further errors. */
export function summarizeDiagnostics(diagnostics: readonly Diagnostic[]): string {
  const errors = diagnostics.filter((diagnostic) => diagnostic.severity === 'error');
  const [first, ...others] = errors.length > 0 ? errors : diagnostics;
  if (first === undefined) return 'the declaration is not valid';
  const { place } = first;
  const position =
    place === undefined ? '' : `${place.file}${place.line > 0 ? `:${place.line}:${place.column}` : ''}: `;
  return `${position}${first.summary}${others.length > 0 ? ` (and ${others.length} more)` : ''}`;
}
