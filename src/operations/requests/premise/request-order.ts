// The order of requests, which is that of their requesters' signatures. Anyone who can push controls the order of arrival.
import { parseInstant, type Request } from '../../../core/spec/kinds/request.ts';
import { requestPath } from '../../../core/trust/request/request-file.ts';
import { parseStatement } from '../../../core/trust/statement.ts';
import type { Ledger, Receipt } from '../../../ports/ledger.ts';
import type { EvaluatedRequest, TrustSnapshot } from '../../trust/trust-snapshot.ts';
import { readReceiptRequest } from '../read-receipt.ts';

export interface SignedRequest {
  readonly id: string;
  readonly request: Request;
  readonly signedAtMs: number;
}

export interface EndedRequest extends SignedRequest {
  readonly endedAtMs: number;
  readonly hasSucceeded: boolean;
}

export const toSignedRequest = ({ id, evaluation: { request, requester } }: EvaluatedRequest): SignedRequest | null =>
  request && requester && { id, request, signedAtMs: requester.datedMs };

const getDueMs = ({ request, signedAtMs }: SignedRequest): number =>
  Math.max(signedAtMs, parseInstant(request.notBefore ?? '') ?? 0);

/** Git dates have whole seconds, so the arrival and then the file name order the requests of one second. */
function compareSignatures(ledger: Ledger, a: SignedRequest, b: SignedRequest): number {
  const getSeenMs = ({ id }: SignedRequest): number => ledger.snapshot(id)?.history[0]?.atMs ?? Number.MAX_SAFE_INTEGER;
  return a.signedAtMs - b.signedAtMs || getSeenMs(a) - getSeenMs(b) || (requestPath(a.id) < requestPath(b.id) ? -1 : 1);
}

/** Lists the IDs of the requests in the order in which they get their turn. */
export function orderRequests({ requests, ledger }: TrustSnapshot): readonly string[] {
  const signed = requests.flatMap((evaluated) => toSignedRequest(evaluated) ?? []);
  signed.sort((a, b) => getDueMs(a) - getDueMs(b) || compareSignatures(ledger, a, b));
  return [...new Set([...signed, ...requests].map(({ id }) => id))];
}

/** Two requests that both have a `notBefore` are in the order of those times. */
export function hasOvertaken(ledger: Ledger, ended: SignedRequest, waiting: SignedRequest): boolean {
  const isScheduled = ended.request.notBefore !== undefined && waiting.request.notBefore !== undefined;
  if (isScheduled && getDueMs(ended) !== getDueMs(waiting)) return getDueMs(ended) > getDueMs(waiting);
  return compareSignatures(ledger, ended, waiting) > 0;
}

/** Includes failed requests, because a failed recovery may have restored some of its stacks. */
export function listEndedSince(ledger: Ledger, atMs: number): readonly EndedRequest[] {
  return ledger.snapshots().flatMap(({ id, state, sinceMs }) => {
    const receipt = sinceMs >= atMs && (state === 'succeeded' || state === 'failed') ? ledger.receipt(id) : null;
    const request = receipt && readReceiptRequest(receipt);
    if (!request) return [];
    return { id, request, signedAtMs: readSignedAt(receipt), endedAtMs: sinceMs, hasSucceeded: state === 'succeeded' };
  });
}

/** The first statement of a receipt is the requester's, and was verified before the claim. */
function readSignedAt({ statements: [first], claimedAtMs }: Receipt): number {
  const parsed = first && parseStatement({ type: first.type, bytes: Buffer.from(first.base64, 'base64') });
  return parsed?.kind === 'claims' ? parsed.datedMs : claimedAtMs;
}
