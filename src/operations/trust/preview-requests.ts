// Evaluates request files at an unmerged commit, for display only. It starts no delay and authorises nothing.
import { hashFileBytes } from '../../core/trust/policy/policy-file.ts';
import { loadPolicySigners } from '../../core/trust/policy/policy-signers.ts';
import { evaluateRequest } from '../../core/trust/request/evaluate-request.ts';
import { parseRequestPath } from '../../core/trust/request/request-file.ts';
import type { Dependencies } from '../dependencies.ts';
import { readBoundedFile } from './bounded-file.ts';
import { listReceivedCancellations } from './cancellations.ts';
import { readRecordedRemovals } from './recorded-removals.ts';
import { placeStatements, readRequestStatements, verifyRequestStatements } from './request-statements.ts';
import { indexUnmergedCommits } from './statement-index.ts';
import { type EvaluatedRequest, isRegularFile, type TrustSnapshot } from './trust-snapshot.ts';

const MAX_PREVIEWED_REQUESTS = 50;

/**
 * Evaluates the request files among `paths`, up to the limit, as if `commit` were merged now. The policy is that of the
 * tracked branch. Verified rejections and withdrawals in the unmerged commits are stored, so that a squash loses none.
 */
export async function previewRequests(
  deps: Dependencies,
  trust: TrustSnapshot,
  commit: string,
  paths: readonly string[],
): Promise<Pick<TrustSnapshot, 'requests' | 'objects'>> {
  const { anchor, ledger, chain, scan, tip, atMs, presentIds, descendsFromGenesis, descendsFromAccepted } = trust;
  const wanted = new Set(paths);
  const requestEntries = (await deps.source.list(commit)).entries.flatMap((entry) => {
    const id = parseRequestPath(entry.path);
    return id === null ? [] : [{ ...entry, id }];
  });
  const files = [];
  for (const entry of requestEntries.filter(({ path }) => wanted.has(path)).slice(0, MAX_PREVIEWED_REQUESTS)) {
    const isRegularBlob = isRegularFile(entry.mode);
    const bytes = isRegularBlob ? await readBoundedFile(deps, entry.oid) : new Uint8Array();
    files.push({ ...entry, bytes, isRegularBlob, subject: hashFileBytes(bytes) });
  }
  if (files.length === 0) return { requests: [], objects: new Map() };
  const entries = [...scan.entries, ...(await indexUnmergedCommits(deps, commit, tip))];
  const objects = await readRequestStatements(deps, trust, entries, new Set(files.map(({ subject }) => subject)));
  const signers = chain.effective && (await loadPolicySigners(chain.effective, anchor.revoked));
  const statements = signers && (await verifyRequestStatements(trust, signers, objects.values(), { isPreview: true }));
  const changes = [...(await deps.source.history(commit, 'requests')), ...(await deps.source.history(tip, 'requests'))];
  const recordedRemovals = readRecordedRemovals(ledger, tip, presentIds);
  const received = await listReceivedCancellations(trust);
  const spent = ledger.spent();
  const requests: EvaluatedRequest[] = [];
  for (const { id, path, oid, bytes, isRegularBlob, subject } of files) {
    const history = { path, bytes, changes, recordedRemovals };
    const evaluation = evaluateRequest({
      path,
      bytes,
      tip: { tip: commit, descendsFromGenesis, descendsFromAccepted, isRegularBlob },
      statements: await placeStatements(deps, trust, statements?.get(subject) ?? [], history),
      received,
      policy: chain.effective,
      anchor,
      spent: { ...spent, sinceMs: spent.sinceMs ?? 0 },
      duplicates: requestEntries.filter((other) => other.oid === oid && other.id !== id).map((other) => other.path),
      nowMs: atMs,
    });
    requests.push({ id, path, bytes, evaluation });
  }
  return { requests, objects };
}
