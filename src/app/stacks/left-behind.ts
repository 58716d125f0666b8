// Acknowledges the data that a stack has left behind.
import type { LeftBehind } from '../../core/storage/record.ts';
import type { OperationContext } from '../../operations/context.ts';
import { acknowledgeLeftBehind } from '../../operations/storage/track-storage.ts';
import { listDataNotices } from '../../operations/storage/vanished-data.ts';
import { publishEvent } from '../../state/event-bus.ts';
import type { StackInput } from '../call.ts';
import { notifyController } from '../system/controller-link.ts';
import { requireStackOrData } from './lookup.ts';

export interface AcknowledgeResult extends StackInput {
  readonly acknowledged: readonly LeftBehind[];
  /** What the stack wrote during a failed restore, if that still needs an acknowledgement of its own. */
  readonly remaining?: readonly LeftBehind[];
}

export interface AcknowledgeInput extends StackInput {
  /**
   * The messages about left-behind data that the operator has seen. Only those are acknowledged, so that data left
   * behind since then stays visible. By default, all are acknowledged, but the writes of a failed restore only if
   * there is nothing else.
   */
  readonly shown?: readonly string[];
}

export async function acknowledgeData(
  ctx: OperationContext,
  { stack, shown = [] }: AcknowledgeInput,
): Promise<AcknowledgeResult> {
  await requireStackOrData(ctx, stack);
  // Acknowledged writes of a failed restore are deleted. Whoever follows the advice about other data has not seen them.
  const hasOtherData = !listDataNotices(ctx.deps, stack).every(isUndone);
  const isSelected = (data: LeftBehind): boolean =>
    shown.length > 0 ? shown.includes(ctx.deps.redact(data.message)) : !(hasOtherData && isUndone(data));
  const acknowledged = acknowledgeLeftBehind(ctx.deps, stack, isSelected);
  for (const { message, revision } of acknowledged)
    publishEvent(ctx.deps, { stack, level: 'info', reason: 'DataAcknowledged', message, revision });
  await notifyController(ctx, stack);
  const remaining = listDataNotices(ctx.deps, stack).filter(isUndone);
  return { stack, acknowledged, ...(remaining.length > 0 && { remaining }) };
}

const isUndone = ({ kind }: LeftBehind): boolean => kind === 'undone';
