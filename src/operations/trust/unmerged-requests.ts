// Finds the signed requests that are not on the branch yet, from their tags.
import { loadPolicySigners } from '../../core/trust/policy/policy-signers.ts';
import { requestPath } from '../../core/trust/request/request-file.ts';
import { parseStatement, verifyStatement } from '../../core/trust/statement.ts';
import { getStatementCommit } from '../../core/trust/statement-commit.ts';
import type { Dependencies } from '../dependencies.ts';
import { previewRequests } from './preview-requests.ts';
import { readStatementBatches } from './statement-index.ts';
import type { EvaluatedRequest, TrustSnapshot } from './trust-snapshot.ts';

/** Lists the unmerged signed requests that may still run. Throws if the commit of one cannot be read. */
export async function listUnmergedRequests(
  deps: Dependencies,
  trust: TrustSnapshot,
): Promise<readonly EvaluatedRequest[]> {
  const found: EvaluatedRequest[] = [];
  for await (const { request } of previewSignedRequests(deps, trust, null))
    if (!request.evaluation.isFinal && request.evaluation.reason !== 'request-cancelled') found.push(request);
  return found;
}

/**
 * Returns a snapshot that holds only the most recently signed request with this ID, in whatever state. Returns null if
 * there is none, or if the branch ever had the file, which may then have run.
 */
export async function findUnmergedRequest(
  deps: Dependencies,
  trust: TrustSnapshot,
  id: string,
): Promise<TrustSnapshot | null> {
  const path = requestPath(id);
  if ((await deps.source.history(trust.tip, 'requests')).some((change) => change.path === path)) return null;
  const found = await Array.fromAsync(previewSignedRequests(deps, trust, path));
  const [newest] = found.sort((a, b) => b.datedMs - a.datedMs);
  return newest ? { ...trust, requests: [newest.request], objects: newest.objects } : null;
}

/** Expired requests are included only if `onlyPath` names their file. */
async function* previewSignedRequests(
  deps: Dependencies,
  trust: TrustSnapshot,
  onlyPath: string | null,
): AsyncGenerator<{ request: EvaluatedRequest; objects: TrustSnapshot['objects']; datedMs: number }> {
  const { anchor, chain, ledger, scan, tip, atMs } = trust;
  if (chain.effective === null) return;
  const signers = await loadPolicySigners(chain.effective, anchor.revoked);
  const known = new Set([...ledger.spent().subjects, ...trust.requests.map(({ evaluation }) => evaluation.subject)]);
  const merged = new Set((await deps.source.list(tip)).entries.map(({ oid }) => oid));
  const entries = scan.entries.filter(
    ({ isPolicy, subjects }) => !isPolicy && subjects.some((subject) => !known.has(subject)),
  );
  for await (const objects of readStatementBatches(deps, entries))
    for (const object of objects) {
      const parse = parseStatement(object);
      const commit = getStatementCommit(object);
      if (parse.kind !== 'claims' || commit === null) continue;
      const { type, subject, expiresMs } = parse.claims;
      if (type !== 'request' || (expiresMs <= atMs && onlyPath === null) || known.has(subject)) continue;
      if ((await verifyStatement(object, signers, new Date(atMs), anchor.clockSkewMs)).kind !== 'statement') continue;
      const { entries: files } = await deps.source.list(commit);
      const paths = files.flatMap(({ path, oid }) => (merged.has(oid) || path !== (onlyPath ?? path) ? [] : path));
      const preview = await previewRequests(deps, trust, commit, paths);
      for (const request of preview.requests) {
        if (request.evaluation.subject !== subject) continue;
        known.add(subject);
        yield { request, objects: preview.objects, datedMs: parse.datedMs };
      }
    }
}
