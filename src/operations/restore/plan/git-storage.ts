// Finds the restored data that the stack would stop mounting once it follows git.
import { join } from 'node:path';
import type { Manifest } from '../../../core/archive/manifest.ts';
import { Fault } from '../../../core/fault.ts';
import type { Generation } from '../../../core/render/variant.ts';
import { compareStorage } from '../../../core/storage/compare-storage.ts';
import { formatLocation } from '../../../core/storage/location.ts';
import { listModelUses, type Use } from '../../../core/storage/uses.ts';
import type { RestorePlan } from '../../../state/records/restore-plan.ts';
import type { OperationContext } from '../../context.ts';
import { toTreeName } from '../../overlay/paths.ts';
import { InvalidStack } from '../../resolve/invalid-stack.ts';
import type { FleetSnapshot } from '../../source/fleet-reader.ts';
import { getTreeDir } from '../../stack-paths.ts';

/**
 * Describes each restored mount for which git's version uses another location. `ctx` must be able to read the plan's
 * synthetic commit. `generation` says where the stack's volumes and folders are once the restored data is live.
 */
export async function listDataDroppedByGit(
  ctx: OperationContext,
  { target, commit }: RestorePlan,
  { mounts = [] }: Manifest,
  { live, generation }: { readonly live: FleetSnapshot | null; readonly generation: Generation | null },
  signal: AbortSignal,
): Promise<readonly string[]> {
  if (!live?.fleet.stacks.has(target) || mounts.length === 0) return [];
  const tree = getTreeDir(ctx.deps.settings.stateDir, target);
  async function listUses(snapshot: FleetSnapshot, inherited: readonly Use[]): Promise<readonly Use[]> {
    const stack = snapshot.fleet.stacks.get(target);
    if (!stack) return [];
    const options = { generation: generation ?? { volumes: {}, folders: {} } };
    const resolved = await ctx.resolver.resolve(stack, snapshot, signal, options);
    const { directory = '', paths = [] } = resolved.desired.overlay ?? {};
    const places = [...paths.map((path) => ({ root: directory, path })), ...(resolved.desired.mountRoots ?? [])];
    // Whether a relative path is in the overlay or shared is decided by the restore, and git then follows that.
    return listModelUses(await resolved.project(signal), { node: ctx.node.name, inherited }).map((use) => {
      const { location } = use;
      const path = places.find(
        (used) => location.kind === 'path' && join(used.root, used.path) === location.path,
      )?.path;
      return path === undefined
        ? use
        : { ...use, location: { kind: 'path', node: location.node, path: join(tree, toTreeName(path)) } };
    });
  }
  try {
    const restored = await listUses(await ctx.reader.read(commit), []);
    const isArchived = ({ service, target }: Use): boolean =>
      mounts.some((mount) => mount.status === 'captured' && mount.service === service && mount.target === target);
    return compareStorage(restored, await listUses(live, restored)).flatMap(({ use, replacement }) =>
      replacement && use.isWritable && isArchived(use)
        ? `${use.target} of ${use.service} is restored to ${formatLocation(use.location)}, but git mounts ${formatLocation(replacement.location)} there`
        : [],
    );
  } catch (error) {
    // A restore must not depend on a valid fleet. The deploy from git is checked like any other.
    if (signal.aborted || !(error instanceof Fault || error instanceof InvalidStack)) throw error;
    return [];
  }
}
