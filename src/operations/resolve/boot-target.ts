// Relates the first boot of a restore to the stack that is being restored.
import type { Variant } from '../../core/render/variant.ts';
import type { Dependencies } from '../dependencies.ts';

/** A first boot uses its target's staged folders and its permission to reach the host. Any other stack is its own target. */
export const findBootTarget = (
  { state }: Pick<Dependencies, 'state'>,
  stack: string,
  variant?: Variant | null,
): string => (variant?.isolated && state.stack.secretRedirects.get(stack)) || stack;
