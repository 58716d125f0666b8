// After `windlass bootstrap` has restored a lost controller, compares its records with what the nodes still have. A
// stack that is gone loses its records, and is held first if it had data. Every step can be repeated.
import { listProjectContainers } from '../../core/diff/containers.ts';
import type { ObservedIndex } from '../../core/diff/observed-index.ts';
import { Fault } from '../../core/fault.ts';
import { isWithin } from '../../core/paths.ts';
import type { Applied } from '../../core/state/applied.ts';
import { getNodeName, getProjectName } from '../../core/state/stack-id.ts';
import { getHostPath, type Location } from '../../core/storage/location.ts';
import { listDefinedUses } from '../../core/storage/stack-uses.ts';
import { findInInventory, listInventory } from '../../state/inventory.ts';
import { isLocked } from '../../state/leases.ts';
import { listChangedStacks } from '../../state/request-subjects.ts';
import { toVolumeKey } from '../../state/scopes/volume.ts';
import { isTemporaryStack } from '../../state/synthetic-commits.ts';
import { listUnfinishedRestores } from '../../state/unfinished-restores.ts';
import type { OperationContext } from '../context.ts';
import type { Dependencies } from '../dependencies.ts';
import { getConnection, recordEngine } from '../nodes/engine-identity.ts';
import { readPins } from '../overlay/pins.ts';
import { createLostHold, isMovedHold, isRestoredHold, isUnrestoredHold } from '../reconcile/request-holds.ts';
import { rememberProxyTrust } from '../resolve/proxy-trust.ts';
import { getStacksDir, getTreeDir, pathWithin } from '../stack-paths.ts';
import type { LatestArchive } from './latest-archives.ts';

export interface NodeCheck {
  /** The node's deployed stacks, and those that git declares and that have an archive. */
  readonly stacks: readonly string[];
  readonly archives: ReadonlyMap<string, LatestArchive>;
  readonly formerStateDir: string;
}

/**
 * Ends the requests that were running. The backup may be some steps behind them, and repeating a step of a restore
 * could destroy data, so a person has to look at their stacks.
 */
export function abandonRequests(deps: Dependencies): void {
  const { state, store, clock } = deps;
  const { intents, restores, switchLocks } = state.request;
  const suspend = (stacks: readonly string[], id: string): void => {
    for (const stack of stacks) {
      const reason = `request ${id} was changing its data when the controller was lost; check the data before you resume it`;
      store.putHold(stack, { kind: 'suspended', reason, sinceMs: clock.nowMs(), untilMs: 0, service: '' });
      if (store.holds(stack).some(({ kind, because }) => kind === 'held' && !because))
        store.deleteHold(stack, 'held', '');
    }
  };
  for (const { restore, dependents } of switchLocks.list()) {
    suspend(dependents, restore);
    switchLocks.delete(restore);
  }
  for (const restore of listUnfinishedRestores(deps)) {
    suspend([restore.plan.target], restore.id);
    const fault = { code: 'RESTORE_FAILED', message: 'the controller was lost before the restore ended' };
    restores.put(restore.id, { ...restore, phase: 'failed', endedAtMs: clock.nowMs(), fault });
  }
  for (const [id, work] of intents.entries()) {
    suspend(listChangedStacks(work), id);
    intents.delete(id);
  }
}

/**
 * Forgets the stacks that the node no longer has. Throws if the node cannot be checked, and its stacks then keep their
 * records.
 */
