// Evaluates all requests at a branch tip. It records first-seen times and cancellations, but executes nothing.
import { isTerminal } from '../../core/request/lifecycle.ts';
import { hashFileBytes } from '../../core/trust/policy/policy-file.ts';
import { loadPolicySigners } from '../../core/trust/policy/policy-signers.ts';
import { evaluateRequest } from '../../core/trust/request/evaluate-request.ts';
import type { RequestEvaluation, SeenStatement } from '../../core/trust/request/request-evaluation.ts';
import { isMisnamedRequest, parseRequestPath } from '../../core/trust/request/request-file.ts';
import type { Ledger } from '../../ports/ledger.ts';
import type { SignedObject } from '../../ports/source.ts';
import type { StatementEntry } from '../../state/records/statement-index.ts';
import type { Dependencies } from '../dependencies.ts';
import { findAlteredRequests } from './altered-requests.ts';
import { readBoundedFile } from './bounded-file.ts';
import { listReceivedCancellations, storeEarlyCancellations } from './cancellations.ts';
import { loadPolicySnapshot, type PolicySnapshot } from './policy-snapshot.ts';
import { readRecordedRemovals } from './recorded-removals.ts';
import { placeStatements, readRequestStatements, verifyRequestStatements } from './request-statements.ts';

/** Limits one snapshot, so that flooding requests/ cannot block earlier requests or deploys. */
const MAX_REQUESTS = 2_000;
/** Limits how many misnamed files are reported. */
const MAX_MISNAMED = 50;
const MAX_TOTAL_REQUEST_BYTES = 8 * 1024 * 1024;

export interface EvaluatedRequest {
  readonly id: string;
  readonly path: string;
  readonly bytes: Uint8Array;
  readonly evaluation: RequestEvaluation;
}

export interface TrustSnapshot extends PolicySnapshot {
  /** The raw statements about the requests, by object ID. */
  readonly objects: ReadonlyMap<string, SignedObject>;
  readonly requests: readonly EvaluatedRequest[];
  /** The files that look like requests but have an invalid name. Their path serves as their ID. */
  readonly misnamed: readonly EvaluatedRequest[];
  /** The number of request files that were skipped because of the limits. */
  readonly skippedCount: number;
  /** The IDs of all request files at the tip, including skipped ones. */
  readonly presentIds: ReadonlySet<string>;
}

/**
 * Evaluates the requests at `tip`. `except` names a request that the ledger has claimed for execution, and whose claim
 * is ignored so that it can be checked again before it runs. Throws like `loadPolicySnapshot`.
 */
export async function loadTrustSnapshot(
  deps: Dependencies,
  tip: string,
  options: { readonly except?: string } = {},
): Promise<TrustSnapshot> {
  const policySnapshot = await loadPolicySnapshot(deps, tip);
  const { anchor, ledger, chain, scan, atMs, descendsFromGenesis, descendsFromAccepted } = policySnapshot;
  // An incomplete scan of the signed commits and tags could miss the rejection of a request.
  if (scan.incomplete) throw scan.incomplete;
  const { effective } = chain;
  const { files, skippedCount, presentIds } = await readRequestFiles(deps, policySnapshot);
  const subjects = new Set(files.map(({ bytes }) => hashFileBytes(bytes)));
  const objects = await readRequestStatements(deps, policySnapshot, scan.entries, subjects);
  const spent = ledger.spent(options.except);
  const placed = new Map<string, readonly SeenStatement[]>();
  let altered: ReadonlyMap<string, string> = new Map();
  if (effective !== null) {
    const signers = await loadPolicySigners(effective, anchor.revoked);
    await storeEarlyCancellations(deps, policySnapshot, signers, subjects);
    const statements = await verifyRequestStatements(policySnapshot, signers, objects.values(), { isPreview: false });
    const recordedRemovals = readRecordedRemovals(ledger, tip, presentIds);
    for (const { id, path, bytes } of files) {
      const signed = statements.get(hashFileBytes(bytes));
      if (signed === undefined || spent.ids.has(id)) continue;
      // Once the ledger has claimed a request for execution, a removal of its file no longer cancels it.
      const history =
        id === options.except
          ? { changes: [], recordedRemovals: new Map() }
          : { changes: await deps.source.history(tip, 'requests'), recordedRemovals };
      placed.set(path, await placeStatements(deps, policySnapshot, signed, { path, bytes, ...history }));
    }
    const unsignedFiles = files.filter(
      ({ bytes, isRegularBlob }) => isRegularBlob && !statements.has(hashFileBytes(bytes)),
    );
    const unmatchedEntries = scan.entries.filter((entry) => !entry.isPolicy && refersToOtherFiles(entry, subjects));
    altered = await findAlteredRequests(
      deps,
      { anchor, signers, atMs },
      unsignedFiles.map(({ path }) => path),
      unmatchedEntries,
    );
  }
  const received = await listReceivedCancellations(policySnapshot);
  const claimDescriptions = new Map(ledger.claims().map(({ id, subject }) => [subject, describeClaim(ledger, id)]));
  const evaluate = (
    path: string,
    bytes: Uint8Array,
    isRegularBlob: boolean,
    duplicates: readonly string[] = [],
  ): RequestEvaluation =>
    evaluateRequest({
      path,
      bytes,
      tip: { tip, descendsFromGenesis, descendsFromAccepted, isRegularBlob },
      statements: placed.get(path) ?? [],
      received,
      policy: effective,
      anchor,
      spent: { ...spent, sinceMs: spent.sinceMs ?? 0 },
      earlierClaim: claimDescriptions.get(hashFileBytes(bytes)),
      signedVersion: altered.get(path),
      // Once the ledger has claimed a request for execution, a new duplicate of its file no longer blocks it.
      duplicates: parseRequestPath(path) === options.except ? [] : duplicates,
      nowMs: atMs,
    });
  const requests = files.map(({ id, path, bytes, isRegularBlob, duplicates }) => {
    const evaluation = evaluate(path, bytes, isRegularBlob, duplicates);
    return { id, path, bytes, evaluation: spent.sinceMs === null ? withUnknownOutcome(evaluation) : evaluation };
  });
  const emptyFile = new Uint8Array();
  const misnamed = (await deps.source.list(tip)).entries
    .filter(({ path }) => isMisnamedRequest(path))
    .slice(0, MAX_MISNAMED)
    .map(({ path }) => ({ id: path, path, bytes: emptyFile, evaluation: evaluate(path, emptyFile, true) }));
  return { ...policySnapshot, objects, requests, misnamed, skippedCount, presentIds };
}

