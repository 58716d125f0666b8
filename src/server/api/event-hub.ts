// Feeds all event streams from one subscription. Each message is serialised once, however many clients get it.
import { setTimeout as sleep } from 'node:timers/promises';
import type { App } from '../../app/app.ts';
import type { SummaryChanges } from '../../app/serving/summary-cache.ts';
import type { StackEvent } from '../../core/status/event.ts';
import type { EventMatcher } from '../../core/status/event-filter.ts';
import type { EventStream, StreamMessage } from '../context.ts';
import { createMessage } from './messages.ts';

const REFRESH_MS = 500;
/** A client that resumes from further back gets a `gap` and then the newest events. */
const MAX_REPLAYED_EVENTS = 1_000;
/** The replay is written at once, so it must fit into the buffer of a stream. */
const MAX_REPLAYED_CHARACTERS = 500_000;

export interface Subscription {
  /** The last event that the client has. By default, it gets only new events. */
  readonly afterSeq: number | undefined;
  readonly matches: EventMatcher;
  readonly wantsSummaries: boolean;
  /** A removed stack whose data is kept counts as changed, and not as removed. */
  readonly wantsRemoved: boolean;
}

interface Client extends Subscription {
  readonly afterSeq: number;
  readonly stream: EventStream;
  readonly fail: (error: unknown) => void;
}

export class EventHub {
  readonly #serving: App['serving'];
  readonly #clients = new Set<Client>();
  /** Null while there is no client, so that an unwatched controller does no work for the API. */
  #running: AbortController | null = null;

  constructor(serving: App['serving']) {
    this.#serving = serving;
  }

  /** Resolves when the stream ends. Rejects if the state cannot be read, because silence would look like a quiet fleet. */
  async serve(stream: EventStream, subscription: Subscription): Promise<void> {
    // Refresh the summaries before the first client joins, or it would be sent every stack as a change.
    if (subscription.wantsSummaries && !this.#hasSummaryClient()) await this.#serving.summaries.refresh();
    const { promise: ended, resolve, reject } = Promise.withResolvers<unknown>();
    const latestSeq = this.#serving.getLatestEventSeq();
    const client = { ...subscription, stream, afterSeq: latestSeq, fail: reject };
    this.#replay(client, subscription.afterSeq ?? latestSeq);
    if (stream.signal.aborted) return;
    stream.signal.addEventListener('abort', resolve);
    this.#clients.add(client);
    this.#running ??= this.#start(latestSeq);
    try {
      await ended;
    } finally {
      this.#clients.delete(client);
      if (this.#clients.size === 0) {
        this.#running?.abort();
        this.#running = null;
      }
    }
  }

  #hasSummaryClient(): boolean {
    return this.#clients.values().some((client) => client.wantsSummaries);
  }

  /** Sends a client the past events after `fromSeq`, up to the point from which it gets live events. */
  #replay({ stream, matches, afterSeq: latestSeq }: Client, fromSeq: number): void {
    // The ID lets a client that is disconnected before its first event resume from here.
    const seq = Math.min(fromSeq, latestSeq);
    stream.send(createMessage('ready', { seq }, seq));
    // A client can be ahead of the newest event if the state directory was replaced, or its ID is another controller's.
    if (fromSeq > latestSeq) stream.send(createMessage('gap', { missed: 0 }));
    if (fromSeq >= latestSeq) return;
    let characters = 0;
    const events = this.#serving
      .readEventsAfter(Math.max(fromSeq, latestSeq - MAX_REPLAYED_EVENTS), MAX_REPLAYED_EVENTS)
      .filter((event) => event.seq <= latestSeq);
    const lastDropped = events.findLastIndex(({ message }) => {
      characters += message.length;
      return characters > MAX_REPLAYED_CHARACTERS;
    });
    const replayed = events.slice(lastDropped + 1);
    const missed = latestSeq - fromSeq - replayed.length;
    if (missed > 0) stream.send(createMessage('gap', { missed }));
    for (const event of replayed) if (matches(event)) stream.send(createMessage('event', event, event.seq));
  }

  #start(afterSeq: number): AbortController {
    const running = new AbortController();
    const { signal } = running;
    const unsubscribe = this.#serving.summaries.subscribe((changes) => this.#sendChanges(changes));
    signal.addEventListener('abort', unsubscribe);
    Promise.all([this.#followEvents(afterSeq, signal), this.#refreshSummaries(signal)]).catch((error: unknown) => {
      if (!signal.aborted) for (const { fail } of this.#clients) fail(error);
    });
    return running;
  }

  async #followEvents(afterSeq: number, signal: AbortSignal): Promise<void> {
    for await (const delivery of this.#serving.subscribeToEvents(afterSeq, signal)) {
      if (signal.aborted) return;
      if (delivery.kind === 'event') this.#sendEvent(delivery.event);
      else this.#broadcast(createMessage('gap', { missed: delivery.missed }), () => true);
    }
  }

  async #refreshSummaries(signal: AbortSignal): Promise<void> {
    while (!signal.aborted) {
      await sleep(REFRESH_MS, undefined, { signal, ref: false });
      if (this.#hasSummaryClient()) await this.#serving.summaries.refresh();
    }
  }

  #sendEvent(event: StackEvent): void {
    this.#broadcast(
      createMessage('event', event, event.seq),
      ({ afterSeq, matches }) => event.seq > afterSeq && matches(event),
    );
  }

  #sendChanges({ changed, removed, kept }: SummaryChanges): void {
    const send = (wantsRemoved: boolean, summaries: readonly string[], names: readonly string[]): void => {
      const data = `{"changed":[${summaries.join(',')}],"removed":${JSON.stringify(names)}}`;
      this.#broadcast(
        { event: 'stacks', data },
        (client) => client.wantsSummaries && client.wantsRemoved === wantsRemoved,
      );
    };
    send(false, changed, [...removed, ...kept.keys()]);
    send(true, [...changed, ...kept.values()], removed);
  }

  #broadcast(message: StreamMessage, isWanted: (client: Client) => boolean): void {
    for (const client of this.#clients) if (isWanted(client)) client.stream.send(message);
  }
}
