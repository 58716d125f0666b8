// Finds the data in the anonymous volumes of a Swarm stack, which Swarm deletes with a task when its service stops.
import { indexObserved, type ObservedIndex } from '../../../../core/diff/observed-index.ts';
import { Fault } from '../../../../core/fault.ts';
import { formatStackId } from '../../../../core/state/stack-id.ts';
import { formatLocation, type Location } from '../../../../core/storage/location.ts';
import { listContainerUses, listTaskUses, type Use } from '../../../../core/storage/uses.ts';
import { getHostname } from '../../../../core/swarm/constraints.ts';
import type { ObservedSwarm, SwarmService } from '../../../../core/swarm/objects.ts';
import { getServiceKey } from '../../../../core/swarm/stack-objects.ts';
import type { OperationContext } from '../../../context.ts';
import { checkStorage } from '../../../storage/check-storage.ts';
import { listClusterEngines } from '../cluster-nodes.ts';
import { SERVICE_ID_LABEL } from './cluster-volumes.ts';

export interface ObservedHost {
  readonly host: Pick<Location, 'node' | 'swarmNode'>;
  readonly ctx: OperationContext;
  readonly index: ObservedIndex;
}

/** Observes the configured nodes of the cluster that answer. */
export async function observeClusterHosts(
  ctx: OperationContext,
  swarm: ObservedSwarm,
  signal: AbortSignal,
  wanted?: readonly string[],
): Promise<readonly ObservedHost[]> {
  const { contexts } = await listClusterEngines(ctx, swarm, signal, wanted);
  const hosts: ObservedHost[] = [];
  for (const swarmNode of swarm.nodes) {
    const holder = contexts.get(swarmNode.ID);
    if (!holder) continue;
    const index = indexObserved(await holder.deps.engine.observe({ inspect: 'known', signal }));
    hosts.push({ host: { node: ctx.node.name, swarmNode: getHostname(swarmNode) }, ctx: holder, index });
  }
  return hosts;
}

/** Lists the mounts whose data a stop of the services would delete. That includes the containers of earlier tasks. */
export async function listTaskData(
  ctx: OperationContext,
  swarm: ObservedSwarm,
  project: string,
  services: readonly SwarmService[],
  signal: AbortSignal,
): Promise<readonly Use[]> {
  const ids = services.map(({ ID }) => ID);
  const nodeIds = swarm.tasks.flatMap(({ ServiceID, NodeID }) => (NodeID && ids.includes(ServiceID) ? NodeID : []));
  if (nodeIds.length === 0) return [];
  const hosts = await observeClusterHosts(ctx, swarm, signal, nodeIds);
  const findHost = ({ swarmNode }: Location) => hosts.find(({ host }) => host.swarmNode === swarmNode);
  const seen = hosts.flatMap(({ host, index }) => {
    const tasks = index.observed.containers.filter(({ labels }) => ids.includes(labels[SERVICE_ID_LABEL] ?? ''));
    return listContainerUses(tasks, index, host);
  });
  const keys = services.map((service) => getServiceKey(service, project));
  const unseen = listTaskUses(swarm, project, ctx.node.name).filter(
    ({ service, location }) => keys.includes(service) && !findHost(location),
  );
  const findings = await checkStorage({
    stack: project,
    before: [...seen, ...unseen],
    after: [],
    isRelevant: ({ kind }) => kind === 'deleted',
    locate: (location) => findHost(location)?.ctx.deps ?? null,
  });
  return findings.map(({ use }) => use);
}

const describeTaskData = ({ service, target, location }: Use): string =>
  `${target} of service ${service} is in ${formatLocation(location)}, which Swarm deletes when the service stops`;

/**
 * Throws DATA_DELETED if a stop of the services would delete data. `alternative` is the last cure that the error's
 * help suggests, such as "keep the service running with `backup.quiesce: none`".
 */
export async function assertNoTaskData(
  ctx: OperationContext,
  swarm: ObservedSwarm,
  project: string,
  services: readonly SwarmService[],
  alternative: string,
  signal: AbortSignal,
): Promise<void> {
  const stack = formatStackId(project, ctx.node.name);
  if (ctx.deps.state.stack.storage.get(stack)?.allowsDeletion) return;
  const uses = await listTaskData(ctx, swarm, project, services, signal);
  if (uses.length === 0) return;
  const cure = `copy the data to a named volume, mount that there and remove the containers of earlier tasks; set \`onDataLeft: allow\` if the data is disposable; or ${alternative}`;
  throw new Fault('DATA_DELETED', `a stop would delete data: ${uses.map(describeTaskData).join('; ')}`, {
    data: { stack, cure },
  });
}
