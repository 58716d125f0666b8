// Pauses the resyncs while a new commit is on its way to the engine, because they share one thread with it.
import { setImmediate } from 'node:timers/promises';
import type { Clock } from '../ports/clock.ts';
import { waitAtMost } from './wait.ts';

/** Work that takes longer is waiting for a remote, an image or a hook, and does not need the thread. */
const MAX_HEAD_START_MS = 500;
/** How many stacks a resync handles between two pauses. */
const SLICE_SIZE = 32;

export class HeadStart {
  readonly #clock: Clock;
  readonly #pending = new Set<Promise<unknown>>();
  readonly #stacks = new Map<string, () => void>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  giveTo<T>(work: Promise<T>): Promise<T> {
    const pending = waitAtMost(this.#clock, MAX_HEAD_START_MS, Promise.allSettled([work]));
    this.#pending.add(pending);
    void pending.then(() => this.#pending.delete(pending));
    return work;
  }

  /** Resolves when `end` is called for the stack. */
  waitForStack(stack: string): Promise<void> {
    this.end(stack);
    return new Promise((resolve) => this.#stacks.set(stack, resolve));
  }

  /** Call this when the stack starts converging, and when its reconcile ends. */
  end(stack: string): void {
    this.#stacks.get(stack)?.();
    this.#stacks.delete(stack);
  }

  /** Does not wait for work that is added meanwhile, so that a series of commits cannot stop a resync. */
  async wait(): Promise<void> {
    await Promise.all(this.#pending);
  }

  /** Between the slices, other work gets the thread. */
  async *slice<T>(items: readonly T[]): AsyncIterable<readonly T[]> {
    for (let start = 0; start < items.length; start += SLICE_SIZE) {
      if (start > 0) {
        await setImmediate();
        await this.wait();
      }
      yield items.slice(start, start + SLICE_SIZE);
    }
  }
}
