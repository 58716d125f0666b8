// Removes what drills, rehearsals and opened backups have created, also after a crash.

import { Fault, ignoreCodes, ignoreFault } from '../../../core/fault.ts';
import { isSameReference } from '../../../core/images/pins.ts';
import type { ObservedContainer, ObservedImage } from '../../../core/state/observed.ts';
import { getNodeName, getProjectName } from '../../../core/state/stack-id.ts';
import { isAnonymousName } from '../../../core/storage/location.ts';
import { parseArchivePin } from '../../../state/codecs/archive-pin.ts';
import { listCurrentLeases, runUnderLeases } from '../../../state/lease-scope.ts';
import { acquireLeases, type HeldLeases } from '../../../state/leases.ts';
import type { ActiveDrillRecord } from '../../../state/records/drill.ts';
import { toVolumeKey } from '../../../state/scopes/volume.ts';
import type { State } from '../../../state/state.ts';
import { deleteSyntheticCommits } from '../../../state/synthetic-commits.ts';
import { DRILL_RESTORE_PREFIX } from '../../../state/unfinished-restores.ts';
import { requireArchiveTools } from '../../archive/read-archive.ts';
import type { OperationContext } from '../../context.ts';
import { removeAbandonedProofs } from '../../databases/proof-containers.ts';
import type { Dependencies } from '../../dependencies.ts';
import { closeRun } from '../../guards/interrupted-runs.ts';
import { withStackAccess } from '../../guards/with-stack-run.ts';
import { findKeepTag } from '../../images/keep-images.ts';
import { observeProjectContainers } from '../../runtime/project-containers.ts';
import { removeScratchVolumes } from '../../runtime/swarm/data/cluster-volumes.ts';
import { getStacksDir } from '../../stack-paths.ts';
import { toFirstBootName } from '../first-boot.ts';
import { removeDataFolder } from '../retained-data.ts';
import { listFolderHosts } from '../swarm/folder-nodes.ts';
import { FIRST_LANE, listCopyLeases, withDrillLease } from './drill-lease.ts';

const listActiveDrills = (state: State, node: string): readonly ActiveDrillRecord[] =>
  state.archive.activeDrills.list().filter(({ stack }) => getNodeName(stack) === node);

/**
 * Deletes the stack state of interrupted drills, so that their hooks are not resumed. Call it before resuming other
 * work. It leaves alone the copies that a process still uses.
 */
export function abandonInterruptedDrills(deps: Dependencies): void {
  const { activeDrills } = deps.state.archive;
  for (const record of activeDrills.list()) {
    const held = tryAcquireLeases(deps, record);
    if (held === null) continue;
    try {
      runUnderLeases(held.leases, () => {
        for (const name of activeDrills.get(record.id)?.names ?? []) deps.state.clearStack(name, 'reset');
      });
    } finally {
      held.release();
    }
  }
}

function tryAcquireLeases(deps: Dependencies, record: ActiveDrillRecord): HeldLeases | null {
  try {
    return acquireLeases(deps, listCopyLeases(record), { exclusive: true });
  } catch (error) {
    if (error instanceof Fault && error.code === 'LOCK_HELD') return null;
    throw error;
  }
}

/**
 * Cleans up after the interrupted drills and opened backups on the context's node, and returns their stacks. It also
 * removes the servers in which interrupted backups were replaying a dump.
 */
export async function cleanUpInterruptedDrills(ctx: OperationContext, signal: AbortSignal): Promise<readonly string[]> {
  await removeAbandonedProofs(ctx, signal);
  // Taking the drill lease only for an opened backup would lock out a drill that starts at this moment.
  const hasDrills = listActiveDrills(ctx.deps.state, ctx.node.name).some(({ isOpened }) => !isOpened);
  const cleaning = hasDrills
    ? withDrillLease(ctx, { signal, turn: 'brief' }, (signal) => cleanUpDrills(ctx, signal))
    : null;
  return (await cleaning?.catch(ignoreCodes('LOCK_HELD'))) ?? cleanUpDrills(ctx, signal, []);
}

