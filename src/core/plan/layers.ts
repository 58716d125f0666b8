// Sorts stacks into layers by their dependencies, and finds dependency cycles.

/** Maps each stack to the stacks that it depends on. Dependencies that are not keys of the map are ignored. */
export type Edges = ReadonlyMap<string, readonly string[]>;

/** Returns the shortest cycle that starts at `name`, or null if there is none. */
export function findCycleThrough(name: string, edges: Pick<Edges, 'get' | 'has'>): readonly string[] | null {
  // The search is breadth first, because the loop also visits the keys that it adds to the map.
  const cameFrom = new Map([[name, name]]);
  for (const from of cameFrom.keys())
    for (const to of [...(edges.get(from) ?? [])].sort()) {
      if (to === name) {
        const cycle = [from];
        while (cycle[0] !== name) cycle.unshift(cameFrom.get(cycle[0]!)!);
        return cycle;
      }
      if (!cameFrom.has(to) && edges.has(to)) cameFrom.set(to, from);
    }
  return null;
}

export interface Layering {
  /** Providers come before their consumers. The stacks of one layer do not depend on each other. */
  readonly layers: readonly (readonly string[])[];
  /** Maps each stack in a cycle to that cycle, starting with the stack. These stacks are not in any layer. */
  readonly cycles: ReadonlyMap<string, readonly string[]>;
}

export function sortIntoLayers(edges: Edges): Layering {
  const first = sortTopologically(edges);
  if (first.unsorted.length === 0) return { layers: first.layers, cycles: new Map() };
  // The unsorted stacks are the members of cycles and their dependents.
  const cycles = new Map<string, readonly string[]>();
  for (const name of first.unsorted) {
    const cycle = findCycleThrough(name, edges);
    if (cycle) cycles.set(name, cycle);
  }
  const acyclic = new Map([...edges].filter(([name]) => !cycles.has(name)));
  return { layers: sortTopologically(acyclic).layers, cycles };
}

function sortTopologically(edges: Edges): { readonly layers: string[][]; readonly unsorted: readonly string[] } {
  const waiting = new Map<string, number>();
  const consumers = new Map<string, string[]>();
  for (const [name, providers] of edges) {
    const known = [...new Set(providers)].filter((provider) => edges.has(provider));
    waiting.set(name, known.length);
    for (const provider of known) {
      const list = consumers.get(provider);
      if (list) list.push(name);
      else consumers.set(provider, [name]);
    }
  }
  const layers: string[][] = [];
  let layer = [...waiting].filter(([, count]) => count === 0).map(([name]) => name);
  while (layer.length > 0) {
    layers.push(layer.sort());
    const next: string[] = [];
    for (const name of layer) {
      waiting.delete(name);
      for (const consumer of consumers.get(name) ?? []) {
        const count = (waiting.get(consumer) ?? 0) - 1;
        waiting.set(consumer, count);
        if (count === 0) next.push(consumer);
      }
    }
    layer = next;
  }
  return { layers, unsorted: [...waiting.keys()].sort() };
}

/** Formats a cycle as `a → b → a`. */
export const formatCycle = (cycle: readonly string[]): string => [...cycle, cycle[0] ?? ''].join(' → ');
