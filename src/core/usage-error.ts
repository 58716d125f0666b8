// The error for input that the user must correct.

/** An invalid command line. The message may include indented detail rows such as `  help     …`. */
export class UsageError extends Error {
  override readonly name = 'UsageError';
}
