// A deterministic clock for tests: time moves only in `advance`, and IDs and random numbers come from a seed.
import type { Clock } from '../../src/ports/clock.ts';
import { waitForRealWork } from './real-work.ts';

interface Sleeper {
  readonly atMs: number;
  /** Sleepers that are due at the same time wake in this order. */
  readonly order: number;
  readonly wake: () => void;
}

const DEFAULT_START_MS = Date.UTC(2026, 0, 1);

export class SimulatedClock implements Clock {
  #nowMs: number;
  #order = 0;
  #sleepers: Sleeper[] = [];
  #state: number;
  #ids = 0;
  readonly #seed: number;

  constructor(options: { readonly startMs?: number; readonly seed?: number } = {}) {
    this.#nowMs = options.startMs ?? DEFAULT_START_MS;
    this.#seed = (options.seed ?? 1) >>> 0;
    this.#state = this.#seed;
  }

  nowMs(): number {
    return this.#nowMs;
  }

  sleep(ms: number, signal?: AbortSignal): Promise<void> {
    return new Promise((resolve, reject) => {
      if (signal?.aborted) return reject(signal.reason);
      const order = this.#order++;
      const onAbort = (): void => {
        this.#sleepers = this.#sleepers.filter((other) => other.order !== order);
        reject(signal?.reason);
      };
      const sleeper: Sleeper = {
        atMs: this.#nowMs + Math.max(0, ms),
        order,
        wake: () => {
          signal?.removeEventListener('abort', onAbort);
          resolve();
        },
      };
      signal?.addEventListener('abort', onAbort, { once: true });
      this.#sleepers.push(sleeper);
    });
  }

  /** Uses Mulberry32, which is small and gives the same sequence on every platform. */
  random(): number {
    this.#state = (this.#state + 0x6d2b79f5) >>> 0;
    let mixed = this.#state;
    mixed = Math.imul(mixed ^ (mixed >>> 15), mixed | 1);
    mixed ^= mixed + Math.imul(mixed ^ (mixed >>> 7), mixed | 61);
    return ((mixed ^ (mixed >>> 14)) >>> 0) / 2 ** 32;
  }

  /** IDs use their own counter, so generating one does not change the sequence of `random`. */
  id(): string {
    this.#ids += 1;
    // The counter comes first because output shows only a prefix of an ID.
    return this.#ids.toString(16).padStart(8, '0') + this.#seed.toString(16).padStart(24, '0');
  }

  /** Returns the time at which the next sleep ends, or null if none is pending. */
  nextWakeMs(): number | null {
    return this.#next()?.atMs ?? null;
  }

  get sleeping(): number {
    return this.#sleepers.length;
  }

  /**
   * Advances time by `ms` and ends each sleep at its due time, including sleeps that start along the way. Real work
   * ends before each step, so it takes no simulated time.
   */
  async advance(ms: number): Promise<void> {
    const untilMs = this.#nowMs + ms;
    do await waitForRealWork();
    while (this.wakeNext(untilMs));
  }

  /** Ends the first sleep that is due by `untilMs`. If there is none, advances to that time and returns false. */
  wakeNext(untilMs: number): boolean {
    const due = this.#next();
    if (due === undefined || due.atMs > untilMs) {
      this.#nowMs = Math.max(this.#nowMs, untilMs);
      return false;
    }
    this.#sleepers = this.#sleepers.filter((other) => other.order !== due.order);
    this.#nowMs = Math.max(this.#nowMs, due.atMs);
    due.wake();
    return true;
  }

  /** Simulates a correction of the system time, forwards or backwards. Pending sleeps keep their remaining duration. */
  jump(toMs: number): void {
    const offsetMs = toMs - this.#nowMs;
    this.#sleepers = this.#sleepers.map((sleeper) => ({ ...sleeper, atMs: sleeper.atMs + offsetMs }));
    this.#nowMs = toMs;
  }

  #next(): Sleeper | undefined {
    let first: Sleeper | undefined;
    for (const sleeper of this.#sleepers) {
      const isEarlier =
        first === undefined ||
        sleeper.atMs < first.atMs ||
        (sleeper.atMs === first.atMs && sleeper.order < first.order);
      if (isEarlier) first = sleeper;
    }
    return first;
  }
}
