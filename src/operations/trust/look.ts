// Evaluates all requests at a branch tip. It records first-seen times and cancellations, but executes nothing.
import { Fault } from '../../core/fault.ts';
import { isTerminal } from '../../core/request/life.ts';
import {
  evaluateRequest,
  MOST_STATEMENTS,
  type RequestEvaluation,
  type SeenStatement,
} from '../../core/state/trust/evaluate-request.ts';
import { effectivePolicy, type PolicyChain, type PolicyMemory } from '../../core/state/trust/policy-chain.ts';
import { type PolicyFile, sha256Of, versionOfPath } from '../../core/state/trust/policy-file.ts';
import { type PolicySigners, signersOf } from '../../core/state/trust/policy-signers.ts';
import { idOfPath, isMisnamed } from '../../core/state/trust/request-file.ts';
import { parseStatement, type Statement, verifyStatement } from '../../core/state/trust/statement.ts';
import type { TrustAnchor } from '../../core/state/trust/trust-anchor.ts';
import type { Ledger } from '../../ports/ledger.ts';
import type { SignedObject } from '../../ports/source.ts';
import type { House } from '../house.ts';
import { hasGoneOn } from '../lineage.ts';
import { earlierWords } from './earlier-words.ts';
import { missingAfter } from './missing-policy.ts';
import {
  MOST_READ_BYTES,
  MOST_SOME_BYTES,
  readSomeWords,
  readWords,
  type Scan,
  scanWords,
  type Words,
  whereSaid,
} from './scan.ts';

/** The size limit for policy and request files. */
const MAX_FILE_BYTES = 1024 * 1024;
const OVERSIZED_FILE = new Uint8Array(MAX_FILE_BYTES + 1);
/** Limits one snapshot, so that flooding requests/ cannot block earlier requests or deploys. */
const MAX_REQUESTS = 2_000;
/** Limits how many misnamed files are reported. */
const MAX_MISNAMED = 50;
const MAX_TOTAL_REQUEST_BYTES = 8 * 1024 * 1024;
/** Limits how many policy versions are read at once. The next snapshot continues from there. */
const MAX_VERSIONS = 32;

export interface RequestAt {
  readonly id: string;
  readonly path: string;
  readonly bytes: Uint8Array;
  readonly evaluation: RequestEvaluation;
}

/** The policy state at one branch tip. */
export interface PolicyLook {
  readonly anchor: TrustAnchor;
  readonly ledger: Ledger;
  readonly tip: string;
  readonly descendsFromGenesis: boolean;
  readonly descendsFromAccepted: boolean;
  readonly chain: PolicyChain;
  readonly scan: Scan;
  readonly atMs: number;
}

export interface TrustLook extends PolicyLook {
  /** The raw statements about the requests, by object ID. */
  readonly objects: ReadonlyMap<string, SignedObject>;
  readonly requests: readonly RequestAt[];
  /** The files that look like requests but have an invalid name. Their path serves as their ID. */
  readonly misnamed: readonly RequestAt[];
  /** The number of request files that were skipped because of the limits. */
  readonly passedOver: number;
  /** The IDs of all request files at the tip, including skipped ones. */
  readonly there: ReadonlySet<string>;
}

/** Throws USAGE without a trust anchor. Throws GIT_* if the repository is unreadable, which is not a refusal. */
export async function lookAtPolicy(deps: House, tip: string): Promise<PolicyLook> {
  const { anchor, ledger } = await requireAnchor(deps);
  const accepted = ledger.acceptedTip();
  const descendsFromGenesis = await hasGoneOn(deps, tip, anchor.genesis);
  const descendsFromAccepted = accepted === null || (await hasGoneOn(deps, tip, accepted));
  const scan = await scanWords(deps, tip);
  const atMs = deps.clock.nowMs();
  const stored = ledger.effectivePolicy();
  const last = stored?.anchor === anchor.policySha256 ? stored : null;
  // An incomplete scan is safe with a stored policy. Without one, it could roll back to an older version.
  if (last === null && scan.incomplete) throw scan.incomplete;
  const chain = await resolveChain(deps, tip, { anchor, last, scan, atMs });
  const { effective } = chain;
  // A policy on history that is not accepted is reported but not stored.
  if (effective !== null && effective.sha256 !== last?.sha256 && descendsFromGenesis && descendsFromAccepted)
    ledger.putEffectivePolicy({
      anchor: anchor.policySha256,
      version: effective.version,
      sha256: effective.sha256,
      bytes: effective.bytes,
    });
  return { anchor, ledger, tip, descendsFromGenesis, descendsFromAccepted, chain, scan, atMs };
}

