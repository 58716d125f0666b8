// Plans and executes a purge, which deletes a stack's volumes. The caller must have claimed an authorised request.

import { Fault } from '../../core/fault.ts';
import type { Purge } from '../../core/spec/kinds/request.ts';
import type { LoadedFleet } from '../../core/spec/loaded.ts';
import { LABELS } from '../../core/state/labels.ts';
import type { Observed, ObservedVolume } from '../../core/state/observed.ts';
import { getProjectName } from '../../core/state/stack-id.ts';
import type { ObservedSwarm } from '../../core/swarm/objects.ts';
import { listStackServices } from '../../core/swarm/stack-objects.ts';
import { mountsVolume } from '../../core/swarm/volume-placement.ts';
import { canonicalJson, sha256 } from '../../engine/digest.ts';
import { clearGenerationVolumes } from '../../state/data-generations.ts';
import { listInventory, listUndeclared } from '../../state/inventory.ts';
import type { PurgePlan } from '../../state/records/request-intent.ts';
import { toVolumeKey } from '../../state/scopes/volume.ts';
import { isCreatedByRequest } from '../../state/synthetic-commits.ts';
import type { OperationContext } from '../context.ts';
import { listOrphanedVolumes } from '../lifecycle/uninstall.ts';
import { deleteRequestStack } from '../reconcile/request-stacks.ts';
import {
  findClusterVolumes,
  hasEnded,
  isSwarmStack,
  isTaskContainer,
  listClusterVolumes,
  removeNodeVolume,
} from '../runtime/swarm/data/cluster-volumes.ts';
import { readCurrentFleet } from '../source/current-fleet.ts';
import { forgetPurgedVolume } from '../storage/removed-data.ts';
import { unwatchVolume } from '../storage/vanished-data.ts';

export const purgeDigest = (plan: PurgePlan): string =>
  sha256(canonicalJson({ operation: 'purge', stack: plan.stack, volumes: plan.volumes }));

export type PurgePlanResult =
  | { readonly kind: 'plan'; readonly plan: PurgePlan }
  /** The request stays pending, and its approvals are not consumed. */
  | { readonly kind: 'wait'; readonly why: string };

/** `node` is set for a volume of a Swarm stack. `observed` is the state of the engine that has the volume. */
type PurgedVolume = ObservedVolume & { readonly node?: string; readonly observed: Observed };

type VolumeSelection =
  | { readonly kind: 'volumes'; readonly volumes: readonly PurgedVolume[]; readonly swarm: ObservedSwarm | undefined }
  | { readonly kind: 'wait'; readonly why: string };

