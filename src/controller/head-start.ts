// Gives a new commit a head start: resyncs pause until its containers have started, because they would compete with its
// deploys for the event loop and the engine.
import { setImmediate } from 'node:timers/promises';
import { waitAtMost } from '../core/async/race.ts';
import type { Observer } from '../engine/observer.ts';
import type { Clock } from '../ports/clock.ts';

/**
 * The longest pauses for a fetch and for deploys. Work that takes longer is waiting for a remote, an image or a hook,
 * and does not need the event loop.
 */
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

  /**
   * Pauses the resyncs until `stacks` has resolved and `end` has been called for each stack, or for `MAX_DEPLOY_MS`.
   */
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

  /**
   * Returns an observer that ends the stack's head start after the `converge` step, which starts the containers. From
   * then on, the deploy only waits.
   */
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

  /**
   * Yields `items` in slices. Between two slices, it lets other work run and waits for any fetch or deploy that has a
   * head start.
   */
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