interface ChainInput {
  readonly anchor: TrustAnchor;
  readonly last: PolicyMemory | null;
  readonly scan: Scan;
  readonly atMs: number;
}

async function resolveChain(deps: House, tip: string, { anchor, last, scan, atMs }: ChainInput): Promise<PolicyChain> {
  const policyEntries = scan.words.filter((entry) => entry.isPolicy);
  const filterBySubject = (subjects: ReadonlySet<string>): readonly Words[] =>
    policyEntries.filter((entry) => entry.subjects.some((subject) => subjects.has(subject)));
  let from = last;
  for (;;) {
    const start = from?.version ?? 1;
    const files = await readPolicyFiles(deps, tip, start);
    // Skip oversized and unread files. They cannot take effect here, and there may be any number of them.
    const subjects = files.flatMap(({ bytes }) => (bytes === OVERSIZED_FILE ? [] : [sha256Of(bytes)]));
    // With a stored policy, skipping statements is safe: that policy stays in effect and deploys continue.
    const objects =
      last === null
        ? await readWords(deps, filterBySubject(new Set(subjects)))
        : await readStatementsPerVersion(
            deps,
            subjects.filter((subject) => subject !== last.sha256).map((subject) => filterBySubject(new Set([subject]))),
          );
    const chain = await effectivePolicy({
      anchor,
      files,
      last: from,
      refusesExpired: last === null,
      objects: [...objects.values()],
      now: new Date(atMs),
    });
    const { effective } = chain;
    if (last !== null || effective === null) return chain;
    if (effective.version >= start + MAX_VERSIONS - 1) {
      // Without a stored policy, continue to the last version now. Later snapshots do not check for missing versions.
      from = { anchor: anchor.policySha256, ...effective };
      continue;
    }
    const next = files.find(({ path }) => versionOfPath(path) === effective.version + 1);
    const missing = await missingAfter(deps, anchor, policyEntries, effective, next ? sha256Of(next.bytes) : null);
    return missing === null ? chain : { effective: null, drift: missing };
  }
}

/**
 * Reads a limited number of statements per version, oldest version first, so that a flood about one version cannot
 * block its predecessor. Versions beyond the total size limit are left to the next snapshot.
 */
async function readStatementsPerVersion(
  deps: House,
  entriesPerVersion: readonly (readonly Words[])[],
): Promise<ReadonlyMap<string, SignedObject>> {
  const objects = new Map<string, SignedObject>();
  let remainingBytes = MOST_READ_BYTES;
  for (const entries of entriesPerVersion) {
    if (remainingBytes < MOST_SOME_BYTES) break;
    for (const [oid, object] of await readSomeWords(deps, entries)) {
      remainingBytes -= object.bytes.length;
      objects.set(oid, object);
    }
  }
  return objects;
}

/**
 * Lists the policy files by version. Only those from `from` up to the version limit are read; the rest get a
 * placeholder.
 */
async function readPolicyFiles(deps: House, tip: string, from: number): Promise<readonly PolicyFile[]> {
  const files: PolicyFile[] = [];
  for (const { path, mode, oid } of (await deps.source.list(tip)).entries) {
    const version = versionOfPath(path);
    if (version === null || !mode.startsWith('100')) continue;
    const isInRange = version >= from && version < from + MAX_VERSIONS;
    files.push({ path, bytes: isInRange ? await readBoundedFile(deps, oid) : OVERSIZED_FILE });
  }
  return files.sort((a, b) => (versionOfPath(a.path) ?? 0) - (versionOfPath(b.path) ?? 0));
}