export async function checkNode(parent: OperationContext, node: string, check: NodeCheck): Promise<void> {
  const ctx = parent.forNode(node);
  const { deps } = ctx;
  const { engines, clusters } = deps.state.controller;
  const connection = getConnection(deps, node);
  const engine = await connection.identify();
  const recorded = engines.get(node);
  const isSameEngine = recorded === null || recorded.id === engine.id;
  if (!isSameEngine && !recorded.address.startsWith('unix://') && connection.address.startsWith('unix://'))
    throw new Fault(
      'ENGINE_CHANGED',
      `its stacks ran at ${recorded.address}, not on this host; set nodes.${node}.host in windlass.yaml`,
    );
  const cluster = clusters.get(node)?.id;
  const isOnSwarm = (stack: string): boolean => findInInventory(deps, stack)?.runtime === 'swarm';
  // Assume the same cluster if it has no quorum, or if the engine is outside it while other managers are configured. In
  // both cases nothing shows that the cluster's services are gone.
  const isSameCluster =
    engine.clusterId === '' ||
    (engine.clusterId === undefined ? connection.hasOtherManagers : engine.clusterId === cluster);
  const index = isSameEngine ? await ctx.observer.observe('known') : null;
  // On the same engine, skip a locked stack, because a controller that has started by now may be deploying it.
  for (const stack of check.stacks.filter((name) => !isSameEngine || !isLocked(deps, name))) {
    const isKept = isOnSwarm(stack) ? isSameCluster : index !== null && (await isStillThere(deps, stack, index, check));
    if (!isKept) forgetStack(deps, stack, check.archives.get(stack));
    else if (findInInventory(deps, stack) && deps.store.holds(stack).some(isUnrestoredHold))
      deps.store.deleteHold(stack, 'held', '');
  }
  if (!isSameCluster) clusters.delete(node);
  if (isSameEngine) return;
  for (const records of Object.values(deps.state.volume))
    for (const key of records.ids()) if ((/^@([^/]+)\//.exec(key)?.[1] ?? 'local') === node) records.delete(key);
  // Record the new engine last, because until then Windlass refuses that engine, so nothing can be deployed on it.
  recordEngine(deps, node, engine);
}

/**
 * For a node that could not be checked, holds the stacks that would otherwise be deployed without their data if the
 * node came back empty.
 */
export function guardUncheckedNode(deps: Dependencies, node: string, { stacks, archives }: NodeCheck): void {
  const isEngineKnown = deps.state.controller.engines.get(node) !== null;
  for (const stack of stacks)
    if (!(isEngineKnown && findInInventory(deps, stack))) holdForData(deps, stack, archives.get(stack));
}

/** Lists where the stack's services write. A mounted single file from git is configuration, and is left out. */
function listData({ state, store }: Dependencies, { stack, desired }: Applied, stateDir: string): readonly Location[] {
  const written = store.written(stack);
  const isFromGit = (location: Location): boolean =>
    location.kind === 'path' && Object.hasOwn(written, pathWithin(getTreeDir(stateDir, stack), location.path) ?? '');
  // Only the engine's mounts show anonymous volumes, and which volumes are in memory.
  const uses = state.stack.storage.get(stack)?.uses ?? listDefinedUses(desired);
  return uses.flatMap(({ location, isWritable }) => (isWritable && !isFromGit(location) ? location : []));
}

async function isStillThere(
  deps: Dependencies,
  stack: string,
  index: ObservedIndex,
  { formerStateDir }: NodeCheck,
): Promise<boolean> {
  const applied = findInInventory(deps, stack);
  const hasContainers = listProjectContainers(index, getProjectName(stack)).length > 0;
  if (applied === null) return hasContainers;
  const data = listData(deps, applied, formerStateDir);
  // A folder that exists may hold nothing but the files that the bootstrap put there.
  if (!hasContainers)
    return data.length > 0 && data.every((location) => location.kind === 'volume' && index.volumes.has(location.name));
  // Containers can outlive their folders, if only the controller's files were lost.
  const host = (await deps.hostFiles.getSides())?.node ?? deps.hostFiles;
  for (const path of data.flatMap((location) => getHostPath(location) ?? [])) {
    const isLeftBehind = formerStateDir !== deps.settings.stateDir && isWithin(path, getStacksDir(formerStateDir));
    // Only a path that is known to be missing counts as lost. One that cannot be read does not.
    if (isLeftBehind || (await host.stat(path).catch(() => undefined)) === null) return false;
  }
  return true;
}

/**
 * Lists the stacks that are held on a restored archive. Call it before the nodes are checked. `earlier` is this
 * function's result on a host that was lost in turn, and those stacks count while they still await recovery.
 */
export const listHeldStacks = ({ store }: Dependencies, earlier: readonly string[]): readonly string[] =>
  [...store.allHolds()].flatMap(([stack, holds]) =>
    holds.some(isRestoredHold) || (earlier.includes(stack) && holds.some(isUnrestoredHold)) ? stack : [],
  );

/**
 * Lists the names of the images that the stacks build. An archive does not tell, because the containerd store gives a
 * built image a digest too. Call it before the nodes are checked. `earlier` is this function's result on a host that
 * was lost in turn, and still counts for the images that no recovered stack runs.
 */
export function listBuiltImages(deps: Dependencies, earlier: readonly string[]): readonly string[] {
  const services = listInventory(deps).flatMap(({ desired }) => desired.services);
  const unrecovered = earlier.filter((name) => !services.some(({ image }) => image === name));
  return [...unrecovered, ...services.flatMap(({ build, image }) => (build ? image : []))];
}

function holdForData({ store, clock }: Dependencies, stack: string, archive: LatestArchive | undefined): void {
  const source = archive && { id: archive.id, stack: archive.manifest.stack };
  if (!store.holds(stack).some(isMovedHold)) store.putHold(stack, createLostHold(stack, source, clock.nowMs()));
}

function forgetStack(deps: Dependencies, stack: string, archive: LatestArchive | undefined): void {
  const { state, store } = deps;
  const applied = findInInventory(deps, stack);
  const formerStateDir = state.controller.bootstrap.get()?.formerStateDir ?? deps.settings.stateDir;
  const isFromArchive = applied !== null && state.archive.syntheticCommits.get(applied.revision) !== null;
  const needsRecovery =
    (archive?.manifest.payloads.length ?? 0) > 0 ||
    isFromArchive ||
    (applied !== null && (listData(deps, applied, formerStateDir).length > 0 || applied.anonymousVolumes?.length));
  const holds = store.holds(stack);
  const earlier = holds.find(
    (hold) => hold.kind === 'held' && ![isUnrestoredHold, isMovedHold, isRestoredHold].some((is) => is(hold)),
  );
  if (needsRecovery && !(applied && isTemporaryStack(state, applied))) {
    // A stack has only one hold of the kind `held`, and the recovery ends it. Turn an earlier one into a suspension, so
    // that the recovery does not also end the operator's reason to stay off git.
    if (earlier && !holds.some(({ kind }) => kind === 'suspended')) {
      const reason = `it was held when its host was lost: ${earlier.reason}`;
      store.putHold(stack, { kind: 'suspended', reason, sinceMs: earlier.sinceMs, untilMs: 0, service: '' });
    }
    holdForData(deps, stack, archive);
  }
  if (applied === null) return;
  rememberProxyTrust(deps, stack);
  // A stack that only reads from the overlay keeps its record of the overlay paths that existed (its pins), so that it
  // waits for the stack whose data it reads.
  if (needsRecovery) state.stack.overlayPins.delete(stack);
  else if (applied.desired.overlay)
    state.stack.overlayPins.put(
      stack,
      [...readPins(state, stack)].map(([path, pin]) => [path, { ...pin, inode: '' }]),
    );
  for (const { name } of applied.desired.volumes) state.volume.owners.delete(toVolumeKey(stack, name));
  state.forgetDeployment(stack);
}

export const groupByNode = (stacks: Iterable<string>): ReadonlyMap<string, readonly string[]> =>
  Map.groupBy(new Set(stacks), getNodeName);
