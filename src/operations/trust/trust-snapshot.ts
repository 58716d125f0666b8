// Evaluates all requests at a branch tip. It records first-seen times and cancellations, but executes nothing.
import { isTerminal } from '../../core/request/lifecycle.ts';
import { hashFileBytes } from '../../core/trust/policy/policy-file.ts';
import { loadPolicySigners, type PolicySigners } from '../../core/trust/policy/policy-signers.ts';
import { evaluateRequest, MAX_STATEMENTS } from '../../core/trust/request/evaluate-request.ts';
import type { RequestEvaluation, SeenStatement } from '../../core/trust/request/request-evaluation.ts';
import { isMisnamedRequest, parseRequestPath } from '../../core/trust/request/request-file.ts';
import { parseStatement, type Statement, verifyStatement } from '../../core/trust/statement.ts';
import type { TrustAnchor } from '../../core/trust/trust-anchor.ts';
import type { Ledger } from '../../ports/ledger.ts';
import type { SignedObject } from '../../ports/source.ts';
import type { StatementEntry } from '../../state/records/statement-index.ts';
import type { Dependencies } from '../dependencies.ts';
import { descendsFrom } from '../source/accept-revision.ts';
import { findAlteredRequests } from './altered-requests.ts';
import { readBoundedFile } from './bounded-file.ts';
import { loadPolicySnapshot, type PolicySnapshot } from './policy-snapshot.ts';
import { getStatementCommit, readAllStatements } from './statement-index.ts';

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
 * `except` names a request whose claim is ignored, to re-evaluate it before execution. Throws like
 * `loadPolicySnapshot`.
 */
export async function loadTrustSnapshot(
  deps: Dependencies,
  tip: string,
  options: { readonly except?: string } = {},
): Promise<TrustSnapshot> {
  const policySnapshot = await loadPolicySnapshot(deps, tip);
  const { anchor, ledger, chain, scan, atMs, descendsFromGenesis, descendsFromAccepted } = policySnapshot;
  // An incomplete scan could miss a rejection.
  if (scan.incomplete) throw scan.incomplete;
  const { effective } = chain;
  const { files, skippedCount, presentIds } = await readRequestFiles(deps, policySnapshot);
  const subjects = new Set(files.map(({ bytes }) => hashFileBytes(bytes)));
  const storedCancellations = ledger.stops();
  const objects = new Map(await readAllStatements(deps, selectStatements(scan.entries, subjects)));
  for (const { object } of storedCancellations) {
    const parse = parseStatement(object);
    if (parse.kind === 'claims' && subjects.has(parse.claims.subject)) objects.set(object.oid, object);
  }
  const statements = new Map<string, SeenStatement[]>();
  let altered: ReadonlyMap<string, string> = new Map();
  if (effective !== null) {
    const signers = await loadPolicySigners(effective, anchor.revoked);
    const storedIds = new Set(storedCancellations.map(({ statementId }) => statementId));
    for (const object of objects.values()) {
      const seenStatement = await verifyAndRecordStatement(deps, object, signers, policySnapshot);
      const { reading } = seenStatement;
      if (reading.kind === 'none') continue;
      for (const subject of reading.kind === 'statement' ? [reading.statement.subject] : reading.mentions)
        if (subjects.has(subject)) statements.set(subject, [...(statements.get(subject) ?? []), seenStatement]);
      if (
        reading.kind !== 'statement' ||
        !isCancellation(reading.statement, anchor) ||
        storedIds.has(reading.statement.id)
      )
        continue;
      ledger.putStop(reading.statement.id, object);
      storedIds.add(reading.statement.id);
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
  const spent = ledger.spent(options.except);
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
      statements: statements.get(hashFileBytes(bytes)) ?? [],
      policy: effective,
      anchor,
      spent,
      earlierClaim: claimDescriptions.get(hashFileBytes(bytes)),
      signedVersion: altered.get(path),
      // A duplicate that appears after the claim does not block the claimed request.
      duplicates: parseRequestPath(path) === options.except ? [] : duplicates,
      nowMs: atMs,
    });
  const requests = files.map(({ id, path, bytes, isRegularBlob, duplicates }) => ({
    id,
    path,
    bytes,
    evaluation: evaluate(path, bytes, isRegularBlob, duplicates),
  }));
  const emptyFile = new Uint8Array();
  const misnamed = (await deps.source.list(tip)).entries
    .filter(({ path }) => isMisnamedRequest(path))
    .slice(0, MAX_MISNAMED)
    .map(({ path }) => ({ id: path, path, bytes: emptyFile, evaluation: evaluate(path, emptyFile, true) }));
  return { ...policySnapshot, objects, requests, misnamed, skippedCount, presentIds };
}