/**
 * Removes the copies whose leases the caller holds, and the opened backups and copies of further lanes whose process
 * has ended. It goes on after a failure, and throws the first one at the end.
 */
export async function cleanUpDrills(
  ctx: OperationContext,
  signal: AbortSignal,
  heldLeases: readonly string[] = listCurrentLeases().flatMap(({ stacks = [] }) => stacks),
): Promise<readonly string[]> {
  const { deps } = ctx;
  const stacks: string[] = [];
  const errors: unknown[] = [];
  for (const record of listActiveDrills(deps.state, ctx.node.name)) {
    const leases = listCopyLeases(record);
    const cleanUp = async (signal: AbortSignal): Promise<void> => {
      // The record's own process may have finished since it was listed.
      if (deps.state.archive.activeDrills.get(record.id) === null) return;
      await cleanUpDrill(ctx, record, signal);
      stacks.push(record.stack);
    };
    try {
      if (leases.every((lease) => heldLeases.includes(lease))) await cleanUp(signal);
      else if (record.isOpened || (record.lane ?? FIRST_LANE) !== FIRST_LANE)
        await withStackAccess(deps, [], { leases, signal, exclusive: true }, cleanUp).catch(ignoreCodes('LOCK_HELD'));
    } catch (error) {
      errors.push(error);
    }
  }
  if (errors.length > 0) throw errors[0];
  return stacks;
}

/** Removes all that one drill has created. Its record is deleted last, so that a failed cleanup can be repeated. */
async function cleanUpDrill(ctx: OperationContext, record: ActiveDrillRecord, signal: AbortSignal): Promise<void> {
  const { state, store } = ctx.deps;
  signal.throwIfAborted();
  const volumes = await recordAnonymousVolumes(ctx, record.id);
  // Remove consumers before providers. Remove all containers before any volume, because a first boot mounts the
  // volumes of another project.
  const names = [...record.names].reverse();
  // Find the Swarm copies from the records of their restores, because an interrupted cleanup may have cleared their
  // state.
  const plans = [...state.request.restores.entries(`${DRILL_RESTORE_PREFIX}${record.id}-`).values()].map(
    ({ plan }) => plan,
  );
  const onSwarm = plans.flatMap(({ target, volumeNodes }) => (volumeNodes ? [target, toFirstBootName(target)] : []));
  for (const name of names) {
    const runtime = onSwarm.includes(name) ? ctx.node.runtime('swarm') : ctx.runtimeFor(name);
    state.clearStack(name, 'reset');
    if (!onSwarm.includes(name)) await discardContainers(ctx, name, signal);
    await runtime.remove({ project: getProjectName(name) }, signal);
  }
  for (const name of onSwarm) await removeScratchVolumes(ctx, getProjectName(name), signal);
  for (const plan of plans.filter(({ volumeNodes }) => volumeNodes))
    for (const host of listFolderHosts(ctx.deps, plan))
      for (const name of [plan.target, toFirstBootName(plan.target)])
        await removeDataFolder(host, `${getStacksDir(host.settings.stateDir)}/${name}`, signal);
  for (const name of names) await removeScratchStack(ctx, name, signal);
  for (const volume of volumes) await requireArchiveTools(ctx.deps).payloads.removeVolume(volume, signal);
  deleteRestoreRecords(state, record);
  for (const run of store.runs({ stack: record.stack, outcome: 'running' }))
    if (run.id === record.id) closeRun(ctx.deps, run);
  if (!record.isOpened)
    for (const work of ['drill', 'rehearsal']) state.stack.currentSteps.delete(`${record.stack}/${work}`);
  state.archive.activeDrills.delete(record.id);
}

/** The data of a temporary stack is thrown away, so its services need neither a grace period nor an order. */
async function discardContainers(ctx: OperationContext, name: string, signal: AbortSignal): Promise<void> {
  const { engine } = ctx.deps;
  const discard = async ({ id }: ObservedContainer): Promise<void> => {
    await engine.kill(id, 'SIGKILL', signal);
    await engine.remove(id, signal);
  };
  const containers = await observeProjectContainers(ctx, getProjectName(name));
  await Promise.all(
    containers.filter(({ state }) => state === 'running').map((one) => discard(one).catch(ignoreFault)),
  );
}

