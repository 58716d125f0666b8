// The live data that a request replaces or deletes, and the account of the plan that ran.
import type { RequestAccount } from '../../core/request/account.ts';
import type { Discard } from '../../core/request/discard.ts';

/** Stored as `discards/<id>`, with the same retention as other request records. */
export interface DiscardsRecord {
  readonly id: string;
  /** Null if there is no such data, or it could not be measured. */
  readonly discards: readonly Discard[] | null;
  readonly account?: RequestAccount;
  /** When the request was claimed. */
  readonly endedAtMs: number;
}