/** Without a controller's ledger, a request that has or once had enough signatures may have run. */
function withUnknownOutcome(evaluation: RequestEvaluation): RequestEvaluation {
  const { state, reason, request, ignored } = evaluation;
  if (request === null || state === 'rejected' || state === 'withdrawn') return evaluation;
  const lacksSignatures = ['approvals-missing', 'request-unsigned', 'request-altered'].includes(reason);
  if (lacksSignatures && ignored.length === 0) return evaluation;
  const detail = `only the controller knows whether it ran; git alone shows ${reason}`;
  return { ...evaluation, state: 'unknown', reason: 'outcome-unknown', detail, isFinal: false, untilMs: null };
}

/** Returns true if the signed statement refers only to files whose digests are not among `subjects`. */
const refersToOtherFiles = ({ subjects: entrySubjects }: StatementEntry, subjects: ReadonlySet<string>): boolean =>
  entrySubjects.length > 0 && !entrySubjects.some((subject) => subjects.has(subject));

/** Describes what became of a request that the ledger has claimed for execution, for messages about its reuse. */
export function describeClaim(ledger: Ledger, id: string): string {
  const state = ledger.snapshot(id)?.state ?? 'claimed';
  return `${state === 'claimed' || state === 'refused' ? 'was claimed' : 'ran'} as ${id} (${state})`;
}

interface LoadedRequestFile {
  readonly id: string;
  readonly path: string;
  readonly bytes: Uint8Array;
  readonly isRegularBlob: boolean;
  /** The paths of identical request files, including skipped ones. */
  readonly duplicates: readonly string[];
}

export const isRegularFile = (mode: string): boolean => mode === '100644' || mode === '100755';

/** Reads request files up to the limits: signed requests first, finished requests last, and otherwise in path order. */
async function readRequestFiles(
  deps: Dependencies,
  { ledger, tip }: PolicySnapshot,
): Promise<Pick<TrustSnapshot, 'skippedCount' | 'presentIds'> & { readonly files: readonly LoadedRequestFile[] }> {
  const states = new Map(ledger.snapshots().map(({ id, state }) => [id, state]));
  const rank = ({ id }: { readonly id: string }): number => {
    const state = states.get(id) ?? 'observed';
    return isTerminal(state) ? 2 : state === 'observed' || state === 'verifying' ? 1 : 0;
  };
  const requestEntries = (await deps.source.list(tip)).entries
    .flatMap((entry) => {
      const id = parseRequestPath(entry.path);
      return id === null ? [] : [{ ...entry, id }];
    })
    .sort((a, b) => rank(a) - rank(b));
  const files: LoadedRequestFile[] = [];
  const pathsByBlob = new Map<string, string[]>();
  for (const { path, mode, oid } of requestEntries)
    if (isRegularFile(mode)) pathsByBlob.getOrInsert(oid, []).push(path);
  let readBytes = 0;
  for (const { id, path, mode, oid } of requestEntries) {
    if (files.length >= MAX_REQUESTS || readBytes > MAX_TOTAL_REQUEST_BYTES) break;
    const isRegularBlob = isRegularFile(mode);
    const bytes = isRegularBlob ? await readBoundedFile(deps, oid) : new Uint8Array();
    readBytes += bytes.length;
    const duplicates = isRegularBlob ? (pathsByBlob.get(oid) ?? []).filter((other) => other !== path).sort() : [];
    files.push({ id, path, bytes, isRegularBlob, duplicates });
  }
  return {
    files,
    skippedCount: requestEntries.length - files.length,
    presentIds: new Set(requestEntries.map(({ id }) => id)),
  };
}
