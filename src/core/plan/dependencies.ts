// Deploy order between stacks: declared dependencies, and those that follow from shared networks, volumes and
// containers.
import { getContainerName } from '../diff/containers.ts';
import type { ObservedIndex } from '../diff/observed-index.ts';
import { listJoinedContainers } from '../diff/shared-mounts.ts';
import { hasOptions } from '../render/config-hash.ts';
import type { LoadedStack } from '../spec/loaded.ts';
import type { Desired } from '../state/desired.ts';
import { findCycleThrough, sortIntoLayers } from './layers.ts';

export interface Dependency {
  readonly stack: string;
  /**
   * - `declared`: named in `integrate` or `dependsOn`.
   * - `creator`: it creates a missing network, volume or container that the dependent stack uses.
   * - `co-creator`: both declare the missing resource, or it may replace a resource that the dependent stack uses. They
   *   must not race, but either can do without the other.
   * - `earlier-copy`: the same stack on a node that comes earlier in its `nodes`.
   */
  readonly kind: 'declared' | 'creator' | 'co-creator' | 'earlier-copy';
}

type Declaration = Pick<LoadedStack, 'integrate' | 'dependsOn'>;

export const listDeclaredDependencies = (stack: Declaration): readonly string[] => [
  ...new Set([...Object.values(stack.integrate), ...stack.dependsOn]),
];

/** The stacks without which a deploy cannot succeed. */
export const listRequiredStacks = (dependencies: readonly Dependency[]): readonly string[] =>
  dependencies.filter(({ kind }) => kind !== 'co-creator').map(({ stack }) => stack);

interface ResourceUse {
  readonly stack: string;
  readonly kind: 'network' | 'volume';
  readonly resource: Desired['volumes'][number];
}

/** Compose creates only the networks and volumes that a service uses. */
function listMissingResources(desired: Desired, index: ObservedIndex): readonly ResourceUse[] {
  const { stack, services } = desired;
  const networks = desired.networks.filter(
    ({ name }) =>
      !index.networksByName.has(name) &&
      !index.observed.swarm?.networks.some(({ Name }) => Name === name) &&
      services.some((service) => service.networks.some((use) => use.name === name)),
  );
  // Swarm creates a volume wherever a task needs it, so no other stack has to come first.
  const volumes = (desired.swarm ? [] : desired.volumes).filter(
    ({ name }) => !index.volumes.has(name) && services.some((service) => service.volumes.includes(name)),
  );
  return [
    ...networks.map((resource) => ({ stack, kind: 'network' as const, resource })),
    ...volumes.map((resource) => ({ stack, kind: 'volume' as const, resource })),
  ];
}

/** Lists the existing networks of other projects that the stack uses. */
const listForeignNetworks = ({ project, networks }: Desired, index: ObservedIndex) =>
  networks
    .flatMap(({ name }) => index.networksByName.get(name) ?? [])
    .filter((network) => network.project !== '' && network.project !== project);

/** If this is false, `inferDependencies` finds nothing for the stack. */
export const mayDependOnOthers = (desired: Desired, index: ObservedIndex): boolean =>
  listMissingResources(desired, index).length > 0 ||
  listForeignNetworks(desired, index).length > 0 ||
  desired.services.some((service) => listJoinedContainers(service).length > 0);

interface Candidate {
  readonly stack: string;
  readonly creator: string;
  /** The stack cannot be deployed unless the creator is. */
  readonly external: boolean;
}

/**
 * Lists the stacks that must deploy after another, because the other declares a container whose namespaces or volumes
 * they share, or recreates a network that they use.
 */
