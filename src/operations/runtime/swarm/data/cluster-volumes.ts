// Lists and removes the volumes that a Swarm stack has left on the configured nodes of its cluster.
import { Fault } from '../../../../core/fault.ts';
import { LABELS } from '../../../../core/state/labels.ts';
import type { Observed, ObservedContainer, ObservedVolume } from '../../../../core/state/observed.ts';
import { getHostname } from '../../../../core/swarm/constraints.ts';
import type { ObservedSwarm } from '../../../../core/swarm/objects.ts';
import type { OperationContext } from '../../../context.ts';
import { listClusterEngines } from '../cluster-nodes.ts';

export const SERVICE_ID_LABEL = 'com.docker.swarm.service.id';
const POLL_MS = 250;
const RELEASE_TIMEOUT_MS = 5 * 60_000;

export const isSwarmStack = ({ deps: { store, state } }: OperationContext, stack: string): boolean =>
  (store.applied(stack) ?? state.stack.installing.get(stack))?.runtime === 'swarm';

export const isTaskContainer = ({ labels }: ObservedContainer): boolean => SERVICE_ID_LABEL in labels;

export const hasEnded = ({ state }: ObservedContainer): boolean => state === 'exited' || state === 'dead';

export async function listVolumeUsers(
  node: OperationContext,
  names: readonly string[],
): Promise<readonly ObservedContainer[]> {
  const { containers } = await node.deps.engine.observe({ inspect: 'known' });
  return containers.filter(({ mounts }) => mounts.some(({ kind, name }) => kind === 'volume' && names.includes(name)));
}

/**
 * Removes a volume from a node once no task container holds it. The containers of a removed service end only some time
 * later, and Swarm keeps the ended containers of earlier tasks, which are removed here.
 */
export async function removeNodeVolume(node: OperationContext, name: string, signal: AbortSignal): Promise<void> {
  const { engine, payloads, clock } = node.deps;
  if (!payloads) throw new Fault('USAGE', `this process has no access to the volumes of node ${node.node.name}`);
  const untilMs = clock.nowMs() + RELEASE_TIMEOUT_MS;
  for (;;) {
    const tasks = (await listVolumeUsers(node, [name])).filter(isTaskContainer);
    if (tasks.length === 0 || clock.nowMs() >= untilMs) return payloads.removeVolume(name, signal);
    // Swarm may be removing the same container. One that stays makes the removal of the volume fail.
    for (const { id } of tasks.filter(hasEnded)) await engine.remove(id, signal).catch(() => signal.throwIfAborted());
    await clock.sleep(POLL_MS, signal);
  }
}

export interface ClusterVolume extends ObservedVolume {
  readonly holder: OperationContext;
  readonly observed: Observed;
}

export interface ClusterVolumes {
  readonly swarm: ObservedSwarm;
  readonly volumes: readonly ClusterVolume[];
  /** The host names of the Swarm nodes that were not searched. */
  readonly unsearched: readonly string[];
  /** The configured nodes that did not answer. */
  readonly unreachable: readonly string[];
}

/** Selects the volumes by the label that Swarm gives them, so those of a Compose project with that name are left out. */
export async function listClusterVolumes(
  ctx: OperationContext,
  project: string,
  signal: AbortSignal,
): Promise<ClusterVolumes> {
  const swarm = await ctx.deps.swarm.observe(signal);
  const { contexts, unreachable } = await listClusterEngines(ctx, swarm, signal);
  const volumes: ClusterVolume[] = [];
  for (const holder of contexts.values()) {
    const observed = await holder.deps.engine.observe({ inspect: 'known', signal });
    for (const volume of observed.volumes)
      if (volume.namespace === project)
        volumes.push({ ...volume, key: volume.key || deriveKey(project, volume), holder, observed });
  }
  const unsearched = swarm.nodes.filter(({ ID }) => !contexts.has(ID)).map(getHostname);
  return { swarm, volumes, unsearched, unreachable };
}

/**
 * Lists a project's Swarm volumes, or returns null if its node manages no cluster. This serves a pruned stack, which
 * has no record of whether it ran on Swarm.
 */
export async function findClusterVolumes(
  ctx: OperationContext,
  project: string,
  signal: AbortSignal,
): Promise<ClusterVolumes | null> {
  if ((await ctx.deps.swarm.readNodeId(signal)) === null) return null;
  return listClusterVolumes(ctx, project, signal).catch((error: unknown) =>
    error instanceof Fault && error.code === 'SWARM_NOT_MANAGER' ? null : Promise.reject(error),
  );
}

/** Derives the volume's key in the Compose file from its name, because Swarm does not label a volume with its key. */
function deriveKey(project: string, { name, isRestored }: ObservedVolume): string {
  if (!name.startsWith(`${project}_`)) return '';
  const rest = name.slice(project.length + 1);
  return isRestored ? rest.replace(/_g\d+$/, '') : rest;
}

/**
 * Removes all volumes of a temporary stack, whose services must be gone. It is only for the stack of a drill or of a
 * restore's trial start.
 */
export async function removeScratchVolumes(ctx: OperationContext, project: string, signal: AbortSignal): Promise<void> {
  for (const { holder, name } of (await listClusterVolumes(ctx, project, signal)).volumes)
    await removeNodeVolume(holder, name, signal);
}

export const isHelperContainer = ({ labels }: ObservedContainer): boolean => LABELS.helper in labels;
