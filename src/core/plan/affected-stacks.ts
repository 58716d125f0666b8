// Finds the stacks that a commit changes, and those that must be evaluated with them.
import type { LoadedFleet } from '../spec/loaded.ts';
import { getNodeName } from '../state/stack-id.ts';
import { listDeclaredDependencies } from './dependencies.ts';

type Fleet = Pick<LoadedFleet, 'stacks'>;

/** Caches the affected stacks for a pair of fleets, because every node asks for the same comparison. */
const comparisons = new WeakMap<Fleet, WeakMap<Fleet, ReadonlyMap<string, readonly string[]>>>();

/**
 * Lists the node's share of the stacks whose declaration changed, the stacks that integrate those, and every stack
 * that any of them waits for. It compares by identity, because the loader keeps the object of an unchanged stack.
 */
export function listAffectedStacks(before: Fleet, after: Fleet, node: string): readonly string[] {
  const byNode = comparisons.get(after)?.get(before) ?? Map.groupBy(compareFleets(before, after), getNodeName);
  comparisons.set(after, new WeakMap([[before, byNode]]));
  return byNode.get(node) ?? [];
}

function compareFleets(before: Fleet, after: Fleet): readonly string[] {
  const affected = new Set<string>();
  const consumers = new Map<string, string[]>();
  for (const [name, stack] of after.stacks) {
    if (before.stacks.get(name) !== stack) affected.add(name);
    for (const provider of Object.values(stack.integrate))
      (consumers.get(provider) ?? consumers.set(provider, []).get(provider)!).push(name);
  }
  for (const name of affected) for (const consumer of consumers.get(name) ?? []) affected.add(consumer);
  for (const name of affected) {
    const stack = after.stacks.get(name);
    for (const provider of stack ? listDeclaredDependencies(stack) : []) affected.add(provider);
    if (stack?.previousCopy) affected.add(stack.previousCopy);
  }
  return [...affected].sort();
}
