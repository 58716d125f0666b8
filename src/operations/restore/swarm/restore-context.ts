// Routes the restore of a Swarm stack to the nodes in its plan, and keeps every task off the data while it is replaced.

import { Fault } from '../../../core/fault.ts';
import { isWithin } from '../../../core/paths.ts';
import type { Desired } from '../../../core/state/desired.ts';
import type { ObservedContainer } from '../../../core/state/observed.ts';
import type { RuntimeKind } from '../../../core/state/placement.ts';
import { getProjectName } from '../../../core/state/stack-id.ts';
import { findPinnedNode } from '../../../core/swarm/constraints.ts';
import type { ObservedSwarm, ServiceSpec } from '../../../core/swarm/objects.ts';
import { getServiceKey, listStackServices } from '../../../core/swarm/stack-objects.ts';
import { toStoppedSpec } from '../../../core/swarm/stopped.ts';
import {
  describeData,
  isHostPath,
  listBindMounts,
  listDeclaredConstraints,
  listVolumeMounts,
  mountsVolume,
  toFolderKey,
} from '../../../core/swarm/volume-placement.ts';
import type { RestorePlan, VolumeNode } from '../../../state/records/restore-plan.ts';
import { isController } from '../../backup/other-users.ts';
import { routePayloads } from '../../backup/swarm/routed-payloads.ts';
import type { OperationContext } from '../../context.ts';
import {
  hasEnded,
  isHelperContainer,
  listVolumeUsers,
  SERVICE_ID_LABEL,
} from '../../runtime/swarm/data/cluster-volumes.ts';
import { keepServicesOnNode } from '../../runtime/swarm/data/keep-on-node.ts';
import { POLL_MS, STOP_TIMEOUT_MS, stopServices } from '../../runtime/swarm/data/stop-services.ts';
import { assertNoTaskData } from '../../runtime/swarm/data/task-storage.ts';
import { findFolderNode } from './folder-nodes.ts';

type Placed = Pick<RestorePlan, 'target' | 'volumeNodes'>;

export const getPlannedRuntime = ({ volumeNodes }: Placed): RuntimeKind => (volumeNodes ? 'swarm' : 'compose');

/**
 * Returns the planned node of a volume or host folder. The volumes that hold the restored contents (`_gN`, and
 * `_undone_gN` after a failure) and the previous contents (`_before_gN`) are on the same node as the live volume.
 */
export function findVolumeNode({ target, volumeNodes = [] }: Placed, name: string): VolumeNode | undefined {
  if (isHostPath(name)) return findFolderNode({ volumeNodes }, name);
  const isCopy = (key: string): boolean => {
    const prefix = `${getProjectName(target)}_${key}`;
    return name.startsWith(prefix) && /^(_before|_undone\d*)?_g\d+$/.test(name.slice(prefix.length));
  };
  return volumeNodes.find(({ names }) => names.includes(name)) ?? volumeNodes.find(({ key }) => isCopy(key));
}

/**
 * Returns the context of the target stack's node. For a Swarm stack, the context reads and writes each volume on the
 * node that the plan names for it.
 */
export function openRestoreContext(parent: OperationContext, plan: Placed): OperationContext {
  const ctx = parent.forStack(plan.target);
  if (!plan.volumeNodes) return ctx;
  const findHolder = (name: string): OperationContext => {
    const found = findVolumeNode(plan, name);
    if (!found)
      throw new Fault('PLAN_STALE', `the plan names no node for ${describeData(name)}`, { data: { volume: name } });
    return ctx.unrouted.forNode(found.node);
  };
  const holders = plan.volumeNodes.map(({ node }) => ctx.unrouted.forNode(node));
  return ctx.withPorts({
    payloads: routePayloads(findHolder, holders),
    swarm: keepServicesOnNode(ctx.deps, (name) => findVolumeNode(plan, name)?.swarmNodeId),
  });
}

/** Throws if a node of the plan does not answer, or is no longer the member of the cluster that was approved. */
export async function assertPlannedNodes(ctx: OperationContext, plan: Placed, signal: AbortSignal): Promise<void> {
  for (const { key, node, swarmNodeId } of plan.volumeNodes ?? [])
    if ((await ctx.forNode(node).deps.swarm.readNodeId(signal)) !== swarmNodeId)
      throw new Fault(
        'PLAN_STALE',
        `node ${node} is no longer the Swarm node that ${describeData(key)} was planned for`,
        {
          data: { node },
        },
      );
}

