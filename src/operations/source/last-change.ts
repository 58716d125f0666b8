// Finds the commit that last changed a stack. The revision that was deployed is only the newest commit of that moment,
// and may be about something else.

import { ignoreFault } from '../../core/fault.ts';
import type { LoadedFleet } from '../../core/spec/loaded.ts';
import { dirname } from '../../core/spec/repository-path.ts';
import { formatImage, type ImagePins } from '../../core/state/image-pin.ts';
import type { CommitSummary } from '../../core/state/revision.ts';
import type { Source } from '../../ports/source.ts';
import { listChangingRuns } from '../../state/live-runs.ts';
import { findRestoredVersion } from '../../state/restored-revisions.ts';
import type { OperationContext } from '../context.ts';
import type { Dependencies } from '../dependencies.ts';
import { readCurrentFleet } from './current-fleet.ts';

/** Each commit of a search costs a listing of the whole repository. */
const MAX_SEARCHED_COMMITS = 100;
const MAX_REMEMBERED = 5_000;
const MAX_STORED_COMPARISONS = 300;
/** A change to this file can affect any stack, because it holds the fleet's defaults and variables. */
const FLEET_FILE = 'fleet.yaml';

/** The results of earlier searches by stack and commit, including the commits that they passed. */
const remembered = new WeakMap<Source, Map<string, string>>();

/** Returns null if the commit cannot be read. */
export async function summarizeCommit(deps: Dependencies, id: string): Promise<CommitSummary | null> {
  const commit = id === '' ? null : await deps.source.commit(id).catch(ignoreFault);
  if (!commit) return null;
  const { subject, author } = commit;
  const restored = findRestoredVersion(deps.state, id);
  if (restored) return { id, subject, author, url: null, restored };
  const prefix = deps.settings.commitUrlPrefix;
  return { id, subject, author, url: prefix ? prefix + id : null };
}

/**
 * Returns the newest commit up to `revision` that changed the stack, among those that touch the files that it has in
 * `fleet`. If there is none within reach, it returns `revision` itself. Asking Compose whether such a commit changed the
 * stack can take seconds, so `onCandidate` gets each one first, for a caller that cannot wait. The search also works
 * while and after fleet.yaml is invalid.
 */
export async function findLastChange(
  ctx: OperationContext,
  fleet: LoadedFleet | undefined,
  stack: string,
  revision: string,
  onCandidate?: (commit: CommitSummary | null) => void,
): Promise<CommitSummary | null> {
  // An invalid fleet does not know the stack's files, so an earlier commit must list them.
  const isEarlier = fleet && isFleetInvalid(fleet, stack) && revision !== fleet.commit;
  const deployed = ctx.deps.store.applied(stack)?.revision;
  const earlier = deployed && !findRestoredVersion(ctx.deps.state, deployed) ? deployed : revision;
  const declaring = isEarlier ? (await ctx.versions.readFleet(earlier).catch(ignoreFault))?.fleet : fleet;
  const start = findSearchStart(ctx.deps, stack, revision);
  const paths = declaring && revision !== '' ? listPaths(declaring, stack) : [];
  if (!declaring || paths.length === 0) return summarizeCommit(ctx.deps, start);
  const found = await searchHistory(ctx, stack, paths, start, { onCandidate }).catch(ignoreFault);
  const change = found ?? start;
  return summarizeCommit(ctx.deps, (await skipFleetRepair(ctx, declaring, stack, change).catch(ignoreFault)) ?? change);
}

/** Whether an error of the whole fleet keeps the stack from being loaded. */
export const isFleetInvalid = ({ stacks, diagnostics }: LoadedFleet, stack: string): boolean =>
  !stacks.has(stack) && diagnostics.some(({ severity }) => severity === 'error');

/**
 * A commit that repairs fleet.yaml differs from its parent in every stack. If `change` does no more than that to this
 * stack, the result is the earlier commit that changed the stack, and otherwise `change`.
 */
async function skipFleetRepair(
  ctx: OperationContext,
  fleet: LoadedFleet,
  stack: string,
  change: string,
): Promise<string> {
  const { source, state } = ctx.deps;
  if (!fleet.stacks.has(stack) || findRestoredVersion(state, change)) return change;
  const key = `${stack} before ${change}`;
  const known = remembered.get(source)?.get(key);
  if (known) return known;
  const ownPaths = listPaths(fleet, stack).filter((path) => path !== FLEET_FILE);
  let commit = change;
  for (let count = 0; count < MAX_SEARCHED_COMMITS; count++) {
    const [parent] = (await source.commit(commit)).parents;
    if (!parent || (await readPaths(source, parent, ownPaths)) !== (await readPaths(source, commit, ownPaths))) {
      remembered.get(source)?.set(key, commit);
      return commit;
    }
    if (!isFleetInvalid((await ctx.versions.readFleet(parent)).fleet, stack)) {
      const isChanged = commit === change || (await changesStack(ctx, stack, parent, change));
      const result = isChanged === false ? ((await findLastChange(ctx, fleet, stack, parent))?.id ?? change) : change;
      if (isChanged !== null) remembered.get(source)?.set(key, result);
      return result;
    }
    commit = parent;
  }
  return change;
}

