// Lists and follows stack events.
import type { StackEvent } from '../../core/status/event.ts';
import type { OperationContext } from '../../operations/context.ts';
import type { StreamCall } from '../call.ts';
import type { HistoryInput } from './history.ts';
import { requireStack } from './lookup.ts';

const POLL_MS = 200;

/** Returns the most recent events, oldest first. An unknown stack is an error, not an empty list. */
export async function listEvents(
  ctx: OperationContext,
  { stack, limit }: HistoryInput,
): Promise<readonly StackEvent[]> {
  const events = ctx.deps.store.events({ ...(stack === undefined ? {} : { stack }), limit });
  if (events.length === 0 && stack !== undefined) await requireStack(ctx, stack);
  return events;
}

/** Streams the most recent events and then every new one, until the call is stopped. */
export async function followEvents(
  ctx: OperationContext,
  input: HistoryInput,
  { stop, onItem }: StreamCall<StackEvent>,
): Promise<void> {
  const recent = await listEvents(ctx, input);
  for (const event of recent) onItem(event);
  const filter = input.stack === undefined ? {} : { stack: input.stack };
  let afterSeq = recent.at(-1)?.seq ?? 0;
  try {
    for (;;) {
      await ctx.deps.clock.sleep(POLL_MS, stop);
      for (const event of ctx.deps.store.events({ ...filter, afterSeq })) {
        afterSeq = event.seq;
        onItem(event);
      }
    }
  } catch (error) {
    if (!stop.aborted) throw error;
  }
}
