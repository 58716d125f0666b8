// The durable trust state of a fleet, which no restore rolls back. It ensures that a request runs at most once.
// Calls are synchronous, and each write is on disk (fsync) when it returns.
import type { RequestSnapshot } from '../core/request/lifecycle.ts';
import type { StoredPolicy } from '../core/trust/policy/policy-chain.ts';
import type { ReceivedCancellation, SpentFacts } from '../core/trust/request/request-evaluation.ts';
import type { SignedObject } from './source.ts';

export interface Claim {
  /** The request's ID, which is the name of its file. */
  readonly id: string;
  /** SHA-256 of the request file. */
  readonly subject: string;
  /** The nonces of the request statement and of each valid approval. */
  readonly nonces: readonly string[];
  /** The full ID of the commit at which the request was authorised. */
  readonly tip: string;
  /** SHA-256 of the policy that authorised the request. */
  readonly policy: string;
  /** Digest of the plan that will run, when it is known. */
  readonly plan: string | null;
  readonly claimedAtMs: number;
}

export type ClaimResult =
  | { readonly kind: 'claimed' }
  /** Nothing was written. */
  | { readonly kind: 'refused'; readonly reason: 'request-claimed' | 'request-replayed' | 'nonce-replayed' };

/** One signed git commit or tag that is evidence for a request, as base64. */
export interface ReceiptStatement {
  readonly oid: string;
  readonly type: string;
  readonly base64: string;
}

/** The evidence for one request, complete enough for an independent audit. It contains no secrets. */
export interface Receipt {
  readonly id: string;
  readonly subject: string;
  /** The request file. */
  readonly requestBase64: string;
  readonly statements: readonly ReceiptStatement[];
  /** The policy file. */
  readonly policyBase64: string;
  readonly tip: string;
  readonly plan: string | null;
  readonly claimedAtMs: number;
  /** Null while the request is running. */
  readonly outcome: string | null;
  readonly detail: string;
  readonly endedAtMs: number | null;
}

/** A stored rejection or withdrawal. */
export interface StoredStopStatement {
  readonly statementId: string;
  readonly object: SignedObject;
  /** Null if a release before ledger version 6 stored it. */
  readonly received: ReceivedCancellation | null;
}

export interface LedgerOrigin {
  readonly atMs: number;
  readonly tip: string;
}

export interface Ledger {
  /**
   * Claims a request for execution. Each request ID, file digest and nonce can be claimed only once, even across
   * processes. The `claimed` snapshot and the open receipt are written in the same transaction, so that a crash cannot
   * leave a claim without its evidence.
   */
  claim(claim: Claim, snapshot: RequestSnapshot, receipt: Receipt): ClaimResult;
  findClaim(id: string): Claim | null;
  /** Lists the claims, oldest first. */
  claims(): readonly Claim[];
  /**
   * Returns the used IDs, subjects and nonces. `except` omits one claim, so that a claimed request can be rechecked
   * before it runs.
   */
  spent(except?: string): SpentFacts;

  /**
   * Returns when a statement was first seen, and stores `nowMs` on the first call. Call it only for verified
   * statements, so that an unsigned copy cannot start a delay. The record is deleted well after `expiresMs`.
   */
  firstSeen(statementId: string, nowMs: number, expiresMs: number): number;
  findFirstSeen(statementId: string): number | null;

  /**
   * Stores a verified rejection or withdrawal permanently, because anyone with push access can delete its tag.
   * The first call for a statement counts.
   */
  putStop(object: SignedObject, received: ReceivedCancellation): void;
  stops(): readonly StoredStopStatement[];

  acceptedTip(): string | null;
  /** Returns the time and tip since which the ledger knows all claims, or null before the first accepted tip. */
  beginning(): LedgerOrigin | null;
  /**
   * Returns false and writes nothing if the accepted tip is no longer `previous`. The first tip initializes the ledger.
   */
  acceptTip(tip: string, previous: string | null, nowMs: number): boolean;

  effectivePolicy(): StoredPolicy | null;
  /**
   * Stores the policy in effect. Under the same anchor, throws a plain Error for a lower version, or for the same
   * version with different content.
   */
  putEffectivePolicy(memory: StoredPolicy): void;

  snapshot(id: string): RequestSnapshot | null;
  /** Lists the snapshots, sorted by request ID. */
  snapshots(): readonly RequestSnapshot[];
  /**
   * Stores a request's state. A final state also closes its receipt. Throws a plain Error for an invalid state
   * transition, and for a claimed state that did not come from `claim`.
   */
  putSnapshot(snapshot: RequestSnapshot): void;
  /**
   * Stores how a request ended on a lost controller, without a claim or a receipt. It does nothing if the ledger knows
   * the request, and throws a plain Error unless the request has run to its end.
   */
  inheritOutcome(snapshot: RequestSnapshot): void;
  /** Deletes the snapshot of a request that is still `observed` or `verifying`. Snapshots in other states are kept. */
  deleteSnapshot(id: string): void;

  receipt(id: string): Receipt | null;
  receipts(): readonly Receipt[];

  close(): void;
}
