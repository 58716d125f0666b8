// Cancels the backup, drill, rehearsal and jobs that run on a stack, in whichever process.
import type { Activity } from '../../core/status/activity.ts';
import type { OperationContext } from '../../operations/context.ts';
import { cancelRunningWork } from '../../operations/jobs/running-work.ts';
import type { Call, StackInput } from '../call.ts';
import { requireStack } from './lookup.ts';

export interface CancelResult extends StackInput {
  /** The work that has ended. Empty if none was running. */
  readonly cancelled: readonly Activity[];
}

export async function cancelStackWork(
  ctx: OperationContext,
  { stack }: StackInput,
  { stop, note, trigger, user }: Call,
): Promise<CancelResult> {
  await requireStack(ctx, stack);
  return { stack, cancelled: await cancelRunningWork(ctx, stack, user ?? trigger, { signal: stop, note }) };
}
