// Decides when each stack of a layer starts. A stack holds one of its node's workers from its first step until its
// containers have started, so its files and pre hooks are never applied long before its containers are replaced.
//
// Workers keep a large fleet from overloading its hosts. A stack waits for one before its first step, or the wait would
// use up that step's deadline. It needs none while it settles, which costs the host nothing.

import { Semaphore } from '../../core/async/concurrency.ts';
import { getNodeName } from '../../core/state/stack-id.ts';
import type { Schedule } from '../../engine/fan-out.ts';

/** The most stacks of a node that are deployed at once, including those that settle. */
const MAX_IN_FLIGHT = 64;
/** Compose runs on this host for every node, so the total is limited to the workers of this many nodes. */
const MAX_BUSY_NODES = 8;

/** Waits for a worker of the stack's node, and resolves to the function that returns it. */
type WorkerPool = (stack: string, signal?: AbortSignal) => Promise<() => void>;

function createWorkerPool(concurrency: number): WorkerPool {
  const total = new Semaphore(concurrency * MAX_BUSY_NODES);
  const nodes = new Map<string, Semaphore>();
  return async (stack, signal) => {
    const node = getNodeName(stack);
    const workers = nodes.get(node) ?? new Semaphore(concurrency);
    nodes.set(node, workers);
    const releaseOnNode = await workers.acquire(signal);
    const releaseInTotal = await total.acquire(signal).catch((error: unknown) => {
      releaseOnNode();
      throw error;
    });
    return () => {
      releaseInTotal();
      releaseOnNode();
    };
  };
}

export class DeployScheduler {
  readonly #concurrency: number;
  readonly #deployWorkers: WorkerPool;
  readonly #postHookWorkers: WorkerPool;
  readonly #releases = new Map<string, () => void>();
  readonly #deploying = new Set<string>();
  readonly #heldBack = new Map<string, Promise<unknown>>();

  constructor(concurrency: number) {
    this.#concurrency = concurrency;
    this.#deployWorkers = createWorkerPool(concurrency);
    this.#postHookWorkers = createWorkerPool(concurrency);
  }

  /** Starts the stacks of each node in the layer's order. */
  readonly schedule: Schedule = async (targets, halted, work) => {
    const usedSlots = new Set<number>();
    const running: Promise<void>[] = [];
    const admit = async (stacks: readonly string[]): Promise<void> => {
      const inFlight = new Semaphore(Math.max(MAX_IN_FLIGHT, this.#concurrency));
      for (const stack of stacks) {
        // These waits need no signal: `halted` ends the admission, and running stacks always return their workers.
        const leave = await inFlight.acquire();
        this.#releases.set(stack, await this.#deployWorkers(stack));
        while (this.#heldBack.has(stack)) await this.#heldBack.get(stack);
        if (halted()) return this.releaseWorker(stack);
        this.#deploying.add(stack);
        let slot = 0;
        while (usedSlots.has(slot)) slot++;
        usedSlots.add(slot);
        const done = work(stack, slot).finally(() => {
          this.#deploying.delete(stack);
          usedSlots.delete(slot);
          this.releaseWorker(stack);
          leave();
        });
        // The error is thrown below, once the other stacks have ended.
        done.catch(() => {});
        running.push(done);
      }
    };
    await Promise.all([...Map.groupBy(targets, getNodeName).values()].map(admit));
    await Promise.allSettled(running);
    await Promise.all(running);
  };

  /**
   * Post hooks often end a maintenance mode that a pre hook began. They have workers of their own, so that they never
   * wait for the pulls and builds of other stacks.
   */
  async acquirePostHookWorker(stack: string, signal: AbortSignal): Promise<void> {
    this.releaseWorker(stack);
    this.#releases.set(stack, await this.#postHookWorkers(stack, signal));
  }

  isDeploying(stack: string): boolean {
    return this.#deploying.has(stack);
  }

  /** Keeps a stack that is not deploying from starting or going on during `work`. Its lease is that of the whole deploy. */
  holdBack<T>(stack: string, work: () => Promise<T>): Promise<T> {
    const result = work().finally(() => this.#heldBack.delete(stack));
    this.#heldBack.set(stack, Promise.allSettled([result]));
    return result;
  }

  /** The stack does not count as deploying during `work`, so that two stacks that wait for each other both get a turn. */
  async pause<T>(stack: string, work: () => Promise<T>): Promise<T> {
    this.#deploying.delete(stack);
    try {
      return await work();
    } finally {
      while (this.#heldBack.has(stack)) await this.#heldBack.get(stack);
      // A hook action that has timed out may end after its deploy.
      if (this.#releases.has(stack)) this.#deploying.add(stack);
    }
  }

  releaseWorker(stack: string): void {
    this.#releases.get(stack)?.();
    this.#releases.delete(stack);
  }
}
