// Runs notifications beside the reconcile loop, which never waits for them. Each receiver is served independently.
import { waitAtMost } from '../../core/async/race.ts';
import { plural } from '../../core/plural.ts';
import { Outbox } from '../../operations/notify/outbox.ts';
import { registerReceivers } from '../../operations/notify/register-receivers.ts';
import type { ControllerScope } from '../scope.ts';
import { poll } from '../watch/poll.ts';
import { type Channel, Collector, type CollectorOptions } from './collector.ts';
import { Delivery } from './delivery.ts';

const ROUND_MS = 1_000;
/** How long a shutdown waits for the messages that are on their way. An aborted one is sent again after the restart. */
const SHUTDOWN_MS = 2_000;
const SINGLE_PASS_MS = 20_000;

export class Notifier {
  readonly #scope: ControllerScope;
  readonly #channels: readonly Channel[];
  readonly #deliveries: readonly Delivery[];
  readonly #collector: Collector;
  readonly #cancel = new AbortController();
  readonly #abort: AbortSignal;
  #isFailing = false;

  /** Create the notifier before the first reconcile, because on its first start it sends none of the earlier events. */
  constructor(scope: ControllerScope, options: CollectorOptions) {
    const { deps, reporter } = scope;
    const { ids, removed } = registerReceivers(deps);
    for (const { name, dropped } of removed.filter((receiver) => receiver.dropped > 0))
      reporter.log(`notify ${name}: no longer configured; dropped ${plural(dropped, 'message')}`, { level: 'warning' });
    const outboxes = (deps.receivers ?? []).map((receiver) => ({
      receiver,
      outbox: new Outbox(deps.state, ids.get(receiver.name) ?? ''),
    }));
    this.#scope = scope;
    this.#abort = AbortSignal.any([this.#cancel.signal, scope.abort]);
    this.#channels = outboxes.map(({ receiver, outbox }) => ({ ...receiver, id: outbox.id, outbox }));
    this.#deliveries = outboxes.map(
      ({ receiver, outbox }) => new Delivery(scope, receiver, outbox, options.isSinglePass),
    );
    this.#collector = new Collector(scope, this.#channels, options);
  }

  /** Runs until the controller stops. Never rejects. */
  async watch(): Promise<void> {
    const { deps, stop } = this.#scope;
    if (this.#channels.length === 0) return;
    await poll(deps.clock, ROUND_MS, stop, async () => {
      await this.#collect();
      for (const delivery of this.#deliveries) void delivery.run(stop, this.#abort);
    });
    await this.#finish(SHUTDOWN_MS, Promise.all(this.#deliveries.map((delivery) => delivery.idle())));
  }

  /** Reports the state that a single pass leaves behind. The next pass sends what does not get through in time. */
  async runOnce(): Promise<void> {
    const { deps, stop, reporter } = this.#scope;
    if (this.#channels.length === 0 || stop.aborted) return;
    await this.#collect();
    const deadlineMs = deps.clock.nowMs() + SINGLE_PASS_MS;
    const ended = AbortSignal.any([stop, this.#abort]);
    const drain = async (delivery: Delivery): Promise<void> => {
      while (!ended.aborted) {
        await delivery.run(ended, ended);
        const nextMs = delivery.nextAttemptMs;
        if (nextMs === null || nextMs >= deadlineMs) return;
        await deps.clock.sleep(Math.max(0, nextMs - deps.clock.nowMs()), ended);
      }
    };
    await this.#finish(SINGLE_PASS_MS, Promise.allSettled(this.#deliveries.map(drain)));
    for (const { name, outbox } of this.#channels)
      if (outbox.entries.length > 0)
        reporter.log(`notify ${name}: ${plural(outbox.entries.length, 'message')} left for the next pass`, {
          level: 'warning',
        });
  }

  async #finish(limitMs: number, work: Promise<unknown>): Promise<void> {
    await waitAtMost(this.#scope.deps.clock, limitMs, work);
    this.#cancel.abort();
    await work;
  }

  async #collect(): Promise<void> {
    try {
      await this.#collector.collect();
      this.#isFailing = false;
    } catch (error) {
      if (!this.#isFailing) this.#scope.reporter.logInternalError('collecting notifications', error);
      this.#isFailing = true;
    }
  }
}
