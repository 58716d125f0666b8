// Lists and follows stack events.
import type { StackEvent } from '../../core/status/event.ts';
import type { OperationContext } from '../../operations/context.ts';

export function listEvents(
  ctx: OperationContext,
  filter: {
    readonly stack?: string;
    readonly afterSeq?: number;
    readonly limit?: number;
  },
): readonly StackEvent[] {
  return ctx.deps.store.events(filter);
}