/** Returns the commit by which people know the stack's version at `revision`, or `revision` if git cannot tell. */
export async function findChangeId(ctx: OperationContext, stack: string, revision: string): Promise<string> {
  const fleet = (await readCurrentFleet(ctx).catch(ignoreFault))?.fleet;
  return (await findLastChange(ctx, fleet, stack, revision))?.id ?? revision;
}

/**
 * Like `findLastChange`, for a deploy of `revision` that a commit has caused. The deploy knows that the stack differs
 * from the applied one, so that Compose is asked only if several commits have touched its files since. An install
 * replaces no version, so it takes the last commit that touched the stack's own files.
 */
export async function findDeployedChange(
  ctx: OperationContext,
  fleet: LoadedFleet,
  stack: string,
  revision: string,
): Promise<string> {
  const { store, state } = ctx.deps;
  const applied = store.applied(stack)?.revision;
  const isComparable = applied !== undefined && !findRestoredVersion(state, applied);
  const known = isComparable ? { differsFrom: applied } : { isInstall: applied === undefined };
  const change =
    (await searchHistory(ctx, stack, listPaths(fleet, stack), revision, known).catch(ignoreFault)) ?? revision;
  return (await skipFleetRepair(ctx, fleet, stack, change).catch(ignoreFault)) ?? change;
}

/** Skips the commits since the deployed version first ran, unless a revert in git has brought that version back. */
function findSearchStart({ store }: Dependencies, stack: string, revision: string): string {
  const applied = store.applied(stack);
  if (applied?.revision !== revision || !applied.firstRevision) return revision;
  const [last] = store.runs({ stack, operations: ['deploy', 'rollback'], outcome: 'succeeded', limit: 1 });
  return last?.causes?.some(({ kind }) => kind === 'commit') ? last.revision : applied.firstRevision;
}

/** Describes the images that the stack's last deploy replaced, if it changed nothing else. */
export function listImageChanges({ store, state }: Dependencies, stack: string): readonly string[] {
  const applied = store.applied(stack);
  const previous = state.stack.previous.get(stack);
  if (!applied || previous?.digest !== applied.desired.digest) return [];
  return formatImageChanges(previous.images ?? {}, applied.images ?? {});
}

/** Describes the images that were replaced under the same name. A service that got another tag has no such change. */
export function formatImageChanges(before: ImagePins, after: ImagePins): readonly string[] {
  const changes = Object.entries(after).flatMap(([service, pin]) => {
    const old = before[service];
    return old?.reference === pin.reference && old.id !== pin.id
      ? [`${pin.reference}: ${formatImage(old)} → ${formatImage(pin)}`]
      : [];
  });
  return [...new Set(changes)];
}

/**
 * Lists the repository paths whose changes may affect the stack. Its folders are included, so that deleted files are
 * noticed, except for the root and `stacks`, which belong to no single stack.
 */
function listPaths({ stacks, broken }: LoadedFleet, name: string): readonly string[] {
  const stack = stacks.get(name);
  const declarations = stack ? [stack.place.file] : (broken.get(name) ?? []).flatMap(({ place }) => place?.file ?? []);
  const files = [...declarations, ...(stack?.files ?? []).map(({ path }) => path)];
  const folders = [...new Set(files.map(dirname))].filter((folder) => folder !== '' && folder !== 'stacks');
  const app = stack?.layout.kind === 'app' ? [stack.layout.app.directory] : [];
  const paths = [...files, ...folders, ...app, ...Object.keys(stack?.submodules ?? {})];
  const providers = Object.values(stack?.integrate ?? {}).flatMap((provider) => stacks.get(provider)?.place.file ?? []);
  return paths.length === 0 ? [] : [...paths, ...providers, FLEET_FILE];
}

/** Returns a text that is equal for two commits if these files and folders are. */
async function readPaths(source: Source, commit: string, paths: readonly string[]): Promise<string> {
  const { entries, trees } = await source.list(commit);
  const selected = new Set(paths);
  const files = entries.filter(({ path }) => selected.has(path)).map(({ path, mode, oid }) => [path, mode, oid]);
  return JSON.stringify([files, paths.map((path) => trees.get(path))]);
}

interface SearchOptions {
  readonly onCandidate?: ((commit: CommitSummary | null) => void) | undefined;
  /** A revision at which the stack is known to differ from that at the start of the search. */
  readonly differsFrom?: string;
  /** Any edit of the stack's own files ends the search, and later searches get the same answer. */
  readonly isInstall?: boolean;
}

/**
 * Walks back from `start` to the commit that last changed the stack. Like `git log -- PATHS`, it follows a merge into
 * the parent that brought the change.
 */
