// Swarm ignores the host address of a port. A new port with an address is refused, and one that is open already causes an
// alert, because a refusal would not close it and would hold back the stack's fixes.

import type { Diagnostic } from '../../core/spec/diagnostic.ts';
import type { LoadedStack } from '../../core/spec/loaded.ts';
import type { Desired } from '../../core/state/desired.ts';
import type { Observed } from '../../core/state/observed.ts';
import { formatAddressedPort, formatPortKey } from '../../core/swarm/addressed-ports.ts';
import type { AddressedPort } from '../../core/swarm/desired.ts';
import { listStackServices } from '../../core/swarm/stack-objects.ts';
import { publishEvent } from '../../state/event-bus.ts';
import type { Dependencies } from '../dependencies.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';

export function listNewAddressedPorts(
  deps: Dependencies,
  desired: Desired,
  { swarm }: Observed,
): readonly AddressedPort[] {
  const wanted = desired.swarm?.addressedPorts ?? [];
  if (wanted.length === 0) return [];
  const applied = deps.store.applied(desired.stack)?.desired;
  const known = [...(deps.state.stack.addressedPorts.get(desired.stack) ?? [])];
  if (applied?.swarm?.addressedPorts) known.push(...applied.swarm.addressedPorts.map(({ port }) => port));
  else {
    // Neither an older record nor a stack that is being taken over says which of its ports had an address.
    for (const { published, target, protocol } of applied?.swarm ? applied.services.flatMap(({ ports }) => ports) : [])
      known.push(formatPortKey(published, target, protocol));
    for (const { Spec } of swarm ? listStackServices(swarm, desired.project) : [])
      for (const { PublishedPort, TargetPort, Protocol } of Spec.EndpointSpec?.Ports ?? [])
        known.push(formatPortKey(PublishedPort, TargetPort, Protocol));
  }
  return wanted.filter(({ port }) => !known.includes(port));
}

/** A restored version is exempt, because no commit can change it. The restore planner checks the ports of its request. */
export function refuseAddressedPorts(
  deps: Dependencies,
  { name, place }: LoadedStack,
  desired: Desired,
  observed: Observed,
): readonly Diagnostic[] {
  if (!desired.swarm || deps.source.variant(desired.revision)) return [];
  return listNewAddressedPorts(deps, desired, observed).map((port) => ({
    severity: 'error',
    code: 'SWARM_KEY_UNSUPPORTED',
    summary: `Swarm would publish ${formatAddressedPort(port)}`,
    help: 'remove the address to publish the port on all of them, or remove the port and reach the service through a network',
    stack: name,
    place,
  }));
}

/** Publishes one event when a deployed stack is first seen with such a port. */
export function trackAddressedPorts(deps: Dependencies, { name: stack, resolved: { desired } }: EvaluatedStack): void {
  const records = deps.state.stack.addressedPorts;
  const deployed = deps.store.applied(stack)?.desired;
  if (!deployed?.swarm || deps.isCopy) return;
  const open = deployed.swarm.addressedPorts ?? (deployed.digest === desired.digest && desired.swarm?.addressedPorts);
  if (!open) return;
  const known = records.get(stack) ?? [];
  const added = open.filter(({ port }) => !known.includes(port));
  // After a restore of a version without such a port, the stack may still return to the version in git.
  const kept = deps.source.variant(deployed.revision) ? known : [];
  const ports = [...new Set([...kept, ...open.map(({ port }) => port)])];
  if (ports.join() !== known.join()) records.put(stack, ports);
  if (added.length === 0) return;
  const message = `Swarm publishes ${added.slice(0, 10).map(formatAddressedPort).join('; ')}; remove the port, or restrict it with a firewall`;
  publishEvent(deps, { stack, level: 'warning', reason: 'PortExposed', message, revision: desired.revision });
}
