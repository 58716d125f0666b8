// Relates a first boot to the stack that is being restored. A first boot is a temporary stack that runs on the restored
// data before that goes live, for example to replay a dump.
import type { Variant } from '../../core/render/variant.ts';
import type { Dependencies } from '../dependencies.ts';

/**
 * Returns the stack whose staged folders and host access `stack` uses. For a first boot, that is the stack being
 * restored. Any other stack uses its own.
 */
export const findBootTarget = (
  { state }: Pick<Dependencies, 'state'>,
  stack: string,
  variant?: Variant | null,
): string => (variant?.isolated && state.stack.secretRedirects.get(stack)) || stack;
