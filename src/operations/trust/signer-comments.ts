// Collects the reasons that signers gave in their verified statements about a request, for display only.
import { loadPolicySigners } from '../../core/trust/policy/policy-signers.ts';
import { getCopyKey } from '../../core/trust/request/statement-copies.ts';
import {
  parseStatement,
  readStatementReason,
  type StatementType,
  verifyStatement,
} from '../../core/trust/statement.ts';
import type { TrustSnapshot } from './trust-snapshot.ts';

export interface SignerComment {
  readonly type: StatementType;
  readonly principal: string;
  readonly oid: string;
  /** The signer's text as one escaped, length-limited line. */
  readonly reason: string;
}

const MAX_COMMENTS = 50;

/** Returns the reasons oldest first. Stored rejections and withdrawals are included even if the file was removed. */
export async function listSignerComments(trust: TrustSnapshot, id: string): Promise<readonly SignerComment[]> {
  const { anchor, ledger, chain, objects, requests, atMs } = trust;
  const request = requests.find((candidate) => candidate.id === id);
  const subject = request?.evaluation.subject ?? ledger.snapshot(id)?.subject ?? null;
  if (subject === null || chain.effective === null) return [];
  const signers = await loadPolicySigners(chain.effective, anchor.revoked);
  const stops = ledger.stops();
  const statements = new Map([...stops.map(({ object }) => [object.oid, object] as const), ...objects]);
  const comments: (SignerComment & { readonly datedMs: number })[] = [];
  const listed = new Set<string>();
  for (const object of statements.values()) {
    const parse = parseStatement(object);
    if (parse.kind !== 'claims' || parse.claims.subject !== subject) continue;
    const reason = readStatementReason(object);
    if (reason === null || reason === '') continue;
    const reading = await verifyStatement(object, signers, new Date(atMs), anchor.clockSkewMs);
    const statement =
      reading.kind === 'statement'
        ? reading.statement
        : stops.find((stop) => stop.object.oid === object.oid)?.received?.statement;
    if (!statement) continue;
    const { type, principal, oid, datedMs, fleet, ref, environment } = statement;
    if (fleet !== anchor.fleetId || ref !== anchor.ref || environment !== anchor.environment) continue;
    const key = getCopyKey(statement);
    if (listed.has(key)) continue;
    listed.add(key);
    comments.push({ type, principal, oid, reason, datedMs });
  }
  return comments
    .sort((a, b) => a.datedMs - b.datedMs || (a.oid < b.oid ? -1 : 1))
    .slice(-MAX_COMMENTS)
    .map(({ type, principal, oid, reason }) => ({ type, principal, oid, reason }));
}
