// Lists and follows stack events.

import { plural } from '../../core/plural.ts';
import type { StackEvent } from '../../core/status/event.ts';
import { createEventMatcher, type EventFilter, type EventMatcher } from '../../core/status/event-filter.ts';
import type { OperationContext } from '../../operations/context.ts';
import { getLatestEventSeq, subscribeToEvents } from '../../state/event-bus.ts';
import { withRestoredVersion } from '../../state/restored-revisions.ts';
import type { StreamCall } from '../call.ts';
import { listKnownStacks } from './address.ts';
import { requireStack } from './lookup.ts';

const SCAN_PAGE_SIZE = 500;

export interface EventsInput extends EventFilter {
  readonly limit: number;
  /** The `seq` of the oldest event that the caller has, to get the page before it. */
  readonly beforeSeq?: number | undefined;
}

export const showEvent = ({ deps: { state } }: OperationContext, event: StackEvent): StackEvent =>
  withRestoredVersion(state, event);

/** The matcher takes events as `showEvent` returns them. */
export function matchEvents(ctx: OperationContext, filter: EventFilter): EventMatcher {
  const { store, redact } = ctx.deps;
  if (!filter.search) return createEventMatcher(filter, []);
  // The events of a removed stack outlive its other records.
  const removed = filter.search
    .toLowerCase()
    .split(/\s+/)
    .filter((stack) => store.events({ stack, limit: 1 }).length > 0);
  const matches = createEventMatcher(filter, [...listKnownStacks(ctx), ...removed]);
  // A value may have become a secret after its event was stored, and a search must not confirm a guess at it.
  return (event) => matches(event) && matches({ ...event, message: redact(event.message) });
}

/** Returns the most recent events that match, oldest first. An unknown stack is an error, not an empty list. */
export async function listEvents(ctx: OperationContext, input: EventsInput): Promise<readonly StackEvent[]> {
  const { store } = ctx.deps;
  const { stack, limit } = input;
  if (stack !== undefined && store.events({ stack, limit: 1 }).length === 0) await requireStack(ctx, stack);
  const matches = matchEvents(ctx, input);
  const found: StackEvent[] = [];
  let { beforeSeq } = input;
  // The first page is enough without a filter, and the store keeps few enough events to search them all.
  for (let size = limit; found.length < limit; size = SCAN_PAGE_SIZE) {
    const page = store.events({ ...(stack !== undefined && { stack }), beforeSeq, limit: size });
    found.unshift(...page.map((event) => showEvent(ctx, event)).filter(matches));
    if (page.length < size) break;
    beforeSeq = page[0]?.seq;
  }
  return found.slice(-limit);
}

/** Streams the most recent events and then every new one, until the call is stopped. */
export async function followEvents(
  ctx: OperationContext,
  input: EventsInput,
  { stop, note, onItem }: StreamCall<StackEvent>,
): Promise<void> {
  // Read the cursor first, so that no event can fall between the list and the subscription.
  const latestSeq = getLatestEventSeq(ctx.deps.store);
  const recent = await listEvents(ctx, input);
  for (const event of recent) onItem(event);
  const afterSeq = Math.max(latestSeq, recent.at(-1)?.seq ?? 0);
  const matches = matchEvents(ctx, input);
  for await (const delivery of subscribeToEvents(ctx.deps, { afterSeq, stack: input.stack }, stop)) {
    if (delivery.kind === 'gap') {
      note(`warning: missed ${plural(delivery.missed, 'event')}, which the event log no longer holds`);
      continue;
    }
    const event = showEvent(ctx, delivery.event);
    if (matches(event)) onItem(event);
  }
}