function assertPinned(swarm: ObservedSwarm, spec: ServiceSpec, { key, node, swarmNodeId }: VolumeNode): void {
  if (findPinnedNode(swarm.nodes, listDeclaredConstraints(spec))?.ID === swarmNodeId) return;
  const message = `cannot restore ${describeData(key)}: service ${spec.Name} would not be pinned to node ${node}, which gets the data`;
  throw new Fault('VOLUME_AMBIGUOUS', message, { data: { volume: key, cause: 'not-pinned' } });
}

/**
 * Throws unless each restored service is constrained to the node that gets its data. Variables and node labels can
 * change what the archived constraints select, so the rendered services are checked.
 */
export async function assertRestoredPins(
  ctx: OperationContext,
  { volumeNodes }: Placed,
  desired: Desired,
  signal: AbortSignal,
): Promise<void> {
  if (!volumeNodes) return;
  const swarm = await ctx.deps.swarm.observe(signal);
  for (const placed of volumeNodes) {
    const name = desired.volumes.find(({ key }) => key === placed.key)?.name ?? '';
    for (const { spec } of desired.swarm?.services ?? [])
      if (
        mountsVolume(spec.TaskTemplate, name) ||
        listBindMounts(spec.TaskTemplate).some(({ Source }) => isWithin(toFolderKey(Source), placed.key))
      )
        assertPinned(swarm, spec, placed);
  }
}

/** Returns all names of a volume or host folder, because a service may mount a folder through a link to it. */
function withAliases(plan: Placed, name: string): readonly string[] {
  const { names = [] } = (isHostPath(name) && findVolumeNode(plan, name)) || {};
  return names.includes(name) ? names : [name];
}

/**
 * Whether a mount of `source` uses the data at `path`. A read-only mount of a folder above it, such as a monitoring
 * agent's, does not count.
 */
const reachesPath = (path: string, source: string, isReadOnly: unknown): boolean =>
  isWithin(source, path) || (!isReadOnly && source !== '/' && isWithin(path, source));

const listOwnUsers = (swarm: ObservedSwarm, plan: Placed, names: readonly string[]) =>
  listStackServices(swarm, getProjectName(plan.target)).filter(({ Spec: { TaskTemplate } }) =>
    names
      .flatMap((name) => withAliases(plan, name))
      .some(
        (name) =>
          mountsVolume(TaskTemplate, name) ||
          listBindMounts(TaskTemplate).some(({ Source, ReadOnly }) => reachesPath(name, Source, ReadOnly)),
      ),
  );

async function listPathUsers(
  { deps }: OperationContext,
  paths: readonly string[],
): Promise<readonly ObservedContainer[]> {
  if (paths.length === 0) return [];
  const { containers, volumes } = await deps.engine.observe({ inspect: 'known' });
  const findDevice = (name: string) => volumes.find((volume) => volume.name === name)?.backing?.device;
  return containers.filter(
    (container) =>
      !isController(deps.settings.stateDir, container) &&
      container.mounts.some(({ kind, name, source, isReadOnly }) => {
        const folder = kind === 'bind' ? source : findDevice(name);
        return folder !== undefined && paths.some((path) => reachesPath(path, folder, isReadOnly));
      }),
  );
}

/** Names a running container that mounts one of the volumes or folders on its node. `ignored` holds service IDs. */
export async function findActiveUser(
  ctx: OperationContext,
  plan: Placed,
  names: readonly string[],
  ignored: readonly string[] = [],
): Promise<string | null> {
  for (const [node, onNode] of Map.groupBy(names, (name) => findVolumeNode(plan, name)?.node)) {
    if (node === undefined) continue;
    const paths = onNode.filter(isHostPath).flatMap((path) => withAliases(plan, path));
    const holder = ctx.forNode(node);
    const user = [...(await listVolumeUsers(holder, onNode)), ...(await listPathUsers(holder, paths))].find(
      (user) =>
        !hasEnded(user) &&
        user.state !== 'created' &&
        !isHelperContainer(user) &&
        !ignored.includes(user.labels[SERVICE_ID_LABEL] ?? ''),
    );
    if (user) return `container ${user.name} on node ${node}`;
  }
  return null;
}

