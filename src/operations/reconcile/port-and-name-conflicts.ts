// Detects conflicts over published ports and container names before a deploy changes anything.
// A stack that the same plan prunes frees both its ports and its names. A quiesced stack frees only its ports.

import { getContainerName } from '../../core/diff/containers.ts';
import type { ObservedIndex } from '../../core/diff/observed-index.ts';
import { Fault } from '../../core/fault.ts';
import { listRequiredStacks } from '../../core/plan/dependencies.ts';
import type { Applied } from '../../core/state/applied.ts';
import type { Desired, PublishedPort as Port } from '../../core/state/desired.ts';
import type { ObservedContainer } from '../../core/state/observed.ts';
import { getNodeName } from '../../core/state/stack-id.ts';
import { filterByNode } from '../../state/inventory.ts';
import {
  addressesOverlap,
  type Claimant,
  formatPort,
  indexPortClaims,
  keepsAssignedClaim,
  listDeclaredNames,
  listDeclaredPorts,
} from './port-and-name-claims.ts';

/**
 * The deployed stacks that git no longer declares (`undeclared`), and those of them that this plan removes (`pruned`).
 */
export interface OutgoingStacks {
  readonly pruned: readonly Applied[];
  readonly undeclared: readonly Applied[];
  /** The stacks whose containers exist but are stopped during this deploy. */
  readonly quiesced?: readonly Applied[];
  /** The new stacks that the operator starts without the data that they have on another node. */
  readonly startsEmpty?: readonly string[];
  /** The stacks that the operator takes over although settings of their running containers are lost. */
  readonly acceptsLoss?: readonly string[];
  /** The stacks whose databases the caller upgrades, so that a new major version does not hold them. */
  readonly upgrades?: readonly string[];
}

export const NO_OUTGOING_STACKS: OutgoingStacks = { pruned: [], undeclared: [] };

/** Ports, container names and volumes are unique only per engine, so the stacks of other nodes must not count. */
export const filterOutgoing = (
  { pruned, undeclared, quiesced = [] }: OutgoingStacks,
  node: string,
): OutgoingStacks => ({
  pruned: filterByNode(pruned, node),
  undeclared: filterByNode(undeclared, node),
  quiesced: filterByNode(quiesced, node),
});

/** Finds a conflict within one stack: a fixed port for several replicas, or the same port for two services. */
export function findInternalPortConflict({ name, resolved: { desired } }: Claimant): Fault | null {
  const taken: { readonly key: string; readonly hostIp: string; readonly service: string }[] = [];
  // The replicas of a Swarm service share its ingress ports, and the scheduler keeps host-mode ports apart.
  const publishers = desired.swarm
    ? listDeclaredPorts(desired).map(({ service, port }) => ({ name: service, ports: [port], replicas: 1 }))
    : // A service on the host's or another container's network publishes nothing, and a one-shot frees its port on exit.
      desired.services.filter(({ replicas, networks, oneShot }) => replicas > 0 && networks.length > 0 && !oneShot);
  for (const { name: service, ports, replicas } of publishers) {
    for (const port of ports) {
      if (port.published === 0) continue;
      const { published, protocol } = port;
      const refuse = (detail: string): Fault =>
        new Fault('PORT_TAKEN', `stack ${name} cannot publish port ${formatPort(port)} ${detail}`, {
          data: { stack: name, port: published, protocol, service, holder: `stack ${name}` },
        });
      if (replicas > 1) return refuse(`for each of ${replicas} replicas of ${service}`);
      const key = formatPort(port);
      const other = taken.find(
        (claim) => claim.key === key && claim.service !== service && addressesOverlap(claim.hostIp, port.hostIp),
      );
      if (other) return refuse(`for both ${other.service} and ${service}`);
      taken.push({ key, hostIp: port.hostIp, service });
    }
  }
  return null;
}

/** Lists the names that Compose generates for services without `container_name`. */
const listGeneratedNames = (desired: Desired): readonly string[] =>
  desired.services.flatMap((service) =>
    service.containerName === null && !desired.swarm
      ? Array.from({ length: service.replicas }, (_, index) => getContainerName(desired, service, index + 1))
      : [],
  );

/** Whether the container will still have its current name after the deploy. */
function keepsName(desired: Desired, { name, service, number, project }: ObservedContainer, index: ObservedIndex) {
  if (listDeclaredNames(desired).some((entry) => entry.name === name)) return true;
  const spec = desired.services.find((candidate) => candidate.name === service);
  if (!spec || getContainerName(desired, spec, number) !== name) return false;
  const replicas = (index.containers.get(project) ?? []).filter(
    (container) => container.service === service && !container.oneOff,
  );
  return number <= spec.replicas || replicas.length <= spec.replicas;
}

