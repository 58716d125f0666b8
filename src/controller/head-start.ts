// Pauses the resyncs until a new commit's containers have started, because they share the thread and the engine with it.
import { setImmediate } from 'node:timers/promises';
import { waitAtMost } from '../core/async/race.ts';
import type { Observer } from '../engine/observer.ts';
import type { Clock } from '../ports/clock.ts';

/** Work that takes longer is waiting for a remote, an image or a hook, and does not need the thread. */
const MAX_FETCH_MS = 500;
const MAX_DEPLOY_MS = 1_000;
/** How many stacks a resync handles between two pauses. */
const SLICE_SIZE = 16;

export class HeadStart {
  readonly #clock: Clock;
  readonly #fetches = new Set<Promise<unknown>>();
  readonly #deploys = new Set<Promise<unknown>>();
  readonly #stacks = new Map<string, () => void>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** A fetch pauses running resyncs, but does not delay the start of one. */
  giveToFetch<T>(fetch: Promise<T>): Promise<T> {
    this.#track(this.#fetches, fetch, MAX_FETCH_MS);
    return fetch;
  }

  /** Lasts until the stacks are known, and `end` has been called for each. */
  giveToDeploys(stacks: Promise<readonly string[]>): void {
    const waitForEnd = (stack: string): Promise<void> => {
      this.end(stack);
      return new Promise((resolve) => this.#stacks.set(stack, resolve));
    };
    this.#track(
      this.#deploys,
      stacks.then((names) => Promise.all(names.map(waitForEnd))),
      MAX_DEPLOY_MS,
    );
  }

  end(stack: string): void {
    this.#stacks.get(stack)?.();
    this.#stacks.delete(stack);
  }

  /** After the converge step, a deploy only waits and needs no head start. */
  observe(stack: string): Observer {
    return {
      onStepEnd: (_phase, _target, step) => {
        if (step === 'converge') this.end(stack);
      },
    };
  }

  /** Ignores the deploys that are added meanwhile, so that a series of commits cannot stop a resync. */
  async waitForDeploys(): Promise<void> {
    await Promise.all(this.#deploys);
  }

  /** Between the slices, other work gets the thread. */
  async *slice<T>(items: readonly T[]): AsyncIterable<readonly T[]> {
    for (let start = 0; start < items.length; start += SLICE_SIZE) {
      if (start > 0) {
        await setImmediate();
        await Promise.all([...this.#fetches, ...this.#deploys]);
      }
      yield items.slice(start, start + SLICE_SIZE);
    }
  }

  #track(pending: Set<Promise<unknown>>, work: Promise<unknown>, maxMs: number): void {
    const ended = waitAtMost(this.#clock, maxMs, Promise.allSettled([work]));
    pending.add(ended);
    void ended.then(() => pending.delete(ended));
  }
}
