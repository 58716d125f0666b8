// The error for a program that could not start or that Windlass killed. A non-zero exit code is not a ProcessError.

/**
 * A program cannot start if it is not installed (`missing`), permissions or resources are lacking (`refused`), or its
 * working directory does not exist (`directory`). It is killed on a timeout (`deadline`), on an abort (`cancelled`), or
 * when it exceeds its output limit (`output`).
 */
export type ProcessErrorKind = 'missing' | 'refused' | 'directory' | 'deadline' | 'cancelled' | 'output';

export class ProcessError extends Error {
  override readonly name = 'ProcessError';
  readonly kind: ProcessErrorKind;
  /** The head and tail of standard error, with secrets redacted. */
  readonly stderr: string;
  readonly durationMs: number;

  constructor(
    kind: ProcessErrorKind,
    summary: string,
    details: {
      readonly stderr: string;
      readonly durationMs: number;
    },
    cause?: unknown,
  ) {
    super(summary, cause === undefined ? undefined : { cause });
    this.kind = kind;
    this.stderr = details.stderr;
    this.durationMs = details.durationMs;
  }
}
