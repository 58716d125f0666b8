// Delivers one receiver's outbox in order, with retries. A message leaves the outbox only after the receiver took it.
//
// People should not get a hundred messages at once, so a burst is replaced by a summary. That happens at delivery,
// because only then is it known how many messages wait. Webhooks are read by programs, and get every message.
import { summarize } from '../../core/notify/summary.ts';
import { plural } from '../../core/plural.ts';
import { backoffMs } from '../../core/status/backoff.ts';
import { formatAge } from '../../core/status/format-condition.ts';
import { createNotification } from '../../operations/notify/create-notification.ts';
import { MAX_AGE_MS, type Outbox, type QueuedEntry } from '../../operations/notify/outbox.ts';
import type { Receiver, SendResult } from '../../ports/receiver.ts';
import type { ControllerScope } from '../scope.ts';

const MAX_RETRY_AFTER_MS = 3600_000;
/** A message that the receiver may have refused for its content is retried until it is this old. */
const POSSIBLE_REFUSAL_MS = 3600_000;
/** A receiver that people read gets this many messages within the window. More are summarised. */
const MAX_BURST = 10;
const BURST_WINDOW_MS = 60_000;

export class Delivery {
  readonly #scope: ControllerScope;
  readonly #receiver: Receiver;
  readonly #outbox: Outbox;
  readonly #isSinglePass: boolean;
  #running: Promise<void> | null = null;
  #failures = 0;
  #retryAtMs: number;
  /** The times of the recent deliveries. A summary counts as a full burst. */
  #burst: number[] = [];

  constructor(scope: ControllerScope, receiver: Receiver, outbox: Outbox, isSinglePass: boolean) {
    this.#scope = scope;
    this.#receiver = receiver;
    this.#outbox = outbox;
    this.#isSinglePass = isSinglePass;
    this.#retryAtMs = outbox.record.notBeforeMs;
  }

  /** When the next attempt is due, or null if no message waits. */
  get nextAttemptMs(): number | null {
    return this.#outbox.entries.length === 0 ? null : this.#retryAtMs;
  }

  async idle(): Promise<void> {
    await this.#running;
  }

  /** Sends what is due. `stop` ends it after the current message, and `abort` at once. Never rejects. */
  run(stop: AbortSignal, abort: AbortSignal): Promise<void> {
    this.#running ??= this.#sendDue(stop, abort)
      .catch((error: unknown) => {
        if (abort.aborted) return;
        // Without a backoff, a locked database would repeat a delivered message in every round.
        this.#backOff(0);
        this.#scope.reporter.logInternalError(`notify ${this.#receiver.name}: delivering`, error);
      })
      .finally(() => {
        this.#running = null;
      });
    return this.#running;
  }

  async #sendDue(stop: AbortSignal, abort: AbortSignal): Promise<void> {
    const { clock } = this.#scope.deps;
    while (!stop.aborted) {
      const waitMs = this.#retryAtMs - clock.nowMs();
      // A longer wait means that the clock was set back.
      if (waitMs > 0 && waitMs <= MAX_RETRY_AFTER_MS) return;
      this.#dropExpired();
      const entry = this.#selectNext();
      if (!entry) return;
      this.#record(entry, await this.#receiver.send(entry.notification, abort));
    }
  }

  #dropExpired(): void {
    const expired = this.#outbox.dropExpired(this.#scope.deps.clock.nowMs());
    if (expired[0])
      this.#warn(
        `dropped ${plural(expired.length, 'message')} older than ${formatAge(MAX_AGE_MS)}, starting with "${expired[0].notification.title}"`,
      );
  }

  #selectNext(): QueuedEntry | undefined {
    const { deps } = this.#scope;
    const outbox = this.#outbox;
    if (outbox.entries.length === 0) this.#queueDropReport();
    const [first] = outbox.entries;
    if (!first || this.#receiver.kind === 'webhook') return first;
    // A message that was already tried is not merged into a summary. It must keep its ID, because the receiver may have
    // it already.
    if (first.notification.topic === 'summary' || outbox.record.failure !== null) return first;
    const nowMs = deps.clock.nowMs();
    this.#burst = this.#burst.filter((atMs) => Math.abs(nowMs - atMs) < BURST_WINDOW_MS);
    if (this.#burst.length >= MAX_BURST && !this.#isSinglePass) return undefined;
    if (outbox.entries.length === 1 || this.#burst.length + outbox.entries.length <= MAX_BURST) return first;
    outbox.replaceAll(createNotification(deps, summarize(outbox.entries)));
    return outbox.entries[0];
  }

  /**
   * Queues a message that says how many notifications were dropped. It does so only after a successful delivery, so
   * that a receiver that refuses everything is not asked again and again.
   */
  #queueDropReport(): void {
    const { unreported, failure } = this.#outbox.record;
    if (unreported > 0 && failure === null)
      this.#outbox.appendDropReport(
        createNotification(this.#scope.deps, {
          level: 'warning',
          status: 'notice',
          topic: 'notify',
          reason: 'NotificationsDropped',
          title: `${plural(unreported, 'notification')} could not be delivered`,
          message: 'run `windlass get` for the current state, and `windlass events` for what happened',
        }),
      );
  }

  #record(entry: QueuedEntry, result: SendResult): void {
    const { deps, reporter } = this.#scope;
    const nowMs = deps.clock.nowMs();
    const { failure } = this.#outbox.record;
    const { title, topic } = entry.notification;
    if (result.outcome === 'delivered') {
      this.#outbox.recordDelivery(entry);
      this.#failures = 0;
      this.#burst = [...this.#burst, ...Array(topic === 'summary' ? MAX_BURST : 1).fill(nowMs)].slice(-MAX_BURST);
      if (result.warning) this.#warn(`delivered "${title}" in part: ${deps.redact(result.warning)}`);
      if (failure) reporter.log(`notify ${this.#receiver.name}: delivering again`);
      return;
    }
    const detail = deps.redact(result.detail);
    const ageMs = nowMs - Date.parse(entry.notification.time);
    if (result.outcome === 'refused' || (result.mayBeRefusal && ageMs > POSSIBLE_REFUSAL_MS)) {
      this.#outbox.recordRefusal(entry, detail, nowMs);
      this.#warn(`dropped "${title}", which the receiver refused: ${detail}`);
      // A deleted webhook refuses every message, and must not empty a long queue at full speed.
      this.#backOff(0);
      return;
    }
    const afterMs = Math.min(result.afterMs ?? 0, MAX_RETRY_AFTER_MS);
    this.#outbox.recordFailure(detail, nowMs, afterMs > 0 ? nowMs + afterMs : 0);
    this.#backOff(afterMs);
    if (this.#failures === 1 || failure?.message !== detail)
      this.#warn(`cannot deliver "${title}": ${detail}; will retry`);
  }

  #backOff(minimumMs: number): void {
    const { clock } = this.#scope.deps;
    this.#retryAtMs = clock.nowMs() + Math.max(minimumMs, backoffMs(++this.#failures, clock.random()));
  }

  /** Logs a warning and not an error, because an error would change the exit code of `run --once`. */
  #warn(message: string): void {
    this.#scope.reporter.log(`notify ${this.#receiver.name}: ${message}`, { level: 'warning' });
  }
}
