// Tests that an archive can be restored.
import type { OperationContext } from '../../operations/context.ts';
import { drill } from '../../operations/restore/drill/drill.ts';
import type { LastDrill } from '../../state/records/drill.ts';

/** Rehearses a restore of the newest archive of a stack. */
export function drillStack(
  ctx: OperationContext,
  stack: string,
  signal: AbortSignal,
  note: (line: string) => void,
): Promise<LastDrill> {
  return drill(ctx, stack, { signal, note });
}
