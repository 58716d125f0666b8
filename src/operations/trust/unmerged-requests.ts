// Finds the signed requests that are not on the branch yet, from their tags.
import { loadPolicySigners } from '../../core/trust/policy/policy-signers.ts';
import { parseStatement, verifyStatement } from '../../core/trust/statement.ts';
import { getStatementCommit } from '../../core/trust/statement-commit.ts';
import type { Dependencies } from '../dependencies.ts';
import { previewRequests } from './preview-requests.ts';
import { readStatementBatches } from './statement-index.ts';
import type { EvaluatedRequest, TrustSnapshot } from './trust-snapshot.ts';

/** Lists those that may still run. Throws if the commit of one cannot be read. */
export async function listUnmergedRequests(
  deps: Dependencies,
  trust: TrustSnapshot,
): Promise<readonly EvaluatedRequest[]> {
  const { anchor, chain, ledger, scan, tip, atMs } = trust;
  if (chain.effective === null) return [];
  const signers = await loadPolicySigners(chain.effective, anchor.revoked);
  const known = new Set([...ledger.spent().subjects, ...trust.requests.map(({ evaluation }) => evaluation.subject)]);
  const merged = new Set((await deps.source.list(tip)).entries.map(({ oid }) => oid));
  const entries = scan.entries.filter(
    ({ isPolicy, subjects }) => !isPolicy && subjects.some((subject) => !known.has(subject)),
  );
  const found: EvaluatedRequest[] = [];
  for await (const objects of readStatementBatches(deps, entries))
    for (const object of objects) {
      const parse = parseStatement(object);
      const commit = getStatementCommit(object);
      if (parse.kind !== 'claims' || commit === null) continue;
      const { type, subject, expiresMs } = parse.claims;
      if (type !== 'request' || expiresMs <= atMs || known.has(subject)) continue;
      if ((await verifyStatement(object, signers, new Date(atMs), anchor.clockSkewMs)).kind !== 'statement') continue;
      const paths = (await deps.source.list(commit)).entries.flatMap(({ path, oid }) => (merged.has(oid) ? [] : path));
      for (const request of (await previewRequests(deps, trust, commit, paths)).requests) {
        const { evaluation } = request;
        if (evaluation.subject !== subject) continue;
        known.add(subject);
        if (!evaluation.isFinal && evaluation.reason !== 'request-cancelled') found.push(request);
      }
    }
  return found;
}
