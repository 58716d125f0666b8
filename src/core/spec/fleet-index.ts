// Lookups in a loaded fleet. Each index is built once, so that work on one stack or node does not read the whole fleet.
import { listDeclaredDependencies } from '../plan/dependencies.ts';
import { getNodeName } from '../state/stack-id.ts';
import type { LoadedFleet, LoadedStack } from './loaded.ts';

function createLookup<T>(
  build: (fleet: LoadedFleet) => ReadonlyMap<string, readonly T[]>,
): (fleet: LoadedFleet, key: string) => readonly T[] {
  const indexes = new WeakMap<LoadedFleet, ReadonlyMap<string, readonly T[]>>();
  return (fleet, key) => {
    const index = indexes.get(fleet) ?? build(fleet);
    indexes.set(fleet, index);
    return index.get(key) ?? [];
  };
}

/** Lists the valid stacks of a node. */
export const listStacksOnNode = createLookup<LoadedStack>(({ stacks }) =>
  Map.groupBy(stacks.values(), ({ name }) => getNodeName(name)),
);

/** Lists the IDs of a node's stacks, providers first. */
export const listInDeployOrder = createLookup<string>(({ layers }) => Map.groupBy(layers.flat(), getNodeName));

/** Lists the stacks that name the given stack in `integrate` or `dependsOn`. */
export const listDeclaredDependents = createLookup<string>(({ stacks }) => {
  const dependents = new Map<string, string[]>();
  for (const [name, stack] of stacks)
    for (const provider of listDeclaredDependencies(stack)) {
      const known = dependents.get(provider);
      if (known) known.push(name);
      else dependents.set(provider, [name]);
    }
  return dependents;
});
