// Indexes the commits and tags that contain statements, which are signed declarations about a request or policy file,
// so that an evaluation reads only the relevant objects.
//
// An attacker can push any number of such objects, and verifying them all would stall the controller. A request with
// more than the limit is refused, because an unread statement could be a rejection. Deploys continue, because the
// policy in effect is stored.
import { Fault } from '../../core/fault.ts';
import { findMentionedSubjects, parseStatement } from '../../core/trust/statement.ts';
import { getStatementCommit } from '../../core/trust/statement-commit.ts';
import type { ListedTag, SignedObject } from '../../ports/source.ts';
import type { StatementEntry } from '../../state/records/statement-index.ts';
import type { Dependencies } from '../dependencies.ts';
import { descendsFrom } from '../source/accept-revision.ts';

const MAX_COMMITS = 200_000;
const MAX_UNMERGED_COMMITS = 1_000;
/** Limits the index size. This is enough for years of requests. */
const MAX_INDEXED_COMMITS = 50_000;
/** Limits how many request or policy files are indexed for one commit. A squash commit usually mentions only a few. */
const MAX_SUBJECTS = 5;
/** Limits the total size of the statements read for one snapshot. */
export const MAX_TOTAL_STATEMENT_BYTES = 64 * 1024 * 1024;
/**
 * Limits the statements per policy version. This covers years of signatures and takes about half a second to verify.
 */
const MAX_PARTIAL_READ_COUNT = 500;
export const MAX_PARTIAL_READ_BYTES = 16 * 1024 * 1024;
const READ_CONCURRENCY = 32;
const BATCH_SIZE = 256;

export interface StatementScan {
  /** Tags come before commits, each with the most recently pushed first. */
  readonly entries: readonly StatementEntry[];
  /**
   * Why the scan is incomplete, if it is. The caller must then authorise no request, because it could miss a rejection.
   */
  readonly incomplete: Fault | null;
}

export async function scanStatements(deps: Dependencies, tip: string): Promise<StatementScan> {
  const { source, state } = deps;
  const stored = state.source.statementIndexes.get(source.spec.name);
  const isFastForward = stored !== null && (await descendsFrom(deps, tip, stored.tip));
  const tags = await scanTags(deps, stored?.tags ?? []);
  let { commits, isFull } = isFastForward ? stored : { commits: [] as readonly StatementEntry[], isFull: false };
  if (!isFastForward || stored.tip !== tip) {
    let newCommits: readonly string[];
    try {
      newCommits = await source.commitsSince(tip, isFastForward ? stored.tip : null, MAX_COMMITS);
    } catch (error) {
      if (!(error instanceof Fault && error.code === 'GIT_TOO_LARGE')) throw error;
      return { entries: [...tags.entries, ...commits], incomplete: error };
    }
    const newEntries: StatementEntry[] = [];
    for await (const entry of indexObjects(deps, newCommits)) {
      if (entry.subjects.length === 0) continue;
      if (commits.length + newEntries.length < MAX_INDEXED_COMMITS) newEntries.push(entry);
      else isFull = true;
    }
    commits = [...newEntries, ...commits];
  }
  if (!isFastForward || stored.tip !== tip || tags.entries !== stored.tags)
    state.source.statementIndexes.put(source.spec.name, { tip, commits, tags: tags.entries, isFull });
  const overflow = isFull
    ? new Fault('GIT_TOO_LARGE', `more than ${MAX_INDEXED_COMMITS} commits in this history contain statements`)
    : null;
  return { entries: [...tags.entries, ...commits], incomplete: tags.incomplete ?? overflow };
}

/** Indexes the commits of a pull request, without storing the result. Throws GIT_TOO_LARGE above the limit. */
export async function indexUnmergedCommits(
  deps: Dependencies,
  commit: string,
  tip: string,
): Promise<readonly StatementEntry[]> {
  return Array.fromAsync(indexObjects(deps, await deps.source.commitsSince(commit, tip, MAX_UNMERGED_COMMITS)));
}

async function scanTags(
  deps: Dependencies,
  stored: readonly StatementEntry[],
): Promise<{ readonly entries: readonly StatementEntry[]; readonly incomplete: Fault | null }> {
  let tags: readonly ListedTag[];
  try {
    tags = await deps.source.tags();
  } catch (error) {
    if (error instanceof Fault && (error.code === 'GIT_TOO_LARGE' || error.code === 'GIT_UNREACHABLE'))
      return { entries: stored, incomplete: error };
    throw error;
  }
  const present = new Map(tags.map((tag) => [tag.oid, tag]));
  const isUnchanged = ({ oid, ref }: StatementEntry): boolean => present.has(oid) && present.get(oid)?.ref === ref;
  const kept = stored.filter(isUnchanged);
  if (kept.length === stored.length && kept.length === present.size) return { entries: stored, incomplete: null };
  const known = new Set(kept.map((entry) => entry.oid));
  // New tags go first regardless of their names, so that a signature pushed after a flood is still read.
  const unknown = [...present.keys()].filter((oid) => !known.has(oid));
  const newEntries: StatementEntry[] = [];
  for await (const entry of indexObjects(deps, unknown)) newEntries.push({ ...entry, ...present.get(entry.oid) });
  return { entries: [...newEntries, ...kept], incomplete: null };
}

