// Deploy order between stacks: declared dependencies, and those that follow from shared networks and volumes.
import type { ObservedIndex } from '../diff/observed-index.ts';
import { hashProject } from '../render/config-hash.ts';
import type { LoadedStack } from '../spec/loaded.ts';
import type { Desired } from '../state/desired.ts';
import { findCycleThrough, sortIntoLayers } from './layers.ts';

export interface Dependency {
  readonly stack: string;
  /**
   * - `declared`: named in `integrate` or `dependsOn`.
   * - `creator`: it creates a missing network or volume that the dependent stack uses as external.
   * - `co-creator`: both declare the missing resource. They must not race, but either can do without the other.
   */
  readonly kind: 'declared' | 'creator' | 'co-creator';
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
      !index.networksByName.has(name) && services.some((service) => service.networks.some((use) => use.name === name)),
  );
  const volumes = desired.volumes.filter(
    ({ name }) => !index.volumes.has(name) && services.some((service) => service.volumes.includes(name)),
  );
  return [
    ...networks.map((resource) => ({ stack, kind: 'network' as const, resource })),
    ...volumes.map((resource) => ({ stack, kind: 'volume' as const, resource })),
  ];
}

export const hasMissingResources = (desired: Desired, index: ObservedIndex): boolean =>
  listMissingResources(desired, index).length > 0;

/** Whether the definition has more than a name, such as a subnet or driver options. */
function hasOptions({ kind, resource: { name, hash } }: ResourceUse): boolean {
  const bare = hashProject(JSON.stringify({ networks: { bare: { name, ipam: {} } }, volumes: { bare: { name } } }));
  return hash !== bare[`${kind}s`].get('bare');
}

/**
 * Returns, by stack, the stacks that must create a network or volume first. Resources that exist impose no order. Among
 * several declarations one with options wins, because the first definition is the one that takes effect. An edge that
 * would close a cycle is dropped, so declared dependencies always win.
 */
export function inferDependencies(
  declarations: ReadonlyMap<string, Declaration>,
  projects: readonly Desired[],
  index: ObservedIndex,
): ReadonlyMap<string, readonly Dependency[]> {
  const inferred = new Map<string, Dependency[]>();
  const edges = new Map([...declarations].map(([name, stack]) => [name, [...listDeclaredDependencies(stack)]]));
  const uses = projects
    .toSorted((a, b) => (a.stack < b.stack ? -1 : 1))
    .flatMap((desired) => listMissingResources(desired, index));
  const candidates = [...Map.groupBy(uses, ({ kind, resource }) => `${kind} ${resource.name}`).values()]
    .filter((users) => users.length > 1)
    .flatMap((users) => {
      const creators = users.filter(({ resource }) => !resource.external);
      const creator = (creators.find(hasOptions) ?? creators[0])?.stack;
      if (creator === undefined) return [];
      return users.map(({ stack, resource: { external } }) => ({ stack, creator, external }));
    });
  for (const { stack, creator, external } of candidates.sort((a, b) => Number(b.external) - Number(a.external))) {
    const providers = edges.get(stack);
    if (!providers || stack === creator) continue;
    providers.push(creator);
    const dependency: Dependency = { stack: creator, kind: external ? 'creator' : 'co-creator' };
    if (findCycleThrough(stack, edges)) providers.pop();
    else inferred.set(stack, [...(inferred.get(stack) ?? []), dependency]);
  }
  return inferred;
}

/** Layers of the whole fleet, with the dependencies of the stacks that are about to be deployed added to the declared ones. */
export function orderStacks(
  declarations: ReadonlyMap<string, Declaration>,
  deploying: readonly { readonly name: string; readonly dependencies: readonly Dependency[] }[],
): readonly (readonly string[])[] {
  const edges = new Map([...declarations].map(([name, stack]) => [name, [...listDeclaredDependencies(stack)]]));
  for (const { name, dependencies } of deploying)
    for (const { stack, kind } of dependencies) if (kind !== 'declared') edges.get(name)?.push(stack);
  const { layers, cycles } = sortIntoLayers(edges);
  // A rolled-back stack is evaluated at an older commit, whose edges may contradict the current ones.
  return [...layers, ...[...cycles.keys()].map((name) => [name])];
}