/** Describes a container or service outside the checked stacks. It may belong to another stack or to an unmanaged project. */
const describeExternalHolder = (holder: string, project: string): string =>
  `${holder}${project === '' ? '' : ` of project ${project}`}`;

/** The current owner of a port or name that another stack needs. */
interface Conflict {
  readonly holder: string;
  readonly project: string;
  /** The owning stack if its new revision no longer uses the port or name, otherwise null. */
  readonly releasedBy: string | null;
}

interface NameConflict extends Conflict {
  readonly name: string;
  readonly service: string;
}

/** Finds each stack's first `container_name` conflict. The current owner of a name keeps it. */
function findNameConflicts(
  stacks: readonly Claimant[],
  index: ObservedIndex,
  outgoing: OutgoingStacks,
): Map<string, NameConflict> {
  if (stacks.every((stack) => listDeclaredNames(stack.resolved.desired).length === 0)) return new Map();
  const byProject = new Map(stacks.map((stack) => [stack.resolved.desired.project, stack]));
  const known = new Set([...outgoing.undeclared, ...(outgoing.quiesced ?? [])].map((applied) => applied.project));
  const released = new Set(outgoing.pruned.map((applied) => applied.project));
  const holders = new Map<string, Conflict>();
  for (const container of index.observed.containers) {
    const { name, project } = container;
    if (released.has(project)) continue;
    const stack = byProject.get(project);
    const isReleased = stack && !keepsName(stack.resolved.desired, container, index);
    const holder =
      stack || known.has(project)
        ? `stack ${stack?.name ?? project}`
        : describeExternalHolder(`container ${name}`, project);
    holders.set(name, { project, holder, releasedBy: isReleased ? stack.name : null });
  }
  for (const stack of stacks)
    for (const name of listGeneratedNames(stack.resolved.desired))
      if (!holders.has(name))
        holders.set(name, {
          project: stack.resolved.desired.project,
          holder: `stack ${stack.name}`,
          releasedBy: null,
        });
  const conflicts = new Map<string, NameConflict>();
  for (const stack of sortByName(stacks)) {
    const { project } = stack.resolved.desired;
    for (const { name, service } of listDeclaredNames(stack.resolved.desired)) {
      const other = holders.get(name);
      if (other === undefined) holders.set(name, { project, holder: `stack ${stack.name}`, releasedBy: null });
      else if (other.project !== project && !conflicts.has(stack.name))
        conflicts.set(stack.name, { name, service, ...other });
    }
  }
  return conflicts;
}

interface PortConflict extends Conflict {
  readonly key: string;
  readonly service: string;
  readonly port: Port;
}

/**
 * Finds each stack's first port conflict. The stack that already publishes the port wins, or else the first by name.
 */
function findPortConflicts(
  stacks: readonly Claimant[],
  index: ObservedIndex,
  outgoing: OutgoingStacks,
): Map<string, PortConflict> {
  const byProject = new Map(stacks.map((stack) => [stack.resolved.desired.project, stack]));
  const known = new Set([...outgoing.undeclared, ...(outgoing.quiesced ?? [])].map((applied) => applied.project));
  const released = new Set([...outgoing.pruned, ...(outgoing.quiesced ?? [])].map((applied) => applied.project));
  const taken = indexPortClaims(index, (project, holder) =>
    byProject.has(project) || known.has(project) ? `stack ${project}` : describeExternalHolder(holder, project),
  );
  const conflicts = new Map<string, PortConflict>();
  for (const stack of sortByName(stacks)) {
    const { desired } = stack.resolved;
    for (const { port, service } of listDeclaredPorts(desired)) {
      const key = formatPort(port);
      const claims = taken.get(key) ?? taken.set(key, []).get(key)!;
      const other = claims.find(
        (claim) =>
          (claim.project !== desired.project || keepsAssignedClaim(desired, claim)) &&
          !released.has(claim.project) &&
          addressesOverlap(claim.hostIp, port.hostIp),
      );
      if (other && !conflicts.has(stack.name)) {
        const { project, assigned } = other;
        const holder = assigned ? `${other.holder}, because Swarm assigned it to ${assigned.service}` : other.holder;
        const owner = byProject.get(project);
        const isReleased =
          owner &&
          !keepsAssignedClaim(owner.resolved.desired, other) &&
          !listDeclaredPorts(owner.resolved.desired).some((entry) => formatPort(entry.port) === key);
        conflicts.set(stack.name, { key, service, port, holder, project, releasedBy: isReleased ? owner.name : null });
      }
      if (!other) claims.push({ hostIp: port.hostIp, holder: `stack ${stack.name}`, project: desired.project });
    }
  }
  return conflicts;
}

