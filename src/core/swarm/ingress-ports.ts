// The ports that a service publishes through the ingress mesh, and the changes of them that the mesh cannot follow.
import type { ServiceSpec, SwarmPort, SwarmService } from './objects.ts';
import { getMode, getReplicas } from './spec-fields.ts';

const isInMesh = ({ PublishMode }: SwarmPort): boolean => PublishMode !== 'host';

export const listIngressPorts = (spec: ServiceSpec): readonly SwarmPort[] =>
  (spec.EndpointSpec?.Ports ?? []).filter(isInMesh);

/** Lists the ports that Swarm chose for the service, because its spec names only their targets. */
export const listAssignedPorts = ({ Spec, Endpoint }: SwarmService): readonly SwarmPort[] =>
  (Endpoint?.Ports ?? []).filter(
    (port) => isInMesh(port) && !listIngressPorts(Spec).some((named) => describePort(named) === describePort(port)),
  );

/** Whether a spec leaves the choice of this port to Swarm, which then keeps the port that it has assigned. */
export const keepsAssignedPort = (spec: ServiceSpec, assigned: SwarmPort): boolean =>
  listIngressPorts(spec).some((port) => describePort(port) === describePort({ ...assigned, PublishedPort: 0 }));

const describePort = ({ PublishedPort, TargetPort, Protocol }: SwarmPort): string =>
  `${PublishedPort || 0}:${TargetPort}/${Protocol || 'tcp'}`;

const describePorts = (ports: readonly SwarmPort[] = []): string =>
  ports
    .map((port) => `${describePort(port)} ${isInMesh(port)}`)
    .sort()
    .join();

/**
 * Keeps the live order if the ports are the same. The mesh would treat a new order as a change, which the plan does not
 * show.
 */
export function keepPortOrder(spec: ServiceSpec, live: ServiceSpec): ServiceSpec {
  const Ports = live.EndpointSpec?.Ports;
  const isSame = Ports && describePorts(Ports) === describePorts(spec.EndpointSpec?.Ports);
  return isSame ? { ...spec, EndpointSpec: { ...spec.EndpointSpec, Ports } } : spec;
}

/** Whether an update, or Swarm's rollback of it, can start a task while one with the earlier spec still runs. */
function mayOverlap(spec: ServiceSpec): boolean {
  const orders = ['UpdateConfig', 'RollbackConfig'].map((name) => (spec[name] as { Order?: string })?.Order);
  return orders.includes('start-first') || (getReplicas(spec) ?? 2) > 1;
}

/**
 * Whether the old tasks must stop before the service's ingress ports change. Each engine keeps one load balancer for
 * each list of ingress ports of a service, and all of them claim the service's virtual IP. While old and new tasks
 * overlap, the second is never set up, and the removal of either closes the ports of both.
 */
export function mustStopForPorts(spec: ServiceSpec, live: ServiceSpec): boolean {
  const [wanted, published] = [listIngressPorts(spec), listIngressPorts(live)];
  const isChanged = wanted.length > 0 && published.length > 0 && describePorts(wanted) !== describePorts(published);
  return isChanged && !getMode(live).endsWith('-job') && (mayOverlap(spec) || mayOverlap(live));
}
