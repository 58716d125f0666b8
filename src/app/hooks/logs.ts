// Reads the stored output of a hook phase.
import type { HookPhase } from '../../core/hook/phase.ts';
import type { OperationContext } from '../../operations/context.ts';
import { readHookLogs } from '../../operations/hooks/run-history.ts';
import type { StoredActionLog } from '../../ports/hooks.ts';

/** Returns the output of each action in the phase's last run. */
export function getHookLogs(ctx: OperationContext, stack: string, phase: HookPhase): readonly StoredActionLog[] {
  return readHookLogs(ctx, stack, phase);
}
