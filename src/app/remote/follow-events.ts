// Follows the events of a remote controller, and resumes after its restart without losing or repeating one.
import { Fault } from '../../core/fault.ts';
import { plural } from '../../core/plural.ts';
import type { StackEvent } from '../../core/status/event.ts';
import type { EventFilter } from '../../core/status/event-filter.ts';
import type { Clock } from '../../ports/clock.ts';
import type { StreamCall } from '../call.ts';
import { type ApiClient, createEndedEarlyFault } from './api-client.ts';

const RECONNECT_MS = 1_000;
const MAX_OUTAGE_MS = 2 * 60_000;
const TRANSIENT_CODES: readonly string[] = ['API_UNREACHABLE', 'UNAVAILABLE'];

export interface FollowInput {
  readonly filter: EventFilter;
  readonly listRecent: () => Promise<readonly StackEvent[]>;
}

export async function followRemoteEvents(
  client: ApiClient,
  clock: Clock,
  { filter: { stack, level, search }, listRecent }: FollowInput,
  { stop, note, onItem }: StreamCall<StackEvent>,
): Promise<void> {
  let after: number | undefined;
  let lostAtMs: number | null = null;
  const readStream = async (): Promise<never> => {
    const query = { stack, level, search, after, stacks: false };
    const request = { method: 'GET', path: ['events', 'stream'], query } as const;
    for await (const { event, data } of client.stream(request, stop, note)) {
      lostAtMs = null;
      // The server starts at a lower number if its state directory was replaced.
      if (event === 'ready' && after !== undefined) after = (data as { seq: number }).seq;
      else if (event === 'ready') {
        // The list is read after the subscription, so that no event can fall between the two.
        const recent = await listRecent();
        for (const item of recent) onItem(item);
        after = Math.max((data as { seq: number }).seq, recent.at(-1)?.seq ?? 0);
      } else if (event === 'gap') {
        const { missed } = data as { missed: number };
        note(`warning: missed ${missed > 0 ? plural(missed, 'event') : 'events'}, which the event log no longer holds`);
      } else if (event === 'event' && (data as StackEvent).seq > (after ?? 0)) {
        after = (data as StackEvent).seq;
        onItem(data as StackEvent);
      }
    }
    throw createEndedEarlyFault();
  };
  while (!stop.aborted) {
    try {
      await readStream();
    } catch (error) {
      if (stop.aborted) return;
      if (!(error instanceof Fault) || !TRANSIENT_CODES.includes(error.code) || after === undefined) throw error;
      if (lostAtMs === null) note(`warning: ${error.message}; reconnecting`);
      lostAtMs ??= clock.nowMs();
      if (clock.nowMs() - lostAtMs > MAX_OUTAGE_MS) throw error;
      await clock.sleep(RECONNECT_MS, stop).catch(() => {});
    }
  }
}
