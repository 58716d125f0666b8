// A lock for asynchronous work in one process. Waiters are served in order.

export class Mutex {
  #tail: Promise<void> = Promise.resolve();

  /** Resolves with the function that releases the lock. */
  acquire(): Promise<() => void> {
    const released = Promise.withResolvers<void>();
    const acquired = this.#tail.then(() => released.resolve);
    this.#tail = released.promise;
    return acquired;
  }

  async run<T>(work: () => Promise<T>): Promise<T> {
    const release = await this.acquire();
    try {
      return await work();
    } finally {
      release();
    }
  }
}
