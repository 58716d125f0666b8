// Makes a stack's cached result look like one that an earlier release has stored.
import type { Dependencies } from '../../../src/operations/dependencies.ts';

export function forgetResultVersion({ state }: Pick<Dependencies, 'state'>, stack: string): void {
  const { resultVersion: _, ...metadata } = state.stack.resolveMetadata.get(stack)!;
  state.stack.resolveMetadata.put(stack, metadata);
}
