// A line of progress of one of the controller's deploys, stored so that `wait` can print it from another process.

export interface DeployStep {
  /** Grows with each line, also across restarts. */
  readonly seq: number;
  readonly atMs: number;
  readonly stack: string;
  /** The line of progress, with secrets redacted. */
  readonly line: string;
}
