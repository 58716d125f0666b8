// Keeps signed rejections and withdrawals in the ledger, because anyone with push access can overwrite their tags,
// and because a revoked key or a new policy must not revive a request.
import { loadPolicySigners, type PolicySigners } from '../../core/trust/policy/policy-signers.ts';
import type { ReceivedCancellation } from '../../core/trust/request/request-evaluation.ts';
import { parseStatement, type Statement, type StatementClaims, verifyStatement } from '../../core/trust/statement.ts';
import type { TrustAnchor } from '../../core/trust/trust-anchor.ts';
import type { SignedObject } from '../../ports/source.ts';
import type { Dependencies } from '../dependencies.ts';
import type { PolicySnapshot } from './policy-snapshot.ts';
import { readStatementBatches } from './statement-index.ts';

/**
 * How soon a rejection or withdrawal with an invalid signature is verified again. The signature can become valid, for
 * example when the revocation list is repaired.
 */
const REVERIFY_MS = 60_000;

/** Detects a rejection or withdrawal for this anchor. The signer's permission is checked on each evaluation. */
const isCancellation = ({ type, fleet, ref, environment }: StatementClaims, anchor: TrustAnchor): boolean =>
  (type === 'reject' || type === 'withdraw') &&
  fleet === anchor.fleetId &&
  ref === anchor.ref &&
  environment === anchor.environment;

/** Stores a signed statement in the ledger if it rejects or withdraws a request of this fleet. */
export function storeCancellation(
  { anchor, ledger, chain }: PolicySnapshot,
  statement: Statement,
  object: SignedObject,
): void {
  if (chain.effective && isCancellation(statement, anchor))
    ledger.putStop(object, { statement, rules: chain.effective.policy.rules });
}

export async function listReceivedCancellations(snapshot: PolicySnapshot): Promise<readonly ReceivedCancellation[]> {
  const { anchor, ledger, chain, atMs } = snapshot;
  // A rejection or withdrawal that an earlier release stored was verified, but has no recorded signer. Read the signer
  // now without the revocation list, because the key may have been revoked since.
  const unnamed = ledger.stops().filter(({ received }) => received === null);
  if (unnamed.length > 0 && chain.effective) {
    const signers = await loadPolicySigners(chain.effective, new Uint8Array());
    for (const { object } of unnamed) {
      const reading = await verifyStatement(object, signers, new Date(atMs), anchor.clockSkewMs);
      if (reading.kind === 'statement') storeCancellation(snapshot, reading.statement, object);
    }
  }
  return ledger
    .stops()
    .flatMap(({ received }) => (received && isCancellation(received.statement, anchor) ? received : []));
}

/** Stores the rejections and withdrawals about files that are not on the branch. Such a file may be merged later. */
export async function storeEarlyCancellations(
  deps: Dependencies,
  snapshot: PolicySnapshot,
  signers: PolicySigners,
  presentSubjects: ReadonlySet<string>,
): Promise<void> {
  const { anchor, ledger, scan, atMs } = snapshot;
  const { skippedStatements } = deps.state;
  const storedOids = new Set(ledger.stops().map(({ object }) => object.oid));
  const entries = scan.entries.filter(
    ({ oid, isPolicy, subjects }) =>
      !isPolicy &&
      subjects.some((subject) => !presentSubjects.has(subject)) &&
      !storedOids.has(oid) &&
      (skippedStatements.get(oid) ?? 0) <= atMs,
  );
  for await (const objects of readStatementBatches(deps, entries))
    for (const object of objects) {
      const parse = parseStatement(object);
      if (parse.kind !== 'claims' || !isCancellation(parse.claims, anchor)) {
        skippedStatements.set(object.oid, Number.POSITIVE_INFINITY);
        continue;
      }
      const reading = await verifyStatement(object, signers, new Date(atMs), anchor.clockSkewMs);
      if (reading.kind === 'statement') storeCancellation(snapshot, reading.statement, object);
      skippedStatements.set(object.oid, atMs + REVERIFY_MS);
    }
}
