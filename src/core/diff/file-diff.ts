// How the mounted files of a stack differ between the deployed and the desired commit.

export type WithheldReason = 'secret' | 'encrypted' | 'binary' | 'too-large' | 'unreadable';

export interface FileDiff {
  /** The path in the repository. */
  readonly path: string;
  readonly change: 'added' | 'modified' | 'removed' | 'mode changed';
  /** Unified diff hunks, with secrets masked. */
  readonly lines: readonly string[];
  readonly omittedLines: number;
  /** Why the content is not shown, or null if it is. */
  readonly withheld: WithheldReason | null;
}

export interface MountedFilesDiff {
  readonly files: readonly FileDiff[];
  readonly omittedFiles: number;
  /** Why the commits cannot be compared, or null. */
  readonly error: string | null;
}
