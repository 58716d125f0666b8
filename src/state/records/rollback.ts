// The record that keeps a rolled back revision from being deployed again.
import type { ImagePins } from '../../core/state/image-pin.ts';

export interface RollbackRecord {
  /** The digest of the desired state that was rolled back. */
  readonly digest: string;
  /**
   * The digest of the rolled back state, computed without the digests that it inherited from the revision deployed at
   * the time. It may lose those once another revision runs. Absent in older records.
   */
  readonly ownDigest?: string;
  /** The digest of its deploy hooks, because a change to those is a fix too. Absent in older records. */
  readonly hooks?: string;
  /** The digest of its jobs. It is set only if the rollback undoes nothing but jobs, so that a change to those ends it. */
  readonly jobs?: string;
  /** Git's newest commit at the time. */
  readonly revision: string;
  /**
   * The revision that ran before a manual rollback. `revision` may never have been deployed. Absent in older records.
   */
  readonly from?: string;
  /** The revision that runs instead. */
  readonly instead: string;
  /** The commit that made the version at `instead`, if it is older. Only a manual rollback records it. */
  readonly commitId?: string;
  readonly reason: string;
  /** The images to return to. They are dropped once they are deployed, so that later updates apply again. */
  readonly images?: ImagePins;
  /** Only images are rolled back, so the stack follows git again as soon as they are deployed. */
  readonly isImageOnly?: true;
  /** Who asked for it, and when. `user` is the login name of someone who ran the command on the host. */
  readonly request?: { readonly trigger: string; readonly atMs: number; readonly user?: string };
  /** Set if no new commit ends the rollback, but only `windlass resume`. */
  readonly isHeld?: true;
  /**
   * Set while git has returned to the version that runs, as after a revert. The stack then follows git, and the record
   * stays only to keep out the rejected version, should git return to that. Absent in older records.
   */
  readonly isReverted?: true;
  /** What failed, if the rollback was automatic. Absent in older records. */
  readonly cause?: { readonly service?: string; readonly isHook?: true };
}

/** Returns who asked for a manual rollback, or undefined. */
export const getRequester = ({ request }: RollbackRecord): string | undefined => request?.user ?? request?.trigger;

/** `hasFix` tells that git has a new version of the stack, which only the rollback's hold keeps out. */
export function describeRollback(stack: string, rollback: RollbackRecord, hasFix: boolean): string {
  const requester = getRequester(rollback);
  const effect = hasFix ? 'a newer commit changes the stack, but waits' : 'no commit is deployed';
  const hold = rollback.isHeld ? `; ${effect} until \`windlass resume ${stack}\`` : '';
  return `${rollback.reason}${requester ? ` by ${requester}` : ''}${hold}`;
}