/**
 * `except` names a request whose claim is ignored, to re-evaluate it before execution. Throws like
 * `loadPolicySnapshot`.
 */
export async function lookAtTrust(
  deps: House,
  tip: string,
  options: { readonly except?: string } = {},
): Promise<TrustLook> {
  const policySnapshot = await lookAtPolicy(deps, tip);
  const { anchor, ledger, chain, scan, atMs, descendsFromGenesis, descendsFromAccepted } = policySnapshot;
  // An incomplete scan could miss a rejection.
  if (scan.incomplete) throw scan.incomplete;
  const { effective } = chain;
  const { files, passedOver: skippedCount, there: presentIds } = await readRequestFiles(deps, policySnapshot);
  const subjects = new Set(files.map(({ bytes }) => sha256Of(bytes)));
  const storedCancellations = ledger.stops();
  const objects = new Map(await readWords(deps, selectStatements(scan.words, subjects)));
  for (const { object } of storedCancellations) {
    const parse = parseStatement(object);
    if (parse.kind === 'claims' && subjects.has(parse.claims.subject)) objects.set(object.oid, object);
  }
  const statements = new Map<string, SeenStatement[]>();
  let altered: ReadonlyMap<string, string> = new Map();
  if (effective !== null) {
    const signers = await signersOf(effective, anchor.revoked);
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
      ledger.keepStop(reading.statement.id, object);
      storedIds.add(reading.statement.id);
    }
    const unsignedFiles = files.filter(({ bytes, isRegularBlob }) => isRegularBlob && !statements.has(sha256Of(bytes)));
    const unmatchedEntries = scan.words.filter((entry) => !entry.isPolicy && refersToOtherFiles(entry, subjects));
    altered = await earlierWords(
      deps,
      { anchor, signers, atMs },
      unsignedFiles.map(({ path }) => path),
      unmatchedEntries,
    );
  }
  const spent = ledger.spent(options.except);
  const claimDescriptions = new Map(ledger.claims().map(({ id, subject }) => [subject, ranAs(ledger, id)]));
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
      statements: statements.get(sha256Of(bytes)) ?? [],
      policy: effective,
      anchor,
      spent,
      ran: claimDescriptions.get(sha256Of(bytes)),
      earlier: altered.get(path),
      // A duplicate that appears after the claim does not block the claimed request.
      twins: idOfPath(path) === options.except ? [] : duplicates,
      nowMs: atMs,
    });
  const requests = files.map(({ id, path, bytes, isRegularBlob, twins: duplicates }) => ({
    id,
    path,
    bytes,
    evaluation: evaluate(path, bytes, isRegularBlob, duplicates),
  }));
  const emptyFile = new Uint8Array();
  const misnamed = (await deps.source.list(tip)).entries
    .filter(({ path }) => isMisnamed(path))
    .slice(0, MAX_MISNAMED)
    .map(({ path }) => ({ id: path, path, bytes: emptyFile, evaluation: evaluate(path, emptyFile, true) }));
  return { ...policySnapshot, objects, requests, misnamed, passedOver: skippedCount, there: presentIds };
}

/** Returns true if the statement refers only to files other than these. */
const refersToOtherFiles = ({ subjects: entrySubjects }: Words, subjects: ReadonlySet<string>): boolean =>
  entrySubjects.length > 0 && !entrySubjects.some((subject) => subjects.has(subject));

/** Describes the outcome of a claim, for messages about a reused request. */
export function ranAs(ledger: Ledger, id: string): string {
  const state = ledger.snapshot(id)?.state ?? 'claimed';
  return `${state === 'claimed' || state === 'refused' ? 'was claimed' : 'ran'} as ${id} (${state})`;
}

interface LoadedRequestFile {
  readonly id: string;
  readonly path: string;
  readonly bytes: Uint8Array;
  readonly isRegularBlob: boolean;
  /** The paths of identical request files, including skipped ones. */
  readonly twins: readonly string[];
}

const isRegular = (mode: string): boolean => mode === '100644' || mode === '100755';