/** Returns a reason to wait if anything but the stack's own services uses the volumes. */
export async function findForeignUser(
  ctx: OperationContext,
  plan: Placed,
  names: readonly string[],
  signal: AbortSignal,
): Promise<string | null> {
  const own = listOwnUsers(await ctx.deps.swarm.observe(signal), plan, names).map(({ ID }) => ID);
  const user = await findActiveUser(ctx, plan, names, own);
  return user && `${user} also uses the data: stop it or its service first`;
}

/** Throws DATA_DELETED if a service that uses the volumes, or one that the deploy has `changed`, has data in its tasks. */
export async function assertStoppableUsers(
  ctx: OperationContext,
  plan: Placed,
  names: readonly string[],
  signal: AbortSignal,
  changed: readonly string[] = [],
): Promise<void> {
  const swarm = await ctx.deps.swarm.observe(signal);
  const project = getProjectName(plan.target);
  const users = listOwnUsers(swarm, plan, names);
  const services = listStackServices(swarm, project).filter(
    (service) => users.includes(service) || changed.includes(getServiceKey(service, project)),
  );
  const alternative = `delete it with \`windlass stack stop ${plan.target} --without-data\``;
  await assertNoTaskData(ctx, swarm, project, services, alternative, signal);
}

/**
 * Returns the stopped spec of a service. The stop counts as a forced update, so that the tasks that failed on the
 * previous data are not taken for a crash loop.
 */
export function stopForNewData(spec: ServiceSpec): ServiceSpec | null {
  const ForceUpdate = (spec.TaskTemplate.ForceUpdate ?? 0) + 1;
  return toStoppedSpec({ ...spec, TaskTemplate: { ...spec.TaskTemplate, ForceUpdate } });
}

/**
 * Stops the stack's services that use the named volumes or folders. They are not recorded as quiesced, because crash
 * recovery would then start them on partial data. The deploy of the restore or of its rollback starts them.
 */
export async function stopVolumeUsers(
  ctx: OperationContext,
  plan: Placed,
  names: readonly string[],
  signal: AbortSignal,
): Promise<void> {
  const ids = listOwnUsers(await ctx.deps.swarm.observe(signal), plan, names).map(({ ID }) => ID);
  await stopServices(ctx, ids, stopForNewData, signal);
  // On an overloaded node, a container can run on after Swarm has given up its task. The node stops it once it catches
  // up, so only a container of something else is a reason to fail at once.
  const { clock } = ctx.deps;
  for (const untilMs = clock.nowMs() + STOP_TIMEOUT_MS; ; await clock.sleep(POLL_MS, signal)) {
    if ((await findActiveUser(ctx, plan, names)) === null) return;
    const user = await findActiveUser(ctx, plan, names, clock.nowMs() < untilMs ? ids : []);
    if (user !== null) throw new Fault('RESTORE_FAILED', `${user} uses the data: stop it or its service`);
  }
}

/**
 * Returns a reason to wait if a service mounts a host path that is neither in the archive nor on the service's node.
 * Swarm does not create a missing bind source.
 */
export async function findMissingBindSource(
  ctx: OperationContext,
  plan: Placed,
  { swarm }: Desired,
): Promise<string | null> {
  for (const { key, spec } of swarm?.services ?? []) {
    const binds = listBindMounts(spec.TaskTemplate);
    const [placed] = [...listVolumeMounts(spec.TaskTemplate), ...binds].flatMap(
      ({ Source }) => findVolumeNode(plan, Source) ?? [],
    );
    if (!placed) continue;
    for (const { Source } of binds.filter(({ Source }) => isHostPath(Source) && !findVolumeNode(plan, Source))) {
      // A controller in a container does not see every path of its own host.
      const host = (await ctx.unrouted.forNode(placed.node).deps.hostFiles.getSides())?.node;
      if ((await host?.stat(Source).catch(() => undefined)) === null)
        return `service ${key} mounts ${Source}, which is neither in the archive nor on node ${placed.node}: create it there`;
    }
  }
  return null;
}
