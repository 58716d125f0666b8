// Turns webhook deliveries into fetches: at most one runs and one follows, however many deliveries arrive.

import { raceAbort } from '../../core/async/race.ts';
import { backoffMs } from '../../core/status/backoff.ts';
import type { Clock } from '../../ports/clock.ts';

/** The pause after a fetch, so that a steady stream of deliveries cannot keep the controller fetching. */
const PAUSE_MS = 1_000;

/** Remembers that a delivery has arrived. It exists before the controller, so a delivery during startup is kept. */
export class WebhookInbox {
  #arrival = Promise.withResolvers<void>();

  notify(): void {
    this.#arrival.resolve();
  }

  /** Resolves if a delivery has arrived since the last `clear`, or when the signal aborts. */
  async wait(signal: AbortSignal): Promise<void> {
    await raceAbort(this.#arrival.promise, signal).catch(() => {});
  }

  clear(): void {
    this.#arrival = Promise.withResolvers();
  }
}

export interface WebhookTarget {
  /** Resolves when no fetch is running. */
  idle(): Promise<void>;
  /** Returns false if the source was unreachable. */
  fetch(): Promise<boolean>;
}

/** A failed fetch is retried, because forges send a delivery only once and the next poll may be hours away. */
export async function watchWebhooks(
  clock: Clock,
  inbox: WebhookInbox,
  signal: AbortSignal,
  target: WebhookTarget,
): Promise<void> {
  let failures = 0;
  const pause = (ms: number, until: AbortSignal): Promise<void> => clock.sleep(ms, until, true).catch(() => {});
  while (!signal.aborted) {
    if (failures === 0) await inbox.wait(signal);
    else {
      const timer = new AbortController();
      const until = AbortSignal.any([signal, timer.signal]);
      await Promise.race([inbox.wait(until), pause(backoffMs(failures, clock.random()), until)]);
      timer.abort();
    }
    // A fetch that is already running may have started before the push.
    await target.idle();
    if (signal.aborted) return;
    inbox.clear();
    failures = (await target.fetch()) ? 0 : failures + 1;
    await pause(PAUSE_MS, signal);
  }
}