/** Resolves the request's volume names, regardless of whether the volumes are in use. Changes nothing. */
export async function resolvePurgeVolumes(
  ctx: OperationContext,
  request: Purge,
  signal: AbortSignal,
): Promise<VolumeSelection> {
  const { deps, observer } = ctx.forStack(request.stack);
  const { observed } = await observer.observe('known');
  const { stack } = request;
  const orphaned = new Set(
    listOrphanedVolumes(deps).flatMap((orphan) => (orphan.stack === stack ? [orphan.volume] : [])),
  );
  // A pruned stack has no record of its runtime, so its volumes show whether it ran on Compose or Swarm.
  const isCompose = deps.store.applied(stack)
    ? !isSwarmStack(ctx, stack)
    : observed.volumes.some(({ project }) => project === getProjectName(stack)) &&
      !listOrphanedVolumes(deps).some((orphan) => orphan.stack === stack && orphan.swarmNodes);
  const cluster = isCompose ? null : await findClusterVolumes(ctx.forStack(stack), getProjectName(stack), signal);
  const unsearched = cluster?.unsearched.join(', ') ?? '';
  const inCluster = (cluster?.volumes ?? []).map(({ holder, ...volume }) => ({ ...volume, node: holder.node.name }));
  const stackVolumes: readonly PurgedVolume[] = [
    ...inCluster,
    ...observed.volumes
      .filter((volume) => volume.project === getProjectName(stack) || orphaned.has(volume.name))
      .filter((volume) => !cluster || volume.namespace !== getProjectName(stack))
      .map((volume) => ({ ...volume, observed })),
  ];
  const mayBeInCluster = inCluster.length > 0 || stackVolumes.length === 0;
  if (cluster && mayBeInCluster && unsearched !== '' && cluster.unreachable.length > 0)
    return {
      kind: 'wait',
      why: `waiting for node ${cluster.unreachable.join(', ')}, which may hold volumes of ${stack}`,
    };
  const hint = unsearched === '' ? '' : `; to search Swarm node ${unsearched}, add it to \`nodes\` in windlass.yaml`;
  const unseen = listOrphanedVolumes(deps).find(
    (orphan) =>
      orphan.stack === stack &&
      orphan.swarmNodes?.length &&
      orphan.swarmNodes.every((host) => cluster?.unsearched.includes(host)) &&
      (request.volumes === 'all' ||
        request.volumes.some((name) => [name, `${getProjectName(stack)}_${name}`].includes(orphan.volume))),
  );
  // Wait if a volume is on a Swarm node that could not be searched. Otherwise the purge would succeed after removing
  // only an empty volume of the same name, or only the other volumes.
  if (unseen)
    return {
      kind: 'wait',
      why: `volume ${unseen.volume} is on Swarm node ${unseen.swarmNodes?.join(' or ')}: add that node to \`nodes\` in windlass.yaml`,
    };
  const names = new Set<string>();
  for (const requestedName of request.volumes === 'all' ? stackVolumes.map((volume) => volume.name) : request.volumes) {
    const matches = matchVolumes(requestedName, stackVolumes);
    // Keep the request pending. Otherwise a typo would consume it and leave the data in place.
    if (matches.length === 0)
      return {
        kind: 'wait',
        why:
          describeUnknownVolume(
            requestedName,
            stack,
            stackVolumes,
            observed.volumes.some((volume) => volume.name === requestedName),
          ) + hint,
      };
    const [first] = matches;
    if (matches.some((volume) => volume.key !== first?.key))
      return {
        kind: 'wait',
        why: `${requestedName} is ambiguous: it is the name of one volume of stack ${stack} and the Compose key of another: ${formatVolumes(matches)}`,
      };
    for (const { name } of matches) names.add(name);
  }
  if (names.size === 0) return { kind: 'wait', why: `stack ${stack} has no volumes on the engine${hint}` };
  const toId = ({ name, node = '' }: PurgedVolume): string => `${name} ${node}`;
  const volumes = stackVolumes.filter(({ name }) => names.has(name)).sort((a, b) => (toId(a) < toId(b) ? -1 : 1));
  return { kind: 'volumes', volumes, swarm: cluster?.swarm };
}

/** Plans the purge without changing anything. The request waits while a container uses one of the volumes. */
export async function planPurge(ctx: OperationContext, request: Purge, signal: AbortSignal): Promise<PurgePlanResult> {
  const { deps } = ctx.forStack(request.stack);
  if (!deps.payloads) throw new Fault('USAGE', 'cannot purge: volume access is not available on this engine');
  const selection = await resolvePurgeVolumes(ctx, request, signal);
  if (selection.kind === 'wait') return selection;
  const { stack } = request;
  for (const { name } of selection.volumes.filter(({ node }) => node !== undefined)) {
    const user = selection.swarm?.services.find(({ Spec }) => mountsVolume(Spec.TaskTemplate, name));
    if (user)
      return {
        kind: 'wait',
        why: `volume ${name} is in use by service ${user.Spec.Name}: remove its stack from the fleet first`,
      };
  }
  const candidates = selection.volumes.flatMap(({ name, node, observed }) =>
    observed.containers
      // Swarm keeps the containers of earlier tasks. The purge removes them.
      .filter((container) => node === undefined || !isTaskContainer(container) || !hasEnded(container))
      .map((container) => ({ name, container })),
  );
  for (const { name, container } of candidates) {
    // A command that crashed or lost its connection leaves its helper container behind. The purge removes it.
    const owner = container.labels[LABELS.helperOwner];
    if (owner !== undefined && deps.settings.hasEnded(owner)) continue;
    const used = container.mounts.find((mount) => mount.kind === 'volume' && mount.name === name);
    if (used) {
      const fleet = container.project === getProjectName(stack) ? await loadValidFleet(ctx) : null;
      const isPruneCandidate =
        fleet !== null && listUndeclared(fleet, listInventory(deps)).some((candidate) => candidate.stack === stack);
      const nextStep = isPruneCandidate ? `run \`windlass prune ${stack}\`` : 'remove the stack from the fleet';
      return { kind: 'wait', why: `volume ${used.name} is in use by container ${container.name}: ${nextStep} first` };
    }
  }
  const volumes: PurgePlan['volumes'][number][] = [];
  for (const { name, node } of selection.volumes) {
    const volume = await (node === undefined ? deps : ctx.forNode(node).deps).payloads?.inspectVolume(name, signal);
    if (volume) volumes.push({ name, createdAt: volume.createdAt, ...(node && { node }) });
  }
  return { kind: 'plan', plan: { stack, volumes } };
}

