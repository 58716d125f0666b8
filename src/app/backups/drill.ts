// Tests that an archive can be restored.
import type { OperationContext } from '../../operations/context.ts';
import { drill } from '../../operations/restore/drill/drill.ts';
import type { LastDrill } from '../../state/records/drill.ts';
import type { Call, StackInput } from '../call.ts';

/** Tests a restore of the newest archive of a stack. With `waits`, it waits for another drill or a rehearsal to end. */
export function drillStack(
  ctx: OperationContext,
  { stack, waits }: StackInput & { readonly waits?: boolean },
  { signal, note, onStep, onTransfer }: Call,
): Promise<LastDrill> {
  return drill(ctx, stack, { signal, note, onStep, onTransfer, ...(waits && { turn: 'wait' }) });
}
