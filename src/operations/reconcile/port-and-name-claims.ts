// The published ports and container names that stacks declare and that containers use.
import type { ObservedIndex } from '../../core/diff/observed-index.ts';
import type { Dependency } from '../../core/plan/dependencies.ts';
import type { Desired, PublishedPort as Port } from '../../core/state/desired.ts';

export interface Claimant {
  readonly name: string;
  readonly resolved: { readonly desired: Desired };
  readonly dependencies?: readonly Dependency[];
}

interface PortClaim {
  readonly hostIp: string;
  readonly holder: string;
  readonly project: string;
}

/** A port without a host address is bound to all IPv4 and IPv6 addresses. */
const coversAddress = (wildcard: string, address: string): boolean =>
  wildcard === '' || (wildcard === '0.0.0.0' && !address.includes(':')) || (wildcard === '::' && address.includes(':'));
export const addressesOverlap = (a: string, b: string): boolean =>
  a === b || coversAddress(a, b) || coversAddress(b, a);
export const formatPort = ({ published, protocol }: Pick<Port, 'published' | 'protocol'>): string =>
  `${published}/${protocol}`;

export function listDeclaredPorts({ services }: Desired): readonly { readonly port: Port; readonly service: string }[] {
  return services
    .filter(({ replicas }) => replicas > 0)
    .flatMap(({ name, ports }) => ports.map((port) => ({ port, service: name })))
    .filter(({ port }) => port.published !== 0);
}

export function indexPortClaims(index: ObservedIndex, describeHolder: (project: string, container: string) => string) {
  const taken = new Map<string, PortClaim[]>();
  for (const { state, ports, project, name } of index.observed.containers) {
    if (state !== 'running' && state !== 'paused') continue;
    for (const port of ports)
      if (port.published !== 0) {
        const key = formatPort(port);
        const claim = { hostIp: port.hostIp, holder: describeHolder(project, name), project };
        (taken.get(key) ?? taken.set(key, []).get(key)!).push(claim);
      }
  }
  return taken;
}

export const listDeclaredNames = ({
  services,
}: Desired): readonly { readonly name: string; readonly service: string }[] =>
  services.flatMap(({ replicas, containerName, name }) =>
    replicas > 0 && containerName !== null ? [{ name: containerName, service: name }] : [],
  );
