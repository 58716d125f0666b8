// The error for input that the user must correct.

/** An invalid command line. The message may include indented detail rows such as `  help     …`. */
export class UsageError extends Error {
  override readonly name = 'UsageError';
}

/** The command would answer from this user's empty state, although the host has a controller that belongs to root. */
export class SudoNeededError extends UsageError {
  constructor(path: string) {
    super(
      `only root can read this host's controller, in ${path}\n  help     run the same command with sudo; for an installation of your own, pass --source or --state`,
    );
  }
}
