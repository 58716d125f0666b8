// Published ports and container names: two that want the same one, or a container outside the fleet that has it. Found before anything is
// touched.
// What a stack has that leaves the fleet in the same plan is free: it goes right before who takes it over comes. Of one that only rests
// meanwhile the ports are.
import { containerName } from '../core/diff/containers.ts';
import type { ObservedIndex } from '../core/diff/index-observed.ts';
import { Fault } from '../core/fault.ts';
import { type Dependency, requiredStacks } from '../core/plan/dependencies.ts';
import type { Applied } from '../core/state/applied.ts';
import type { Desired, PublishedPort as Port } from '../core/state/desired.ts';
import type { ObservedContainer } from '../core/state/observed.ts';

interface Claimant {
  readonly name: string;
  readonly resolved: { readonly desired: Desired };
  readonly dependencies?: readonly Dependency[];
}

interface Claim {
  readonly hostIp: string;
  readonly holder: string;
  readonly project: string;
}

/** Stacks that are gone from the fleet: those that this plan takes away, and all of which something may still be there. */
export interface Leaving {
  readonly now: readonly Applied[];
  readonly all: readonly Applied[];
  /** Stacks that do not run while this is deployed, and are there all the same. */
  readonly resting?: readonly Applied[];
}

export const NONE_LEAVING: Leaving = { now: [], all: [] };

/** Without an address a port is that of all addresses of both kinds. */
const holds = (all: string, one: string): boolean =>
  all === '' || (all === '0.0.0.0' && !one.includes(':')) || (all === '::' && one.includes(':'));
const overlap = (a: string, b: string): boolean => a === b || holds(a, b) || holds(b, a);
const keyOf = ({ published, protocol }: Pick<Port, 'published' | 'protocol'>): string => `${published}/${protocol}`;

function wantedPorts({ services }: Desired): readonly { readonly port: Port; readonly service: string }[] {
  return services
    .filter(({ replicas }) => replicas > 0)
    .flatMap(({ name, ports }) => ports.map((port) => ({ port, service: name })))
    .filter(({ port }) => port.published !== 0);
}

function claimsOf(index: ObservedIndex, holderOf: (project: string, container: string) => string) {
  const taken = new Map<string, Claim[]>();
  for (const { state, ports, project, name } of index.observed.containers) {
    if (state !== 'running' && state !== 'paused') continue;
    for (const port of ports)
      if (port.published !== 0) {
        const key = keyOf(port);
        const claim = { hostIp: port.hostIp, holder: holderOf(project, name), project };
        (taken.get(key) ?? taken.set(key, []).get(key)!).push(claim);
      }
  }
  return taken;
}

/** What no engine can give: a port for each of several replicas, or for two services at once. */
export function ownClash({ name, resolved: { desired } }: Claimant): Fault | null {
  const taken: { readonly key: string; readonly hostIp: string; readonly service: string }[] = [];
  for (const { name: service, ports, replicas, networks, oneShot } of desired.services) {
    // In the network of the host or of another container nothing is published, and what ends gives its port back.
    if (replicas === 0 || networks.length === 0 || oneShot === true) continue;
    for (const port of ports) {
      if (port.published === 0) continue;
      const { published, protocol } = port;
      const refuse = (why: string): Fault =>
        new Fault('PORT_TAKEN', `stack ${name} wants port ${keyOf(port)} ${why}`, {
          data: { stack: name, port: published, protocol, service, holder: `stack ${name}` },
        });
      if (replicas > 1) return refuse(`for each of ${replicas} replicas of ${service}`);
      const key = keyOf(port);
      const other = taken.find((one) => one.key === key && one.service !== service && overlap(one.hostIp, port.hostIp));
      if (other) return refuse(`for ${other.service} and for ${service}`);
      taken.push({ key, hostIp: port.hostIp, service });
    }
  }
  return null;
}

const wantedNames = ({ services }: Desired): readonly { readonly name: string; readonly service: string }[] =>
  services.flatMap(({ replicas, containerName, name }) =>
    replicas > 0 && containerName !== null ? [{ name: containerName, service: name }] : [],
  );

/** Names that Compose gives containers of the stack by itself. */
const givenNames = (desired: Desired): readonly string[] =>
  desired.services.flatMap((service) =>
    service.containerName === null
      ? Array.from({ length: service.replicas }, (_, at) => containerName(desired, service, at + 1))
      : [],
  );

/** Is it to have on the name that it bears? */
function keepsName(desired: Desired, { name, service, number, project }: ObservedContainer, index: ObservedIndex) {
  if (wantedNames(desired).some((one) => one.name === name)) return true;
  const spec = desired.services.find((one) => one.name === service);
  if (!spec || containerName(desired, spec, number) !== name) return false;
  const all = (index.containers.get(project) ?? []).filter((one) => one.service === service && !one.oneOff);
  return number <= spec.replicas || all.length <= spec.replicas;
}