/** Reads request files up to the limits: signed requests first, finished requests last, and otherwise in path order. */
async function readRequestFiles(
  deps: House,
  { ledger, tip }: PolicyLook,
): Promise<Pick<TrustLook, 'passedOver' | 'there'> & { readonly files: readonly LoadedRequestFile[] }> {
  const states = new Map(ledger.snapshots().map(({ id, state }) => [id, state]));
  const rank = ({ id }: { readonly id: string }): number => {
    const state = states.get(id) ?? 'observed';
    return isTerminal(state) ? 2 : state === 'observed' || state === 'verifying' ? 1 : 0;
  };
  const requestEntries = (await deps.source.list(tip)).entries
    .flatMap((entry) => {
      const id = idOfPath(entry.path);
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
    files.push({ id, path, bytes, isRegularBlob, twins: duplicates });
  }
  return {
    files,
    passedOver: requestEntries.length - files.length,
    there: new Set(requestEntries.map(({ id }) => id)),
  };
}

/** Selects the statements about these files. One more than the limit per file is enough to refuse that request. */
function selectStatements(entries: readonly Words[], subjects: ReadonlySet<string>): readonly Words[] {
  const counts = new Map<string, number>();
  return entries.filter((entry) => {
    const belowLimit = entry.subjects.filter(
      (subject) => subjects.has(subject) && (counts.get(subject) ?? 0) <= MOST_STATEMENTS,
    );
    for (const subject of belowLimit) counts.set(subject, (counts.get(subject) ?? 0) + 1);
    return belowLimit.length > 0;
  });
}

async function requireAnchor(deps: House): Promise<{ anchor: TrustAnchor; ledger: Ledger }> {
  const { trust } = deps;
  if (!trust?.anchor || !trust.ledger)
    throw new Fault(
      'USAGE',
      'no trust anchor is configured: add the `trust.anchor` block from `windlass trust init` to windlass.yaml',
    );
  const { ref } = deps.source.spec;
  const fullRef = ref.startsWith('refs/') ? ref : `refs/heads/${ref}`;
  if (fullRef !== trust.anchor.ref)
    throw new Fault(
      'USAGE',
      `the trust anchor is for ${trust.anchor.ref} but the source ref is ${fullRef}: nothing is authorised until they match`,
    );
  const { revoked } = await trust.files();
  return {
    anchor: { ...trust.anchor, revoked: revoked === undefined ? new Uint8Array() : revoked },
    ledger: trust.ledger,
  };
}

/** Returns an oversized placeholder instead of throwing, so that validation reports only this file as too large. */
async function readBoundedFile(deps: House, oid: string): Promise<Uint8Array> {
  try {
    return await deps.source.blob(oid, MAX_FILE_BYTES + 1);
  } catch (error) {
    if (error instanceof Fault && error.code === 'GIT_TOO_LARGE') return OVERSIZED_FILE;
    throw error;
  }
}

async function verifyAndRecordStatement(
  deps: House,
  object: SignedObject,
  signers: PolicySigners,
  policySnapshot: PolicyLook,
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
  const storedFirstSeenMs = ledger.firstSeenOf(id);
  // Do not record an expired statement. It no longer counts, and would be stored and cleaned up over and over.
  if (storedFirstSeenMs !== null || expiresMs <= atMs)
    return { reading, firstSeenMs: storedFirstSeenMs ?? atMs, isAfterBeginning };
  const shouldRecord = descendsFromGenesis && descendsFromAccepted;
  const firstSeenMs = shouldRecord ? ledger.firstSeen(id, atMs, expiresMs) : null;
  return { reading, firstSeenMs, isAfterBeginning };
}

async function isSignedAfterCommit(deps: House, tip: string | null, object: SignedObject): Promise<boolean> {
  const commit = whereSaid(object);
  return tip !== null && commit !== null && commit !== tip && (await hasGoneOn(deps, commit, tip));
}

/** Detects a rejection or withdrawal for this anchor. The signer's permission is checked on each evaluation. */
const isCancellation = ({ type, fleet, ref, environment }: Statement, anchor: TrustAnchor): boolean =>
  (type === 'reject' || type === 'withdraw') &&
  fleet === anchor.fleetId &&
  ref === anchor.ref &&
  environment === anchor.environment;