async function searchHistory(
  ctx: OperationContext,
  stack: string,
  paths: readonly string[],
  start: string,
  { onCandidate, differsFrom, isInstall }: SearchOptions,
): Promise<string> {
  const { source } = ctx.deps;
  const shared = remembered.get(source) ?? new Map<string, string>();
  remembered.set(source, shared);
  if (shared.size > MAX_REMEMBERED) shared.clear();
  const ownPaths = paths.filter((path) => path !== FLEET_FILE);
  // A search without the stack's own files, as while fleet.yaml is invalid, must not answer the searches that have them.
  const known = ownPaths.length > 0 ? shared : new Map(shared);
  const readContent = (commit: string, only = paths): Promise<string> => readPaths(source, commit, only);
  const passed = [start];
  let result = known.get(`${stack} ${start}`);
  let content = result ? '' : await readContent(start);
  for (let commit = start; result === undefined;) {
    let unchanged: string | undefined;
    const parents = new Map<string, string>();
    for (const parent of (await source.commit(commit)).parents) {
      parents.set(parent, await readContent(parent));
      if (parents.get(parent) !== content) continue;
      unchanged = parent;
      break;
    }
    for (const [parent, parentContent] of unchanged === undefined ? parents : []) {
      if (differsFrom && (await readContent(differsFrom).catch(ignoreFault)) === parentContent) return commit;
      if (isInstall && (await readContent(parent, ownPaths)) !== (await readContent(commit, ownPaths)))
        storeComparison(ctx.deps, stack, parent, commit, true);
      // Usually only one commit has touched the files between two deploys, and then Compose need not be asked.
      const replaced = findReplacedRevision(ctx.deps, stack, start);
      if (replaced && (await readContent(replaced).catch(ignoreFault)) === parentContent) continue;
      onCandidate?.(await summarizeCommit(ctx.deps, commit));
      const isChanged = await changesStack(ctx, stack, parent, commit);
      if (isChanged === null) return commit;
      if (isChanged) continue;
      [unchanged, content] = [parent, parentContent];
      break;
    }
    if (unchanged === undefined) result = commit;
    else if (passed.length >= MAX_SEARCHED_COMMITS) {
      known.set(`${stack} ${start}`, start);
      return start;
    } else {
      commit = unchanged;
      passed.push(commit);
      result = known.get(`${stack} ${commit}`);
    }
  }
  for (const commit of passed) known.set(`${stack} ${commit}`, result);
  return result;
}

/** Returns the revision of the deploy before that of `revision`, if git is known to have made the two differ. */
function findReplacedRevision({ store, state }: Dependencies, stack: string, revision: string): string | undefined {
  const deploys = store.runs({ stack, operations: ['deploy'] });
  const index = deploys.findLastIndex((run) => run.revision === revision);
  const [deploy, earlier] = [deploys[index], deploys[index + 1]];
  if (!deploy || !earlier || earlier.digest === deploy.digest) return undefined;
  const inputs = state.stack.resolveMetadata.get(stack);
  if (inputs?.secrets.length === 0 && inputs.hostFiles?.length === 0) return earlier.revision;
  // The causes of a deploy compare it with the applied version, which a failure, rollback or restore leaves different
  // from that of the earlier deploy.
  const changes = listChangingRuns(store, { stack }).filter(({ operation }) => operation !== 'heal');
  const previous = changes[changes.findIndex(({ id }) => id === deploy.id) + 1];
  const replacesEarlier = previous?.id === earlier.id && earlier.outcome === 'succeeded';
  return replacesEarlier && deploy.causes?.some(({ kind }) => kind === 'commit') ? earlier.revision : undefined;
}

/** Whether `commit` changes the stack compared with `parent`. Returns null if that cannot be found out now. */
async function changesStack(
  ctx: OperationContext,
  stack: string,
  parent: string,
  commit: string,
): Promise<boolean | null> {
  const { store, state, source } = ctx.deps;
  const stored = state.stack.comparedCommits.get(stack)?.[toComparisonKey(parent, commit)];
  if (stored !== undefined) return stored;
  // The history is needed most during an outage, and must not wait for the node.
  if (store.conditions(stack).some(({ reason }) => reason === 'EngineUnreachable')) return null;
  // Compare only accepted commits. The commit of a rehearsal may come from an unmerged branch.
  const accepted = state.source.acceptedCommits.get(source.spec.name);
  if (accepted !== null && !(await source.descends(accepted, commit))) return null;
  const comparison = await ctx.versions.compare(stack, parent, commit);
  if (comparison === 'unknown') return null;
  if (store.applied(stack) ?? store.attempt(stack))
    storeComparison(ctx.deps, stack, parent, commit, comparison !== 'same');
  return comparison !== 'same';
}

const toComparisonKey = (parent: string, commit: string): string => `${parent.slice(0, 12)} ${commit.slice(0, 12)}`;

function storeComparison(
  { state }: Dependencies,
  stack: string,
  parent: string,
  commit: string,
  isChanged: boolean,
): void {
  const { comparedCommits } = state.stack;
  const kept = Object.entries(comparedCommits.get(stack) ?? {}).slice(1 - MAX_STORED_COMPARISONS);
  comparedCommits.put(stack, { ...Object.fromEntries(kept), [toComparisonKey(parent, commit)]: isChanged });
}
