// Finds the stacks that a commit changes, and those that must be evaluated with them.
import type { LoadedFleet } from '../spec/loaded.ts';
import { listDeclaredDependencies } from './dependencies.ts';

type Fleet = Pick<LoadedFleet, 'stacks'>;

/**
 * Lists the stacks whose declaration changed, the stacks that integrate those, and every stack that any of them waits
 * for. It compares by identity, because the loader returns the same object for an unchanged stack.
 */
export function listAffectedStacks(before: Fleet, after: Fleet): readonly string[] {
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
