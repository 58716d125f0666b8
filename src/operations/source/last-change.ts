// Finds the commit that last changed a stack. The revision that was deployed is only the newest commit of that moment,
// and may be about something else.
import { ignoreFault } from '../../core/fault.ts';
import type { LoadedFleet } from '../../core/spec/loaded.ts';
import { dirname } from '../../core/spec/repository-path.ts';
import { formatImage, type ImagePins } from '../../core/state/image-pin.ts';
import type { CommitSummary } from '../../core/state/revision.ts';
import type { Source } from '../../ports/source.ts';
import type { Dependencies } from '../dependencies.ts';

/** Each commit of a search costs a listing of the whole repository. */
const MAX_SEARCHED_COMMITS = 100;
const MAX_REMEMBERED = 5_000;
/** It gives every stack its defaults and variables. */
const FLEET_FILE = 'fleet.yaml';

/** The results of earlier searches by stack and commit, including the commits that they passed. */
const remembered = new WeakMap<Source, Map<string, string>>();

/** Returns null if the commit cannot be read. */
export async function summarizeCommit(deps: Dependencies, id: string): Promise<CommitSummary | null> {
  const commit = id === '' ? null : await deps.source.commit(id).catch(ignoreFault);
  if (!commit) return null;
  const prefix = deps.state.archive.syntheticCommits.get(id) ? null : deps.settings.commitUrlPrefix;
  return { id, subject: commit.subject, author: commit.author, url: prefix ? prefix + id : null };
}

/**
 * Returns the newest commit up to `revision` that changed one of the files that the stack has in `fleet`. If there is
 * none within reach, it returns `revision` itself.
 */
export async function findLastChange(
  deps: Dependencies,
  fleet: LoadedFleet | undefined,
  stack: string,
  revision: string,
): Promise<CommitSummary | null> {
  const applied = deps.store.applied(stack);
  const start = applied?.revision === revision ? (applied.firstRevision ?? revision) : revision;
  const paths = fleet && revision !== '' ? listPaths(fleet, stack) : [];
  const found = paths.length === 0 ? null : await searchHistory(deps.source, stack, paths, start).catch(ignoreFault);
  return summarizeCommit(deps, found ?? start);
}

/** Describes the images that the stack's last deploy replaced, if it changed nothing else. */
export function listImageChanges({ store, state }: Dependencies, stack: string): readonly string[] {
  const applied = store.applied(stack);
  const previous = state.stack.previous.get(stack);
  if (!applied || previous?.digest !== applied.desired.digest) return [];
  return formatImageChanges(previous.images ?? {}, applied.images ?? {});
}

export function formatImageChanges(before: ImagePins, after: ImagePins): readonly string[] {
  const changes = Object.entries(after).flatMap(([service, pin]) => {
    const old = before[service];
    return old && old.id !== pin.id ? [`${pin.reference}: ${formatImage(old)} → ${formatImage(pin)}`] : [];
  });
  return [...new Set(changes)];
}

/** A folder stands for the files that were deleted from it. The root and `stacks` belong to no single stack. */
function listPaths({ stacks, broken }: LoadedFleet, name: string): readonly string[] {
  const stack = stacks.get(name);
  const declarations = stack ? [stack.place.file] : (broken.get(name) ?? []).flatMap(({ place }) => place?.file ?? []);
  const folders = declarations.map(dirname).filter((folder) => folder !== '' && folder !== 'stacks');
  const app = stack?.layout.kind === 'app' ? [stack.layout.app.directory] : [];
  const paths = [
    ...declarations,
    ...folders,
    ...app,
    ...Object.keys(stack?.submodules ?? {}),
    ...(stack?.files ?? []).map(({ path }) => path),
  ];
  return paths.length === 0 ? [] : [...paths, FLEET_FILE];
}

/** Like `git log -- PATHS`, it follows a merge into the parent that brought the change. */
async function searchHistory(source: Source, stack: string, paths: readonly string[], start: string): Promise<string> {
  const known = remembered.get(source) ?? new Map<string, string>();
  remembered.set(source, known);
  if (known.size > MAX_REMEMBERED) known.clear();
  const selected = new Set(paths);
  const readContent = async (commit: string): Promise<string> => {
    const { entries, trees } = await source.list(commit);
    const files = entries.filter(({ path }) => selected.has(path)).map(({ path, mode, oid }) => [path, mode, oid]);
    return JSON.stringify([files, paths.map((path) => trees.get(path))]);
  };
  const passed = [start];
  let result = known.get(`${stack} ${start}`);
  const content = result ? '' : await readContent(start);
  for (let commit = start; result === undefined; ) {
    let unchanged: string | undefined;
    for (const parent of (await source.commit(commit)).parents)
      if (unchanged === undefined && (await readContent(parent)) === content) unchanged = parent;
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