/** Returns true if the statement refers only to files other than these. */
const refersToOtherFiles = ({ subjects: entrySubjects }: StatementEntry, subjects: ReadonlySet<string>): boolean =>
  entrySubjects.length > 0 && !entrySubjects.some((subject) => subjects.has(subject));

/** Describes the outcome of a claim, for messages about a reused request. */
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

const isRegular = (mode: string): boolean => mode === '100644' || mode === '100755';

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
    if (isRegular(mode)) pathsByBlob.set(oid, [...(pathsByBlob.get(oid) ?? []), path]);
  let readBytes = 0;
  for (const { id, path, mode, oid } of requestEntries) {
    if (files.length >= MAX_REQUESTS || readBytes > MAX_TOTAL_REQUEST_BYTES) break;
    const isRegularBlob = isRegular(mode);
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

/** Selects the statements about these files. One more than the limit per file is enough to refuse that request. */
function selectStatements(
  entries: readonly StatementEntry[],
  subjects: ReadonlySet<string>,
): readonly StatementEntry[] {
  const counts = new Map<string, number>();
  return entries.filter((entry) => {
    const belowLimit = entry.subjects.filter(
      (subject) => subjects.has(subject) && (counts.get(subject) ?? 0) <= MAX_STATEMENTS,
    );
    for (const subject of belowLimit) counts.set(subject, (counts.get(subject) ?? 0) + 1);
    return belowLimit.length > 0;
  });
}

async function verifyAndRecordStatement(
  deps: Dependencies,
  object: SignedObject,
  signers: PolicySigners,
  policySnapshot: PolicySnapshot,
): Promise<SeenStatement> {
  const { anchor, ledger, atMs, descendsFromGenesis, descendsFromAccepted } = policySnapshot;
  const reading = await verifyStatement(object, signers, new Date(atMs), anchor.clockSkewMs);
  if (reading.kind !== 'statement') return { reading, firstSeenMs: null, isAfterBeginning: false };
  const { id, expiresMs, datedMs } = reading.statement;
  const beginning = ledger.beginning();
  const isAfterBeginning =
    beginning !== null &&
    datedMs < beginning.atMs + anchor.clockSkewMs &&
    (await isSignedAfterCommit(deps, beginning.tip, object));
  const storedFirstSeenMs = ledger.findFirstSeen(id);
  // Do not record an expired statement. It no longer counts, and would be stored and cleaned up over and over.
  if (storedFirstSeenMs !== null || expiresMs <= atMs)
    return { reading, firstSeenMs: storedFirstSeenMs ?? atMs, isAfterBeginning };
  const shouldRecord = descendsFromGenesis && descendsFromAccepted;
  const firstSeenMs = shouldRecord ? ledger.firstSeen(id, atMs, expiresMs) : null;
  return { reading, firstSeenMs, isAfterBeginning };
}

async function isSignedAfterCommit(deps: Dependencies, tip: string | null, object: SignedObject): Promise<boolean> {
  const commit = getStatementCommit(object);
  return tip !== null && commit !== null && commit !== tip && (await descendsFrom(deps, commit, tip));
}

/** Detects a rejection or withdrawal for this anchor. The signer's permission is checked on each evaluation. */
const isCancellation = ({ type, fleet, ref, environment }: Statement, anchor: TrustAnchor): boolean =>
  (type === 'reject' || type === 'withdraw') &&
  fleet === anchor.fleetId &&
  ref === anchor.ref &&
  environment === anchor.environment;
