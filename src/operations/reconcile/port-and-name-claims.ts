// The published ports and container names that stacks declare and that containers use.
import type { ObservedIndex } from '../../core/diff/observed-index.ts';
import type { Dependency } from '../../core/plan/dependencies.ts';
import type { Desired, PublishedPort as Port } from '../../core/state/desired.ts';
import { keepsAssignedPort, listAssignedPorts, listIngressPorts } from '../../core/swarm/ingress-ports.ts';
import { NAMESPACE_LABEL, type ServiceSpec, type SwarmPort } from '../../core/swarm/objects.ts';
import { getNamespace } from '../../core/swarm/service-report.ts';

export interface Claimant {
  readonly name: string;
  readonly resolved: { readonly desired: Desired };
  readonly dependencies?: readonly Dependency[];
}

interface PortClaim {
  readonly hostIp: string;
  readonly holder: string;
  readonly project: string;
  /** Set if Swarm chose the port, with the full name of its service. */
  readonly assigned?: { readonly service: string; readonly port: SwarmPort };
}

/** A port without a host address is bound to all IPv4 and IPv6 addresses. */
const coversAddress = (wildcard: string, address: string): boolean =>
  wildcard === '' || (wildcard === '0.0.0.0' && !address.includes(':')) || (wildcard === '::' && address.includes(':'));
export const addressesOverlap = (a: string, b: string): boolean =>
  a === b || coversAddress(a, b) || coversAddress(b, a);
export const formatPort = ({ published, protocol }: Pick<Port, 'published' | 'protocol'>): string =>
  `${published}/${protocol}`;

const toPorts = (ports: readonly SwarmPort[]): readonly Port[] =>
  ports.flatMap(({ PublishedPort, TargetPort, Protocol }) =>
    PublishedPort ? { hostIp: '', published: PublishedPort, target: TargetPort, protocol: Protocol || 'tcp' } : [],
  );

/** Swarm binds an ingress port on every node, even without replicas. A host-mode port only limits where tasks run. */
const listNamedPorts = (spec: ServiceSpec): readonly Port[] => toPorts(listIngressPorts(spec));

/** Whether a stack's new revision goes on using a port that Swarm has assigned to one of its services. */
export const keepsAssignedClaim = ({ swarm }: Desired, { assigned }: PortClaim): boolean =>
  assigned !== undefined &&
  (swarm?.services ?? []).some(({ spec }) => spec.Name === assigned.service && keepsAssignedPort(spec, assigned.port));

export function listDeclaredPorts({
  services,
  swarm,
}: Desired): readonly { readonly port: Port; readonly service: string }[] {
  if (swarm)
    return swarm.services.flatMap(({ key, spec }) => listNamedPorts(spec).map((port) => ({ port, service: key })));
  return services
    .filter(({ replicas }) => replicas > 0)
    .flatMap(({ name, ports }) => ports.map((port) => ({ port, service: name })))
    .filter(({ port }) => port.published !== 0);
}

export function indexPortClaims(index: ObservedIndex, describeHolder: (project: string, holder: string) => string) {
  const taken = new Map<string, PortClaim[]>();
  function addClaims(ports: readonly Port[], project: string, holder: string, assigned?: PortClaim['assigned']): void {
    for (const port of ports)
      if (port.published !== 0) {
        const key = formatPort(port);
        const claim = {
          hostIp: port.hostIp,
          holder: describeHolder(project, holder),
          project,
          ...(assigned && { assigned }),
        };
        (taken.get(key) ?? taken.set(key, []).get(key)!).push(claim);
      }
  }
  for (const { state, ports, project, name, labels } of index.observed.containers)
    if (state === 'running' || state === 'paused')
      addClaims(ports, project || (labels[NAMESPACE_LABEL] ?? ''), `container ${name}`);
  for (const service of index.observed.swarm?.services ?? []) {
    const [project, { Name }] = [getNamespace(service), service.Spec];
    addClaims(listNamedPorts(service.Spec), project, `service ${Name}`);
    for (const port of listAssignedPorts(service))
      addClaims(toPorts([port]), project, `service ${Name}`, { service: Name, port });
  }
  return taken;
}

export const listDeclaredNames = ({
  services,
}: Desired): readonly { readonly name: string; readonly service: string }[] =>
  services.flatMap(({ replicas, containerName, name }) =>
    replicas > 0 && containerName !== null ? [{ name: containerName, service: name }] : [],
  );

/** Whether the stack's own containers have every port and name that it declares, so that no other container can. */
export function holdsAllClaims(desired: Desired, index: ObservedIndex): boolean {
  const own = index.containers.get(desired.project) ?? [];
  const bound = own.flatMap(({ state, ports }) => (state === 'running' ? ports : []));
  const isBound = (port: Port, address: string): boolean =>
    bound
      .filter((other) => formatPort(other) === formatPort(port))
      .some(({ hostIp }) => hostIp === address || coversAddress(hostIp, address));
  return (
    listDeclaredNames(desired).every(({ name }) => own.some((container) => container.name === name)) &&
    listDeclaredPorts(desired).every(({ port }) =>
      (port.hostIp === '' ? ['0.0.0.0', '::'] : [port.hostIp]).every((address) => isBound(port, address)),
    )
  );
}
