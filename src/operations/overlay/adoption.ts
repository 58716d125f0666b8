// Refuses to take over containers when their replacements would not see the same data.
import { join, relative, resolve } from 'node:path';
import { listProjectContainers } from '../../core/diff/containers.ts';
import { Fault } from '../../core/fault.ts';
import { isWithin } from '../../core/paths.ts';
import { listDeclaredMounts } from '../../core/render/mounts/mount-targets.ts';
import type { ObservedContainer } from '../../core/state/observed.ts';
import type { HostPaths } from '../../ports/host-files.ts';
import { addGenerationCopies } from '../../state/data-generations.ts';
import type { Dependencies } from '../dependencies.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';
import { getTreeDir } from '../stack-paths.ts';
import { findLocalData } from './local-data.ts';
import { trackedBelow } from './paths.ts';

const MAX_FILES_SHOWN = 5;
const MOVE_ON_NODE =
  'set the `overlay` of the node in windlass.yaml to the old checkout; or on the node, run `docker compose stop` in the old folder and move the data to the new path; or mount it by its absolute path';

interface MountMove {
  readonly from: string;
  readonly to: string;
  /** Relative to the repository root. */
  readonly path: string;
  readonly isWritable: boolean;
}

/** Returns DATA_NOT_ADOPTED, or null when the takeover is safe. */
export async function checkAdoption(deps: Dependencies, evaluated: EvaluatedStack): Promise<Fault | null> {
  const { name, resolved, index, diff, applied } = evaluated;
  const tree = getTreeDir(deps.settings.stateDir, name);
  // After the state was lost, Windlass's own containers are adopted too, and may mount a forgotten overlay.
  const adopted = listProjectContainers(index, resolved.desired.project).filter(
    ({ id, workingDir }) =>
      (applied === null || !isWithin(workingDir, tree)) &&
      diff.changes.some((change) => change.repair === 'recreate' && change.id === id),
  );
  if (adopted.length === 0) return null;
  // The old checkout is on the node, even if the controller's overlay has the same path.
  const sides = await deps.hostFiles.getSides?.();
  const losses: string[] = [];
  let overlay: string | null = null;
  for (const move of await listMoves(evaluated, adopted, tree)) {
    const loss = await describeLoss(deps, evaluated, move, sides?.node ?? deps.hostFiles);
    if (loss === null) continue;
    losses.push(`${move.from} (${loss}) would be replaced by ${move.to}`);
    overlay ??= findCheckoutRoot(move.from, move.path);
  }
  if (losses.length === 0) return null;
  const useOverlay = overlay ? { overlay, cure: `run again with --overlay ${overlay}` } : {};
  return new Fault('DATA_NOT_ADOPTED', `${name} would start without its data: ${losses.join('; ')}`, {
    data: { stack: name, ...(sides ? { cure: MOVE_ON_NODE } : useOverlay) },
  });
}

/** The directory in which `location` has the repository path `path`; null when it is laid out differently. */
function findCheckoutRoot(location: string, path: string): string | null {
  if (path === '') return location;
  return location.endsWith(`/${path}`) ? location.slice(0, -path.length - 1) || '/' : null;
}

async function listMoves(
  { resolved }: EvaluatedStack,
  containers: readonly ObservedContainer[],
  tree: string,
): Promise<readonly MountMove[]> {
  const { overlay } = resolved.desired;
  const declared = listDeclaredMounts(await resolved.modelText()).filter(({ type }) => type === 'bind');
  const moves = new Map<string, MountMove>();
  for (const { service, mounts } of containers)
    for (const { kind, source: from, destination } of mounts) {
      const mount = declared.find((other) => other.service === service && resolve(other.target) === destination);
      if (kind !== 'bind' || !mount || isWithin(from, tree)) continue;
      const to = resolve(mount.source);
      const path = isWithin(to, tree)
        ? relative(tree, to)
        : overlay?.paths.find((other) => join(overlay.directory, other) === to);
      if (path === undefined || to === from) continue;
      moves.set(from, { from, to, path, isWritable: !mount.isReadOnly || moves.get(from)?.isWritable === true });
    }
  return [...moves.values()];
}

async function describeLoss(
  deps: Dependencies,
  { name, stack }: EvaluatedStack,
  move: MountMove,
  host: HostPaths,
): Promise<string | null> {
  const files = addGenerationCopies(stack.files, deps.state.stack.generations.get(name));
  const [from, to] = await Promise.all([host.inspect(move.from), host.inspect(move.to)]);
  // An invisible path was not necessarily moved: this process may run in a container.
  if (from === null) return to !== null || trackedBelow(files, move.path).length > 0 ? null : 'not visible to Windlass';
  if (from.realPath === to?.realPath) return null;
  const localFiles = await findLocalData(deps, { ...move, location: move.from, files, host }, MAX_FILES_SHOWN);
  if (localFiles.length === 0) return null;
  return `not in git: ${localFiles.join(', ')}${localFiles.length < MAX_FILES_SHOWN ? '' : ' and more'}`;
}