/** Whose it is where only some stacks are looked at: of another stack, or of a project that is none. */
const strangerOf = (container: string, project: string): string =>
  `container ${container}${project === '' ? '' : ` of project ${project}`}`;

/** Who has what another stack asks for. */
interface Clash {
  readonly holder: string;
  readonly project: string;
  /** The stack that has it now and asks for it no more. */
  readonly givenUpBy: string | null;
}

interface NameClash extends Clash {
  readonly name: string;
  readonly service: string;
}

/** Stack → who else has or wants the `container_name` of a service of it. Whoever has it keeps it. */
function nameClashes(stacks: readonly Claimant[], index: ObservedIndex, leaving: Leaving): Map<string, NameClash> {
  if (stacks.every((stack) => wantedNames(stack.resolved.desired).length === 0)) return new Map();
  const byProject = new Map(stacks.map((stack) => [stack.resolved.desired.project, stack]));
  const known = new Set([...leaving.all, ...(leaving.resting ?? [])].map((one) => one.project));
  const goes = new Set(leaving.now.map((one) => one.project));
  const holders = new Map<string, Clash>();
  for (const container of index.observed.containers) {
    const { name, project } = container;
    if (goes.has(project)) continue;
    const stack = byProject.get(project);
    const isGivenUp = stack && !keepsName(stack.resolved.desired, container, index);
    const holder = stack || known.has(project) ? `stack ${stack?.name ?? project}` : strangerOf(name, project);
    holders.set(name, { project, holder, givenUpBy: isGivenUp ? stack.name : null });
  }
  for (const stack of stacks)
    for (const name of givenNames(stack.resolved.desired))
      if (!holders.has(name))
        holders.set(name, {
          project: stack.resolved.desired.project,
          holder: `stack ${stack.name}`,
          givenUpBy: null,
        });
  const clashes = new Map<string, NameClash>();
  for (const stack of inOrder(stacks)) {
    const { project } = stack.resolved.desired;
    for (const { name, service } of wantedNames(stack.resolved.desired)) {
      const other = holders.get(name);
      if (other === undefined) holders.set(name, { project, holder: `stack ${stack.name}`, givenUpBy: null });
      else if (other.project !== project && !clashes.has(stack.name))
        clashes.set(stack.name, { name, service, ...other });
    }
  }
  return clashes;
}

interface PortClash extends Clash {
  readonly key: string;
  readonly service: string;
  readonly port: Port;
}

/** Stack → who else has or wants a port of it. The stack that already runs with it keeps it; else the first by name. */
function portClashes(stacks: readonly Claimant[], index: ObservedIndex, leaving: Leaving): Map<string, PortClash> {
  const byProject = new Map(stacks.map((stack) => [stack.resolved.desired.project, stack]));
  const known = new Set([...leaving.all, ...(leaving.resting ?? [])].map((one) => one.project));
  const goes = new Set([...leaving.now, ...(leaving.resting ?? [])].map((one) => one.project));
  const taken = claimsOf(index, (project, container) =>
    byProject.has(project) || known.has(project) ? `stack ${project}` : strangerOf(container, project),
  );
  const clashes = new Map<string, PortClash>();
  for (const stack of inOrder(stacks)) {
    const { desired } = stack.resolved;
    for (const { port, service } of wantedPorts(desired)) {
      const key = keyOf(port);
      const claims = taken.get(key) ?? taken.set(key, []).get(key)!;
      const other = claims.find(
        (claim) => claim.project !== desired.project && !goes.has(claim.project) && overlap(claim.hostIp, port.hostIp),
      );
      if (other && !clashes.has(stack.name)) {
        const { holder, project } = other;
        const giver = byProject.get(project);
        const isGivenUp = giver && !wantedPorts(giver.resolved.desired).some((one) => keyOf(one.port) === key);
        clashes.set(stack.name, { key, service, port, holder, project, givenUpBy: isGivenUp ? giver.name : null });
      }
      if (!other) claims.push({ hostIp: port.hostIp, holder: `stack ${stack.name}`, project: desired.project });
    }
  }
  return clashes;
}

const inOrder = (stacks: readonly Claimant[]): readonly Claimant[] =>
  [...stacks].sort((a, b) => (a.name < b.name ? -1 : 1));

/** Whether `from` is reached from `to` by going from each stack to those that it waits for. */
function waitsFor(from: string, to: string, next: (stack: string) => readonly string[]): boolean {
  const seen = new Set([from]);
  for (const one of seen) for (const other of next(one)) seen.add(other);
  return seen.has(to);
}