async function* indexObjects(deps: Dependencies, oids: readonly string[]): AsyncGenerator<StatementEntry> {
  for (let offset = 0; offset < oids.length; offset += READ_CONCURRENCY) {
    const batch = oids.slice(offset, offset + READ_CONCURRENCY);
    const objects = await Promise.all(batch.map((oid) => tryReadObject(deps, { oid })));
    for (const [index, oid] of batch.entries()) yield indexObject(oid, objects[index] ?? null);
  }
}

function indexObject(oid: string, object: SignedObject | null): StatementEntry {
  const parse = object === null ? null : parseStatement(object);
  if (object === null || parse === null || parse.kind === 'none') return { oid, isPolicy: false, subjects: [] };
  if (parse.kind === 'refused')
    return { oid, isPolicy: false, subjects: findMentionedSubjects(object).slice(0, MAX_SUBJECTS) };
  const { type, subject } = parse.claims;
  return { oid, isPolicy: type === 'policy', subjects: [subject] };
}

/** Reads the first statements up to the limits. Use it only where a skipped statement cannot grant a permission. */
export async function readStatementsUpToLimit(
  deps: Dependencies,
  entries: readonly StatementEntry[],
): Promise<ReadonlyMap<string, SignedObject>> {
  const objects = new Map<string, SignedObject>();
  let sizeBytes = 0;
  for (const entry of entries.slice(0, MAX_PARTIAL_READ_COUNT)) {
    const object = await tryReadObject(deps, entry);
    if (object === null || sizeBytes + object.bytes.length > MAX_PARTIAL_READ_BYTES) continue;
    sizeBytes += object.bytes.length;
    objects.set(entry.oid, object);
  }
  return objects;
}

/** Reads all the statements. Throws GIT_TOO_LARGE if their total size exceeds the limit. */
export async function readAllStatements(
  deps: Dependencies,
  entries: readonly StatementEntry[],
): Promise<ReadonlyMap<string, SignedObject>> {
  const objects = new Map<string, SignedObject>();
  let sizeBytes = 0;
  for (const entry of entries) {
    const object = await tryReadObject(deps, entry);
    if (object === null) continue;
    sizeBytes += object.bytes.length;
    if (sizeBytes > MAX_TOTAL_STATEMENT_BYTES)
      throw new Fault(
        'GIT_TOO_LARGE',
        `the statements for this commit exceed ${MAX_TOTAL_STATEMENT_BYTES / 1024 / 1024} MiB in total; remove finished requests`,
      );
    objects.set(entry.oid, object);
  }
  return objects;
}

/** Reads all the statements in batches, to bound memory use. */
export async function* readStatementBatches(
  deps: Dependencies,
  entries: readonly StatementEntry[],
): AsyncGenerator<readonly SignedObject[]> {
  for (let offset = 0; offset < entries.length; offset += BATCH_SIZE) {
    const batch = entries.slice(offset, offset + BATCH_SIZE);
    const objects: SignedObject[] = [];
    for (let from = 0; from < batch.length; from += READ_CONCURRENCY)
      for (const object of await Promise.all(
        batch.slice(from, from + READ_CONCURRENCY).map((entry) => tryReadObject(deps, entry)),
      ))
        if (object !== null) objects.push(object);
    yield objects;
  }
}

/**
 * Reads a file at a statement's commit. Returns null if the file is absent or too large, and undefined if a missing git
 * object makes that unknown.
 */
export async function readFileAtStatement(
  { source }: Dependencies,
  object: SignedObject,
  path: string,
  maxBytes: number,
): Promise<Uint8Array | null | undefined> {
  const commit = getStatementCommit(object);
  if (commit === null) return null;
  try {
    const entry = (await source.list(commit)).entries.find((entry) => entry.path === path);
    return entry === undefined ? null : await source.blob(entry.oid, maxBytes);
  } catch (error) {
    if (error instanceof Fault && error.code === 'GIT_OBJECT_MISSING') return undefined;
    if (error instanceof Fault && UNUSABLE_FILE_FAULTS.has(error.code)) return null;
    throw error;
  }
}

const UNUSABLE_FILE_FAULTS: ReadonlySet<string> = new Set(['GIT_TOO_LARGE', 'GIT_REFUSED', 'TREE_REFUSED']);

/** Returns null for an oversized object or one of another type, so that it cannot abort the scan. */
async function tryReadObject({ source }: Dependencies, { oid, ref }: ListedTag): Promise<SignedObject | null> {
  try {
    const object = await source.object(oid);
    return ref === undefined ? object : { ...object, ref };
  } catch (error) {
    if (error instanceof Fault && (error.code === 'GIT_TOO_LARGE' || error.code === 'GIT_REFUSED')) return null;
    throw error;
  }
}
