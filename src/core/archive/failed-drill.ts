// The failure of an archive's last drill, which everyone who chooses or approves that archive must see.

export interface FailedDrill {
  readonly atMs: number;
  readonly code: string;
  /** The start of the error message, with secrets redacted. */
  readonly message: string;
}

export const describeFailedDrill = (archive: string, { code, message }: FailedDrill): string =>
  `archive ${archive.slice(0, 12)} failed its last drill, so its restore may fail too: ${code}: ${message}`;
