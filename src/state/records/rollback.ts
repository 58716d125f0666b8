// The record that keeps a rolled back revision from being deployed again.
import type { ImagePins } from '../../core/state/image-pin.ts';

export interface RollbackRecord {
  /** The digest of the desired state that was rolled back. */
  readonly digest: string;
  /** The digest of its deploy hooks, because a change to those is a fix too. Absent in older records. */
  readonly hooks?: string;
  readonly revision: string;
  /** The revision that runs instead. */
  readonly instead: string;
  readonly reason: string;
  /** The images to return to. They are dropped once they are deployed, so that later updates apply again. */
  readonly images?: ImagePins;
  /** Only images are rolled back, so the stack follows git again as soon as they are deployed. */
  readonly isImageOnly?: true;
  /** The start of the hold that postponed the rollback. The `resume` that lifts that hold keeps the rollback. */
  readonly heldSinceMs?: number;
  /** Who asked for it, and when. */
  readonly request?: { readonly trigger: string; readonly atMs: number };
}