/**
 * Adds the anonymous volumes of a drill's temporary stacks to its record, so that the cleanup removes them. Only a
 * container shows to which stack such a volume belongs, so call this before any container is removed or replaced.
 */
export async function recordAnonymousVolumes(ctx: OperationContext, id: string): Promise<readonly string[]> {
  const { activeDrills } = ctx.deps.state.archive;
  const record = activeDrills.get(id);
  if (!record) return [];
  const projects = record.names.map(getProjectName);
  const mounted = (await ctx.observer.observe('known')).observed.containers
    .filter(({ project }) => projects.includes(project))
    .flatMap(({ mounts }) => mounts.flatMap(({ name }) => (name !== '' && isAnonymousName(name) ? name : [])));
  const volumes = [...new Set([...(record.volumes ?? []), ...mounted])];
  if (volumes.length > (record.volumes?.length ?? 0)) activeDrills.put(id, { ...record, volumes });
  return volumes;
}

async function removeScratchStack(ctx: OperationContext, name: string, signal: AbortSignal): Promise<void> {
  const { deps } = ctx;
  const { state, files, settings } = deps;
  const { payloads } = requireArchiveTools(deps);
  const { volumes, images } = (await ctx.observer.observe('known')).observed;
  for (const volume of volumes)
    if (volume.project === getProjectName(name)) {
      await payloads.removeVolume(volume.name, signal);
      state.volume.owners.delete(toVolumeKey(name, volume.name));
    }
  await removeScratchImages(deps, name, images, signal);
  await files.removeFolder(`${settings.stateDir}/stacks/${name}`);
  deleteSyntheticCommits(state, name, new Set());

  // A deploy may have finished and stored new state since the cleanup began.
  state.clearStack(name, 'drill-end');
}

/** Compose labels what it builds. An image that a container uses is not removed. */
async function removeScratchImages(
  deps: Dependencies,
  name: string,
  images: readonly ObservedImage[],
  signal: AbortSignal,
): Promise<void> {
  const project = getProjectName(name);
  const built = deps.state.stack.builtImages.get(name) ?? [];
  for (const image of images) {
    const { id, labels, tags } = image;
    const own = tags.filter((tag) => tag.startsWith(`${project}-`));
    if (built.some((record) => record.id === id) || labels['com.docker.compose.project'] === project) {
      const keepTag = findKeepTag(deps, image);
      if (keepTag && own.length === tags.length) await deps.engine.removeImage(keepTag, signal);
      for (const reference of tags.length === 0 ? [id] : own) await deps.engine.removeImage(reference, signal);
    } else if (tags.length > own.length || image.keepTags) {
      // A build that changed nothing hands its tag to the live stack's image, which that tag would keep for good.
      const names = [...built.map(({ reference }) => reference), `${project}-${labels['com.docker.compose.service']}`];
      for (const tag of own)
        if (names.some((reference) => isSameReference(tag, reference))) await deps.engine.removeImage(tag, signal);
    }
  }
  if (built.length > 0) deps.state.stack.builtImages.delete(name);
}

function deleteRestoreRecords(state: State, { id, names, pinsBefore }: ActiveDrillRecord): void {
  const { restores, switchLocks } = state.request;
  for (const restoreId of restores.entries(`${DRILL_RESTORE_PREFIX}${id}-`).keys()) {
    switchLocks.delete(restoreId);
    restores.delete(restoreId);
  }
  for (const [archive, previousPin] of Object.entries(pinsBefore)) {
    // Give the archive back the pin against retention that it had before the drill, unless another operation has set
    // one in the meantime.
    const pin = parseArchivePin(state.archive.pins.get(archive) ?? '');
    if (pin?.kind !== 'restored' || !names.includes(pin.stack)) continue;
    if (previousPin === null) state.archive.pins.delete(archive);
    else state.archive.pins.put(archive, previousPin);
  }
}
