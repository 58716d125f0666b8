// Lists and follows stack events.

import { plural } from '../../core/plural.ts';
import type { StackEvent } from '../../core/status/event.ts';
import type { OperationContext } from '../../operations/context.ts';
import { getLatestEventSeq, subscribeToEvents } from '../../state/event-bus.ts';
import { withRestoredVersion } from '../../state/restored-revisions.ts';
import type { StreamCall } from '../call.ts';
import type { HistoryInput } from './history.ts';
import { requireStack } from './lookup.ts';

export const showEvent = ({ deps: { state } }: OperationContext, event: StackEvent): StackEvent =>
  withRestoredVersion(state, event);

/** Returns the most recent events, oldest first. An unknown stack is an error, not an empty list. */
export async function listEvents(
  ctx: OperationContext,
  { stack, limit }: HistoryInput,
): Promise<readonly StackEvent[]> {
  const events = ctx.deps.store.events({ ...(stack === undefined ? {} : { stack }), limit });
  if (events.length === 0 && stack !== undefined) await requireStack(ctx, stack);
  return events.map((event) => showEvent(ctx, event));
}

/** Streams the most recent events and then every new one, until the call is stopped. */
export async function followEvents(
  ctx: OperationContext,
  input: HistoryInput,
  { stop, note, onItem }: StreamCall<StackEvent>,
): Promise<void> {
  // Read the cursor first, so that no event can fall between the list and the subscription.
  const latestSeq = getLatestEventSeq(ctx.deps.store);
  const recent = await listEvents(ctx, input);
  for (const event of recent) onItem(event);
  const afterSeq = Math.max(latestSeq, recent.at(-1)?.seq ?? 0);
  for await (const delivery of subscribeToEvents(ctx.deps, { afterSeq, stack: input.stack }, stop))
    if (delivery.kind === 'event') onItem(showEvent(ctx, delivery.event));
    else note(`warning: missed ${plural(delivery.missed, 'event')}, which the event log no longer holds`);
}