const sortByName = (stacks: readonly Claimant[]): readonly Claimant[] =>
  [...stacks].sort((a, b) => (a.name < b.name ? -1 : 1));

/** Whether `from` waits for `to`, directly or through other stacks. */
function waitsFor(from: string, to: string, next: (stack: string) => readonly string[]): boolean {
  const seen = new Set([from]);
  for (const name of seen) for (const other of next(name)) seen.add(other);
  return seen.has(to);
}

/** Returns, for each stack with a conflict, an error that names both parties. */
export function findClaimConflicts(
  stacks: readonly Claimant[],
  index: ObservedIndex,
  outgoing: OutgoingStacks = NO_OUTGOING_STACKS,
): ReadonlyMap<string, Fault> {
  const names = findNameConflicts(stacks, index, outgoing);
  const ports = findPortConflicts(stacks, index, outgoing);
  const undeclared = new Set(outgoing.undeclared.map((applied) => applied.project));
  const quiesced = new Set(outgoing.quiesced?.map((applied) => applied.project));
  const byName = new Map(stacks.map((stack) => [stack.name, stack]));
  const listReleasers = (stack: string): readonly string[] =>
    [names.get(stack)?.releasedBy, ports.get(stack)?.releasedBy].filter((name) => typeof name === 'string');
  const listProviders = (stack: string): readonly string[] =>
    listRequiredStacks(byName.get(stack)?.dependencies ?? []).filter((name) => byName.has(name));
  const isSwap = (owner: string, stack: string): boolean => waitsFor(owner, stack, listReleasers);
  const isDeadlocked = (owner: string, stack: string): boolean =>
    waitsFor(owner, stack, (name) => [...listReleasers(name), ...listProviders(name)]);

  /**
   * Explains when the port or name becomes free: after its owner is deployed, or never if the stacks wait for each
   * other. The deploy must not start earlier, because Compose would remove the old containers before it fails to create
   * the new ones.
   */
  const explainConflict = (stack: string, { releasedBy: owner, project }: Conflict, firstStep: string): string => {
    if (owner === null)
      return undeclared.has(project) ? '; that stack was removed from git but has not been pruned yet' : '';
    if (isSwap(owner, stack))
      return `; ${owner} also needs a port or name that ${stack} uses: make one of them ${firstStep} in a separate commit first, then swap`;
    if (isDeadlocked(owner, stack))
      return `; ${owner} releases it in this commit, but must itself wait for ${stack}: release it from ${owner} in a separate commit first`;
    return `; ${owner} releases it in this commit, so ${stack} can be deployed after ${owner}`;
  };

  const faults = new Map<string, Fault>();
  for (const [stack, conflict] of ports) {
    const { key, service, port, holder } = conflict;
    const message = `stack ${stack} needs port ${key}, which is used by ${holder}${explainConflict(stack, conflict, 'publish a free port')}`;
    const data = { stack, port: port.published, protocol: port.protocol, service, holder };
    faults.set(stack, new Fault('PORT_TAKEN', message, { data }));
  }
  for (const [stack, conflict] of names) {
    if (faults.has(stack)) continue;
    const { name, service, holder, project } = conflict;
    const explanation = quiesced.has(project)
      ? '; a stopped container keeps its name: remove `container_name` from that stack first'
      : explainConflict(stack, conflict, 'use another container name');
    const message = `stack ${stack} needs the container name ${name}, which is used by ${holder}${explanation}`;
    faults.set(stack, new Fault('NAME_TAKEN', message, { data: { name, service, holder } }));
  }
  for (const stack of stacks) {
    const fault = findInternalPortConflict(stack);
    if (fault) faults.set(stack.name, fault);
  }
  return faults;
}

/** A stack that is quiesced for a backup publishes no ports, but needs them again when it restarts. */
export function findQuiescedPortConflict({ name, resolved }: Claimant, quiesced: readonly Claimant[]): Fault | null {
  for (const { port, service } of listDeclaredPorts(resolved.desired))
    for (const { name: holder, resolved: other } of quiesced)
      for (const { port: otherPort } of holder === name || getNodeName(holder) !== getNodeName(name)
        ? []
        : listDeclaredPorts(other.desired))
        if (formatPort(port) === formatPort(otherPort) && addressesOverlap(port.hostIp, otherPort.hostIp)) {
          const { published, protocol } = port;
          const message = `stack ${name} needs port ${formatPort(port)}, which belongs to stack ${holder}; that stack is only stopped for its backup`;
          return new Fault('PORT_TAKEN', message, {
            data: { stack: name, port: published, protocol, service, holder: `stack ${holder}` },
          });
        }
  return null;
}
