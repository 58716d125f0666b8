// Runs simulated time and real file I/O in one fixed order, so that a seed always has the same history.
import { setImmediate } from 'node:timers/promises';
import { vi } from 'vitest';
import type { SimulatedClock } from '../sim/simulated-clock.ts';

export class Scheduler {
  readonly #clock: SimulatedClock;
  readonly #fileCalls: (() => Promise<void>)[] = [];

  constructor(clock: SimulatedClock) {
    this.#clock = clock;
  }

  /** Delays real I/O until nothing else can run. Otherwise the thread pool would decide which stack goes first. */
  enqueue<T>(call: () => Promise<T>): Promise<T> {
    return new Promise((resolve, reject) => this.#fileCalls.push(() => call().then(resolve, reject)));
  }

  /** Calls `onIdle` each time that all work is waiting for the clock. */
  async advance(ms: number, onIdle: () => void): Promise<void> {
    const untilMs = this.#clock.nowMs() + ms;
    for (;;) {
      await setImmediate();
      const call = this.#fileCalls.shift();
      if (call) {
        await call();
        continue;
      }
      const nowMs = this.#clock.nowMs();
      const nextMs = this.#clock.nextWakeMs() ?? Number.POSITIVE_INFINITY;
      if (nextMs > nowMs) onIdle();
      // Stack leases are renewed by setInterval, which the test replaces.
      vi.advanceTimersByTime(Math.max(0, Math.min(nextMs, untilMs) - nowMs));
      if (!this.#clock.wakeNext(untilMs)) return;
    }
  }
}
