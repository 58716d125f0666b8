// Verifies the statements about request files, and adds what the ledger and git history know about each. A statement is
// a signed commit or tag that requests, approves, rejects or withdraws a request.
import { computeBlobOid } from '../../core/blob-oid.ts';
import { hashFileBytes } from '../../core/trust/policy/policy-file.ts';
import type { PolicySigners } from '../../core/trust/policy/policy-signers.ts';
import { MAX_STATEMENTS } from '../../core/trust/request/evaluate-request.ts';
import type { SeenStatement } from '../../core/trust/request/request-evaluation.ts';
import { parseStatement, type Statement, verifyStatement } from '../../core/trust/statement.ts';
import { getStatementCommit } from '../../core/trust/statement-commit.ts';
import type { FileChange } from '../../ports/clone.ts';
import type { SignedObject } from '../../ports/source.ts';
import type { StatementEntry } from '../../state/records/statement-index.ts';
import type { Dependencies } from '../dependencies.ts';
import { descendsFrom } from '../source/accept-revision.ts';
import { storeCancellation } from './cancellations.ts';
import type { PolicySnapshot } from './policy-snapshot.ts';
import type { RecordedRemoval } from './recorded-removals.ts';
import { findLaterRemoval, findRemovals } from './request-removals.ts';
import { readAllStatements } from './statement-index.ts';

/** Reads the statements about the files whose digests are `subjects`, from git and from the ledger, by object ID. */
export async function readRequestStatements(
  deps: Dependencies,
  { ledger }: PolicySnapshot,
  entries: readonly StatementEntry[],
  subjects: ReadonlySet<string>,
): Promise<ReadonlyMap<string, SignedObject>> {
  const objects = new Map(await readAllStatements(deps, selectStatements(entries, subjects)));
  for (const { object } of ledger.stops()) {
    const parse = parseStatement(object);
    if (parse.kind === 'claims' && subjects.has(parse.claims.subject)) objects.set(object.oid, object);
  }
  return objects;
}

/**
 * Selects the statements about the files whose digests are `subjects`. It stops at one more than the limit per file,
 * which is enough to refuse that request.
 */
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

export interface VerifiedObject extends Pick<SeenStatement, 'reading' | 'firstSeenMs'> {
  readonly object: SignedObject;
}

/**
 * Verifies the objects and groups them by the files that they refer to. It stores rejections and withdrawals, and
 * first-seen times unless `isPreview` is set.
 */
export async function verifyRequestStatements(
  snapshot: PolicySnapshot,
  signers: PolicySigners,
  objects: Iterable<SignedObject>,
  { isPreview }: { readonly isPreview: boolean },
): Promise<ReadonlyMap<string, readonly VerifiedObject[]>> {
  const { anchor, ledger, atMs } = snapshot;
  const storedIds = new Set(ledger.stops().map(({ statementId }) => statementId));
  const bySubject = new Map<string, VerifiedObject[]>();
  for (const object of objects) {
    const reading = await verifyStatement(object, signers, new Date(atMs), anchor.clockSkewMs);
    if (reading.kind === 'none') continue;
    const statement = reading.kind === 'statement' ? reading.statement : null;
    if (statement && !storedIds.has(statement.id)) storeCancellation(snapshot, statement, object);
    const firstSeenMs = statement && getFirstSeen(snapshot, statement, isPreview);
    for (const subject of reading.kind === 'statement' ? [reading.statement.subject] : reading.mentions)
      bySubject.getOrInsert(subject, []).push({ object, reading, firstSeenMs });
  }
  return bySubject;
}

function getFirstSeen(snapshot: PolicySnapshot, { id, expiresMs }: Statement, isPreview: boolean): number | null {
  const { ledger, atMs, descendsFromGenesis, descendsFromAccepted } = snapshot;
  const storedMs = ledger.findFirstSeen(id);
  // Do not record an expired statement. It no longer counts, and would be stored and cleaned up over and over.
  if (storedMs !== null || expiresMs <= atMs || isPreview) return storedMs ?? atMs;
  return descendsFromGenesis && descendsFromAccepted ? ledger.firstSeen(id, atMs, expiresMs) : null;
}

export interface RequestHistory {
  readonly path: string;
  readonly bytes: Uint8Array;
  /** The changes below requests/. */
  readonly changes: readonly FileChange[];
  readonly recordedRemovals: ReadonlyMap<string, RecordedRemoval>;
}

/**
 * Finds for each statement about a request file whether it was signed after the ledger began, and whether the file was
 * removed after it was signed.
 */
export async function placeStatements(
  deps: Dependencies,
  snapshot: PolicySnapshot,
  statements: readonly VerifiedObject[],
  { path, bytes, changes, recordedRemovals }: RequestHistory,
): Promise<readonly SeenStatement[]> {
  const descends = (commit: string, ancestor: string): Promise<boolean> => descendsFrom(deps, commit, ancestor);
  const removals = await findRemovals(changes, { path, bytes }, descends);
  const recorded = recordedRemovals.get(hashFileBytes(bytes));
  const placed: SeenStatement[] = [];
  for (const { object, reading, firstSeenMs } of statements) {
    // A rejection or withdrawal counts wherever it is in history. Once its tag is deleted, git may discard its commit.
    if (reading.kind !== 'statement' || reading.statement.type === 'reject' || reading.statement.type === 'withdraw') {
      placed.push({ reading, firstSeenMs, isAfterBeginning: false });
      continue;
    }
    const wasSeenBefore = recorded !== undefined && firstSeenMs !== null && firstSeenMs <= recorded.atMs;
    placed.push({
      reading,
      firstSeenMs,
      isAfterBeginning: await isAfterBeginning(deps, snapshot, { object, statement: reading.statement, bytes }),
      laterRemoval:
        (await findLaterRemoval(removals, object, descends)) ?? (wasSeenBefore ? recorded.commit : undefined),
    });
  }
  return placed;
}

/**
 * Whether git history shows that the statement is newer than this ledger, so that a controller with an earlier ledger
 * cannot have run its request. History is consulted only if the statement's date leaves doubt.
 */
async function isAfterBeginning(
  deps: Dependencies,
  { anchor, ledger }: PolicySnapshot,
  signed: { readonly object: SignedObject; readonly statement: Statement; readonly bytes: Uint8Array },
): Promise<boolean> {
  const beginning = ledger.beginning();
  if (beginning === null) return true;
  const { atMs, tip } = beginning;
  const { datedMs } = signed.statement;
  if (datedMs < atMs || datedMs >= atMs + anchor.clockSkewMs) return false;
  const commit = getStatementCommit(signed.object);
  if (commit !== null && commit !== tip && (await descendsFrom(deps, commit, tip))) return true;
  // A pull request may branch off before that tip. Its request cannot have run if the file had not been merged yet.
  if (!(await descendsFrom(deps, ledger.acceptedTip() ?? tip, tip))) return false;
  const blob = computeBlobOid(signed.bytes);
  return !(await deps.source.history(tip, 'requests')).some(({ oid }) => oid === blob);
}