function listReplacers(projects: readonly Desired[], index: ObservedIndex): readonly Candidate[] {
  const byProject = new Map(projects.map((desired) => [desired.project, desired]));
  const owners = new Map<string, string>();
  for (const desired of projects)
    for (const service of desired.services)
      for (let number = 1; number <= service.replicas; number++)
        owners.set(getContainerName(desired, service, number), desired.stack);
  const existing = new Set(index.observed.containers.map(({ name }) => name));
  return projects.flatMap((desired) => [
    ...desired.services.flatMap(listJoinedContainers).flatMap((name) => {
      const creator = owners.get(name);
      return creator === undefined ? [] : [{ stack: desired.stack, creator, external: !existing.has(name) }];
    }),
    ...listForeignNetworks(desired, index).flatMap(({ name, project, configHash }) => {
      const owner = byProject.get(project);
      const isChanged = owner?.networks.some((net) => net.name === name && !net.external && net.hash !== configHash);
      return owner && isChanged ? [{ stack: desired.stack, creator: owner.stack, external: false }] : [];
    }),
  ]);
}

/**
 * Returns, by stack, the stacks that must create a network, volume or container first. Among several
 * declarations one with options wins, because the first definition is the one that takes effect. An edge that
 * would close a cycle is dropped, so declared dependencies always win.
 */
export function inferDependencies(
  declarations: ReadonlyMap<string, Declaration>,
  projects: readonly Desired[],
  index: ObservedIndex,
): ReadonlyMap<string, readonly Dependency[]> {
  const inferred = new Map<string, Dependency[]>();
  // The edges are looked up on demand, because the controller calls this for every new stack of a large fleet.
  const listProviders = (name: string): readonly string[] => {
    const declaration = declarations.get(name);
    const added = (inferred.get(name) ?? []).map(({ stack }) => stack);
    return declaration ? [...listDeclaredDependencies(declaration), ...added] : [];
  };
  const sorted = projects.toSorted((a, b) => (a.stack < b.stack ? -1 : 1));
  const uses = sorted.flatMap((desired) => listMissingResources(desired, index));
  const candidates: Candidate[] = [...Map.groupBy(uses, ({ kind, resource }) => `${kind} ${resource.name}`).values()]
    .filter((users) => users.length > 1)
    .flatMap((users) => {
      const creators = users.filter(({ resource }) => !resource.external);
      const creator = (creators.find(({ kind, resource }) => hasOptions(kind, resource)) ?? creators[0])?.stack;
      if (creator === undefined) return [];
      return users.map(({ stack, resource: { external } }) => ({ stack, creator, external }));
    });
  candidates.push(...listReplacers(sorted, index));
  for (const { stack, creator, external } of candidates.sort((a, b) => Number(b.external) - Number(a.external))) {
    if (!declarations.has(stack) || stack === creator) continue;
    const edges = {
      has: (name: string) => declarations.has(name),
      get: (name: string) => (name === stack ? [creator] : []).concat(listProviders(name)),
    };
    const dependency: Dependency = { stack: creator, kind: external ? 'creator' : 'co-creator' };
    if (!findCycleThrough(stack, edges)) inferred.set(stack, [...(inferred.get(stack) ?? []), dependency]);
  }
  return inferred;
}

/** Layers of the whole fleet, with the dependencies of the stacks that are about to be deployed added to the declared ones. */
export function orderStacks(
  declarations: ReadonlyMap<string, Declaration>,
  deploying: readonly { readonly name: string; readonly dependencies: readonly Dependency[] }[],
): readonly (readonly string[])[] {
  const edges = new Map([...declarations].map(([name, stack]) => [name, [...listDeclaredDependencies(stack)]]));
  // A stack can be rolled back while its declaration is invalid.
  for (const { name } of deploying) if (!edges.has(name)) edges.set(name, []);
  for (const { name, dependencies } of deploying)
    for (const { stack, kind } of dependencies) if (kind !== 'declared') edges.get(name)?.push(stack);
  const { layers, cycles } = sortIntoLayers(edges);
  // A rolled-back stack is evaluated at an older commit, whose edges may contradict the current ones.
  return [...layers, ...[...cycles.keys()].map((name) => [name])];
}
