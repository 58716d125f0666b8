// Describes a request for the people who decide on it. The status document and pull request comments both show this.
// It is for display only, and all of its text may come from anyone who can push.

import type { FailedDrill } from '../archive/failed-drill.ts';
import type { RequestKind } from '../spec/kinds/request.ts';
import type { RequestAccount } from './account.ts';
import type { Discard } from './discard.ts';
import type { RequestSnapshot } from './lifecycle.ts';

export interface RequestedArchive {
  readonly id: string;
  /** One stack, or the members of a group archive that the request recovers. */
  readonly stacks: readonly string[];
  readonly group: string | null;
  readonly madeAtMs: number;
  readonly sizeBytes: number;
  /** The data that the archive leaves out. Empty if it covers everything. */
  readonly uncovered: readonly string[];
  /** Set for the safety archive of a partial restore, which holds only these volumes and folders. */
  readonly only?: readonly string[];
  /** When this archive last passed a drill, or null if it never has. */
  readonly drilledAtMs: number | null;
  /** Set if the last drill of the archive, or of a member of the group, has failed. */
  readonly failedDrill?: FailedDrill;
  readonly isDamaged: boolean;
}

export interface RequestSummary {
  readonly id: string;
  /** SHA-256 of the request file, or null if it was not read. */
  readonly subject: string | null;
  /** Null if the file is invalid, or was removed before it ran. */
  readonly kind: RequestKind | null;
  /** The stacks that the request reads or changes. */
  readonly stacks: readonly string[];
  /** Those of `stacks` that get restored data. */
  readonly targets?: readonly string[];
  /** The request's effects; for a claimed request, those of the plan that ran. Absent if it ended without running. */
  readonly account?: RequestAccount;
  /** The `reason` in the request file. */
  readonly justification: string;
  readonly expires: string | null;
  /** A stored state such as `succeeded`, an evaluated one such as `ready`, `gone` or `unknown`. */
  readonly state: string;
  /** The code that explains the state. */
  readonly reason: string;
  /** The explanation of the state. For a finished request this is its outcome. */
  readonly detail: string;
  /** True if the state can no longer change. */
  readonly isFinished: boolean;
  readonly requester: string | null;
  readonly approvedBy: readonly string[];
  /** How many approvals are still needed, from `mayStillSign`. */
  readonly missing: number;
  readonly mayStillSign: readonly string[];
  /** Null if the request names no archive, or the archive cannot be read. */
  readonly archive: RequestedArchive | null;
  /** The live data that is lost; for a claimed request, as of the claim. Null if this is unknown. */
  readonly discards: readonly Discard[] | null;
  /** What a pending move, clone or partial restore will do with each mount. Absent if it cannot be checked. */
  readonly storage?: readonly string[];
  /** What an approver should doubt, such as a missing archive or an unknown stack. Empty once the request is claimed. */
  readonly warnings: readonly string[];
  /** Why a request in an open pull request could not run after the merge. Absent if no cause is known. */
  readonly obstacles?: readonly string[];
  /** The results of the request's work so far. */
  readonly items: readonly { readonly item: string; readonly state: string }[];
  /** The ledger's record, with the time of each state. Null until the request has reached the tracked branch. */
  readonly snapshot: RequestSnapshot | null;
}

/** Whether the account names existing data that the request can change, even if `discards` is empty. */
export const reachesData = ({ account }: Pick<RequestSummary, 'account'>): boolean =>
  account?.stacks.some(({ replaced, providers, notes }) => replaced.length + providers.length + notes.length > 0) ??
  false;
