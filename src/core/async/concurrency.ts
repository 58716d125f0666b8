// Limits how much asynchronous work runs at once, and leaves none of it running after a failure.

/** Works like Promise.all, but waits for every promise before it throws, so that no call outlives its caller. */
export async function awaitAll<const T extends readonly unknown[] | []>(
  work: T,
): Promise<{ -readonly [K in keyof T]: Awaited<T[K]> }> {
  const results: readonly PromiseSettledResult<unknown>[] = await Promise.allSettled(work);
  return results.map((result) => {
    if (result.status === 'rejected') throw result.reason;
    return result.value;
  }) as never;
}

/** Receives a waiter's place in the queue, from 1, whenever the queue changes. */
type OnPlace = (place: number) => void;

/** Has `size` slots and serves its waiters in order. With one slot it is a lock. */
export class Semaphore {
  #free: number;
  readonly #waiting = new Map<() => void, OnPlace | undefined>();

  constructor(size: number) {
    this.#free = size;
  }

  /** Resolves to an idempotent function that releases the slot. Rejects with the signal's reason. */
  async acquire(signal?: AbortSignal, onPlace?: OnPlace): Promise<() => void> {
    signal?.throwIfAborted();
    if (this.#free > 0) this.#free--;
    else await this.#waitForSlot(signal, onPlace);
    let isHeld = true;
    const release = (): void => {
      if (!isHeld) return;
      isHeld = false;
      // The slot passes directly to the next waiter, so that a new caller cannot take it in between.
      const [wake] = this.#waiting.keys();
      if (wake) wake();
      else this.#free++;
    };
    // The signal may have aborted after the slot was passed on, but before this function continued.
    if (signal?.aborted) {
      release();
      throw signal.reason;
    }
    return release;
  }

  async run<T>(work: () => Promise<T>): Promise<T> {
    const release = await this.acquire();
    try {
      return await work();
    } finally {
      release();
    }
  }

  #waitForSlot(signal: AbortSignal | undefined, onPlace: OnPlace | undefined): Promise<void> {
    return new Promise((resolve, reject) => {
      const leave = (): void => {
        this.#waiting.delete(wake);
        if (onPlace) for (const [index, notify] of [...this.#waiting.values()].entries()) notify?.(index + 1);
      };
      const abort = (): void => {
        leave();
        reject(signal?.reason);
      };
      const wake = (): void => {
        leave();
        signal?.removeEventListener('abort', abort);
        resolve();
      };
      signal?.addEventListener('abort', abort, { once: true });
      this.#waiting.set(wake, onPlace);
      onPlace?.(this.#waiting.size);
    });
  }
}

/** After the first failure no new work starts. That failure is thrown once the running work has finished. */
export async function forEachConcurrently<T>(
  items: Iterable<T>,
  concurrency: number,
  work: (item: T) => Promise<void>,
): Promise<void> {
  const queue = [...items].values();
  const failures: unknown[] = [];
  const runWorker = async (): Promise<void> => {
    for (const item of queue) {
      if (failures.length > 0) return;
      try {
        await work(item);
      } catch (error) {
        failures.push(error);
      }
    }
  };
  await Promise.all(Array.from({ length: concurrency }, runWorker));
  if (failures.length > 0) throw failures[0];
}

/** Returns a function whose callers join the call that is in progress. No result is kept, so a failure is tried again. */
export function sharePending<Result>(call: () => Promise<Result>): () => Promise<Result> {
  let pending: Promise<Result> | null = null;
  return () => {
    pending ??= call().finally(() => {
      pending = null;
    });
    return pending;
  };
}

/** Returns a function whose callers share the next call. One in progress could miss a change from before their request. */
export function shareNext(call: () => Promise<void>): () => Promise<void> {
  let running: Promise<unknown> = Promise.resolve();
  let next: Promise<void> | null = null;
  return () => {
    next ??= running.then(() => {
      next = null;
      return call();
    });
    running = next.catch(() => {});
    return next;
  };
}