/**
 * Matches volumes by Docker name or by Compose key. A key also matches the volumes that restores have created for it
 * under other names.
 */
const matchVolumes = (requestedName: string, stackVolumes: readonly ObservedVolume[]): readonly ObservedVolume[] =>
  stackVolumes.filter((volume) => volume.name === requestedName || volume.key === requestedName);

const formatVolumes = (volumes: readonly ObservedVolume[]): string =>
  volumes
    .map(({ name, key }) => (key === '' || key === name ? name : `${key} (${name})`))
    .sort()
    .join(', ');

function describeUnknownVolume(
  requestedName: string,
  stack: string,
  stackVolumes: readonly ObservedVolume[],
  isForeign: boolean,
): string {
  if (isForeign) return `volume ${requestedName} does not belong to stack ${stack}`;
  const available =
    stackVolumes.length === 0 ? 'it has no volumes on the engine' : `its volumes are ${formatVolumes(stackVolumes)}`;
  return `stack ${stack} has no volume ${requestedName}; ${available}`;
}

/**
 * Removes the planned volumes and returns their names. It is safe to repeat after a crash: a volume with the same name
 * but a different creation time is never removed.
 */
export async function purge(
  parent: OperationContext,
  plan: PurgePlan,
  signal: AbortSignal,
): Promise<readonly string[]> {
  const ctx = parent.forStack(plan.stack);
  const { settings, state } = ctx.deps;
  const getHolder = (node: string | undefined): OperationContext => (node === undefined ? ctx : ctx.forNode(node));
  for (const holder of new Set([ctx, ...plan.volumes.map(({ node }) => getHolder(node))]))
    await holder.deps.payloads?.removeStaleHelpers(settings.hasEnded, signal);
  for (const { name, createdAt, node } of plan.volumes) {
    signal.throwIfAborted();
    const { payloads } = getHolder(node).deps;
    if (!payloads) throw new Fault('USAGE', 'cannot purge: volume access is not available on this engine');
    const volume = await payloads.inspectVolume(name, signal);
    if (volume !== null && volume.createdAt !== createdAt)
      throw new Fault('PLAN_STALE', `cannot purge volume ${name}: it was recreated after the purge was approved`, {
        data: { volume: name },
      });
    unwatchVolume(ctx.deps, plan.stack, name);
    if (volume !== null)
      await (node === undefined
        ? payloads.removeVolume(name, signal)
        : removeNodeVolume(getHolder(node), name, signal));
    forgetPurgedVolume(ctx.deps, plan.stack, name);
    state.volume.orphaned.delete(toVolumeKey(plan.stack, name));
    state.volume.retained.delete(toVolumeKey(plan.stack, name));
  }
  await clearPurgedStack(ctx, plan, signal);
  return plan.volumes.map((volume) => volume.name);
}

/**
 * Deletes the state of an undeclared stack once it has no containers or volumes, so that it is not redeployed empty.
 */
async function clearPurgedStack(
  ctx: OperationContext,
  { stack, volumes }: PurgePlan,
  signal: AbortSignal,
): Promise<void> {
  const { deps } = ctx;
  const { state } = deps;
  const fleet = await loadValidFleet(ctx);
  if (fleet === null || fleet.stacks.has(stack) || fleet.broken.has(stack)) return;
  const record = listInventory(deps).find((entry) => entry.stack === stack);
  const project = record?.project ?? getProjectName(stack);
  const { observed } = await ctx.observer.observe('known');
  if ([...observed.containers, ...observed.volumes].some((resource) => resource.project === project)) return;
  if (volumes.some(({ node }) => node !== undefined)) {
    const { swarm, volumes: left } = await listClusterVolumes(ctx, project, signal);
    if (left.length + listStackServices(swarm, project).length > 0) return;
  }
  if (record === undefined) clearGenerationVolumes(state, stack);
  else if (isCreatedByRequest(state, record)) deleteRequestStack(state, stack, true);
}

/** Returns null if the fleet is unreadable or has errors, because its declared stacks are then unknown. */
async function loadValidFleet(ctx: OperationContext): Promise<LoadedFleet | null> {
  const live = await readCurrentFleet(ctx).catch(() => null);
  const isValid = live?.fleet.diagnostics.every((diagnostic) => diagnostic.severity !== 'error');
  return live !== null && isValid === true ? live.fleet : null;
}
