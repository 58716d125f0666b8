// Publishes events and follows them. Subscribers poll the events table, because other processes publish there too.
import type { NewEvent, StackEvent } from '../core/status/event.ts';
import type { Clock } from '../ports/clock.ts';
import type { Store } from '../ports/store.ts';
import { nameRestoredVersions } from './restored-revisions.ts';
import type { State } from './state.ts';

const POLL_MS = 200;
const PAGE_SIZE = 500;

export interface EventDependencies {
  readonly store: Store;
  readonly state: State;
  readonly clock: Clock;
  readonly redact: (text: string) => string;
  readonly isCopy?: true;
}

export type EventDelivery =
  | { readonly kind: 'event'; readonly event: StackEvent }
  /** The table dropped `missed` events, of any stack, before the subscriber read them. */
  | { readonly kind: 'gap'; readonly missed: number };

/**
 * Stores an event, unless it concerns the temporary stack of a drill or rehearsal (`isCopy`), which reports its result
 * for the live stack instead.
 */
export function publishEvent({ store, state, clock, redact, isCopy }: EventDependencies, event: NewEvent): StackEvent {
  const dated = { ...event, atMs: clock.nowMs(), message: redact(nameRestoredVersions(state, event.message)) };
  return isCopy ? { ...dated, seq: 0 } : store.appendEvent(dated);
}

/** Returns the cursor from which a subscriber receives only new events. */
export const getLatestEventSeq = (store: Store): number => store.events({ limit: 1 })[0]?.seq ?? 0;

/** Yields the events after `afterSeq` in order, and ends when `signal` aborts. */
export async function* subscribeToEvents(
  { store, clock }: EventDependencies,
  { afterSeq, stack }: { readonly afterSeq: number; readonly stack?: string | undefined },
  signal: AbortSignal,
): AsyncGenerator<EventDelivery> {
  let cursor = afterSeq;
  while (!signal.aborted) {
    // Only the unfiltered sequence is consecutive, so only it reveals a gap.
    const page = store.events({ afterSeq: cursor, limit: PAGE_SIZE });
    for (const event of page) {
      if (signal.aborted) return;
      if (event.seq > cursor + 1) yield { kind: 'gap', missed: event.seq - cursor - 1 };
      cursor = event.seq;
      if (stack === undefined || event.stack === stack) yield { kind: 'event', event };
    }
    if (page.length === PAGE_SIZE) continue;
    await clock.sleep(POLL_MS, signal).catch((error: unknown) => {
      if (!signal.aborted) throw error;
    });
  }
}