/** Stack → the fault that names both sides. */
export function clashesOf(
  stacks: readonly Claimant[],
  index: ObservedIndex,
  leaving: Leaving = NONE_LEAVING,
): ReadonlyMap<string, Fault> {
  const names = nameClashes(stacks, index, leaving);
  const ports = portClashes(stacks, index, leaving);
  const left = new Set(leaving.all.map((one) => one.project));
  const resting = new Set(leaving.resting?.map((one) => one.project));
  const byName = new Map(stacks.map((stack) => [stack.name, stack]));
  const givers = (stack: string): readonly string[] =>
    [names.get(stack)?.givenUpBy, ports.get(stack)?.givenUpBy].filter((one) => typeof one === 'string');
  const providers = (stack: string): readonly string[] =>
    requiredStacks(byName.get(stack)?.dependencies ?? []).filter((one) => byName.has(one));
  const isCircle = (giver: string, stack: string): boolean => waitsFor(giver, stack, givers);
  const isCaught = (giver: string, stack: string): boolean =>
    waitsFor(giver, stack, (one) => [...givers(one), ...providers(one)]);

  /** When the stack can have what another one has: after that was deployed, or never while each waits for the next, and the last for the first.
   * Who has it now keeps it until then: Compose would take the containers of the stack away before it finds that it cannot make the new ones. */
  const why = (stack: string, { givenUpBy: giver, project }: Clash, firstStep: string): string => {
    if (giver === null) return left.has(project) ? '; that stack left the fleet and is not taken away yet' : '';
    if (isCircle(giver, stack))
      return `; ${giver} waits in its turn for what ${stack} has: let one of them ${firstStep} in a commit of its own first, then swap`;
    if (isCaught(giver, stack))
      return `; ${giver} gives it up in this commit, but waits in its turn for ${stack}: let ${giver} give it up in a commit of its own first`;
    return `; ${giver} gives it up in this commit: ${stack} can be deployed after it`;
  };

  const faults = new Map<string, Fault>();
  for (const [stack, clash] of ports) {
    const { key, service, port, holder } = clash;
    const message = `stack ${stack} wants port ${key}, which ${holder} has${why(stack, clash, 'publish a free port')}`;
    const data = { stack, port: port.published, protocol: port.protocol, service, holder };
    faults.set(stack, new Fault('PORT_TAKEN', message, { data }));
  }
  for (const [stack, clash] of names) {
    if (faults.has(stack)) continue;
    const { name, service, holder, project } = clash;
    const until = resting.has(project)
      ? '; a container keeps its name while it only rests: take that `container_name` out of it first'
      : why(stack, clash, 'take another container name');
    const message = `stack ${stack} wants the container name ${name}, which ${holder} has${until}`;
    faults.set(stack, new Fault('NAME_TAKEN', message, { data: { name, service, holder } }));
  }
  for (const stack of stacks) {
    const fault = ownClash(stack);
    if (fault) faults.set(stack.name, fault);
  }
  return faults;
}

/** Whoever rests while it is archived publishes nothing, and is to find its ports when it wakes. */
export function restingClash({ name, resolved }: Claimant, resting: readonly Claimant[]): Fault | null {
  for (const { port, service } of wantedPorts(resolved.desired))
    for (const { name: holder, resolved: its } of resting)
      for (const { port: theirs } of holder === name ? [] : wantedPorts(its.desired))
        if (keyOf(port) === keyOf(theirs) && overlap(port.hostIp, theirs.hostIp)) {
          const { published, protocol } = port;
          const message = `stack ${name} wants port ${keyOf(port)}, which stack ${holder} has, that rests for its backup`;
          return new Fault('PORT_TAKEN', message, {
            data: { stack: name, port: published, protocol, service, holder: `stack ${holder}` },
          });
        }
  return null;
}

export interface Succession {
  /** Who leaves. */
  readonly leaver: Applied;
  /** What `by` takes over of it: `port 8080/tcp`, `container name proxy`. */
  readonly what: string;
  readonly by: string;
}

/** Which of those that leave have ports or container names of which these stacks: they go right before those come, and stay when those cannot. */
export function successionsOf(
  stacks: readonly Claimant[],
  index: ObservedIndex,
  leaving: readonly Applied[],
): readonly Succession[] {
  if (leaving.length === 0) return [];
  const taken = claimsOf(index, (project) => project);
  return leaving.flatMap((leaver) => {
    const names = new Set((index.containers.get(leaver.project) ?? []).map((one) => one.name));
    for (const { name, resolved } of stacks) {
      for (const { port } of wantedPorts(resolved.desired)) {
        const claims = taken.get(keyOf(port)) ?? [];
        if (claims.some((claim) => claim.project === leaver.project && overlap(claim.hostIp, port.hostIp)))
          return [{ leaver, what: `port ${keyOf(port)}`, by: name }];
      }
      const wanted = wantedNames(resolved.desired).find((one) => names.has(one.name));
      if (wanted) return [{ leaver, what: `container name ${wanted.name}`, by: name }];
    }
    return [];
  });
}
