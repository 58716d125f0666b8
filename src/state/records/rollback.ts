// The record that keeps a rolled back revision from being deployed again.

export interface RollbackRecord {
  /** The digest of the desired state that was rolled back. */
  readonly digest: string;
  readonly revision: string;
  /** The revision that runs instead. */
  readonly instead: string;
  readonly reason: string;
}
