// Returns a service that was scaled to 0 to the node of its local volumes. Swarm deletes the tasks of such a service, so
// nothing else remembers that node, and on any other the service would start with empty volumes. A restart keeps a
// service on its node for the same reason.
import { Fault } from '../../../../core/fault.ts';
import type { Use } from '../../../../core/storage/uses.ts';
import { findPinnedNode, getHostname, listConstraints, listEligibleNodes } from '../../../../core/swarm/constraints.ts';
import type { ObservedSwarm, ServiceSpec, SwarmNode, SwarmService } from '../../../../core/swarm/objects.ts';
import { getNamespace } from '../../../../core/swarm/service-report.ts';
import { DATA_NODE_LABEL, getReplicas } from '../../../../core/swarm/spec-fields.ts';
import { getServiceKey, listLiveTasks } from '../../../../core/swarm/stack-objects.ts';
import { getDataNodeId, withDataNode } from '../../../../core/swarm/stopped.ts';
import { classifyVolume, isSchedulable, listVolumeMounts } from '../../../../core/swarm/volume-placement.ts';
import type { Swarm } from '../../../../ports/swarm.ts';
import type { Dependencies } from '../../../dependencies.ts';
import { countRestarts } from '../wait-for-tasks.ts';
import { keepServicesOnNode, overrideSwarm } from './keep-on-node.ts';

const listLocalMounts = (spec: ServiceSpec): ReturnType<typeof listVolumeMounts> =>
  listVolumeMounts(spec.TaskTemplate).filter((mount) => classifyVolume(mount) === 'local');

function findCurrentNodeId(swarm: ObservedSwarm, service: SwarmService): string | undefined {
  if (service.Spec.Mode?.Replicated?.Replicas === 0) return getDataNodeId(service.Spec);
  const ids = new Set(listLiveTasks(swarm, service).flatMap(({ NodeID }) => NodeID || []));
  return ids.size === 1 ? [...ids][0] : undefined;
}

/**
 * Returns the node on which a service that is started or restarted has its volumes. Returns null if the service need
 * not or must not go back there, as when its new constraints select another node.
 */
function findDataNode(swarm: ObservedSwarm, service: SwarmService, started: ServiceSpec): SwarmNode | null {
  const constraints = listConstraints(started);
  if (getReplicas(started) !== 1 || findPinnedNode(swarm.nodes, constraints)) return null;
  const isRestart = countRestarts(started.TaskTemplate) > countRestarts(service.Spec.TaskTemplate);
  const id = isRestart ? findCurrentNodeId(swarm, service) : getDataNodeId(service.Spec);
  return listEligibleNodes(swarm.nodes, constraints).find(({ ID }) => ID === id) ?? null;
}

/** Throws VOLUME_AMBIGUOUS if the service would start without its data. It can do without the `expendable` mounts. */
export function assertCanReturn(
  swarm: ObservedSwarm,
  service: SwarmService,
  started: ServiceSpec,
  expendable: readonly Use[],
): void {
  const key = getServiceKey(service, getNamespace(service));
  const targets = expendable.filter((use) => use.service === key).map(({ target }) => target);
  const node = findDataNode(swarm, service, started);
  const volume = listLocalMounts(started).find(({ Target }) => !targets.includes(Target))?.Source;
  if (!node || !volume || isSchedulable(node)) return;
  const message = `cannot start service ${started.Name}: its volume ${volume} is on Swarm node ${getHostname(node)}, which is down, paused or drained`;
  const option = getDataNodeId(service.Spec) === undefined ? '--force' : `--label-rm ${DATA_NODE_LABEL}`;
  const cure = `make that node available, or run \`docker service update ${option} ${started.Name}\` to start without its data`;
  throw new Fault('VOLUME_AMBIGUOUS', message, { data: { volume, cause: 'no-node', cure } });
}

/**
 * Wraps the Swarm client, so that a service that is restarted or scaled up from 0 starts on the node of its local
 * volumes. If that node is unavailable, Swarm places the service, as it does when the node of a running task fails.
 */
export function returnServicesToNode(deps: Pick<Dependencies, 'swarm' | 'clock'>): Swarm {
  const { swarm } = deps;
  return overrideSwarm(swarm, {
    async updateService(service, wanted, signal) {
      const spec = withDataNode(wanted, undefined);
      const observed = listLocalMounts(spec).length > 0 ? await swarm.observe(signal) : undefined;
      const current = observed?.services.find(({ ID }) => ID === service.ID);
      if (!observed || !current) return swarm.updateService(service, spec, signal);
      if (spec.Mode?.Replicated?.Replicas === 0)
        return swarm.updateService(service, withDataNode(spec, findCurrentNodeId(observed, current)), signal);
      const node = findDataNode(observed, current, spec);
      const port = node && isSchedulable(node) ? keepServicesOnNode(deps, () => node.ID) : swarm;
      return port.updateService(service, spec, signal);
    },
  });
}
