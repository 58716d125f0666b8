// Coalesces concurrent calls into one run, which is cancelled when no caller waits for it any more.
import { raceAbort } from '../../../core/async/race.ts';

interface SharedRun<Result> {
  readonly promise: Promise<Result>;
  readonly controller: AbortController;
  waiting: number;
}

export class CoalescedCall<Result> {
  readonly #work: (signal: AbortSignal) => Promise<Result>;
  #running: SharedRun<Result> | null = null;
  #next: SharedRun<Result> | null = null;

  constructor(work: (signal: AbortSignal) => Promise<Result>) {
    this.#work = work;
  }

  /**
   * A call during a run joins the next run, because the current one may have started too early to see the caller's
   * change.
   */
  async call(signal?: AbortSignal): Promise<Result> {
    signal?.throwIfAborted();
    const run = this.#join();
    run.waiting += 1;
    try {
      return await (signal ? raceAbort(run.promise, signal) : run.promise);
    } finally {
      run.waiting -= 1;
      if (run.waiting === 0) run.controller.abort(signal?.reason);
    }
  }

  /** Cancels the current and the queued run, and waits for them to finish. */
  async stop(reason: unknown): Promise<void> {
    for (const run of [this.#next, this.#running]) {
      run?.controller.abort(reason);
      await run?.promise.catch(() => {});
    }
  }

  #join(): SharedRun<Result> {
    if (this.#next !== null && !this.#next.controller.signal.aborted) return this.#next;
    const previous = (this.#next ?? this.#running)?.promise;
    const controller = new AbortController();
    const run: SharedRun<Result> = { promise: this.#run(previous, controller, () => run), controller, waiting: 0 };
    // If every caller has aborted, a failure would be an unhandled rejection and crash the process.
    run.promise.catch(() => {});
    this.#next = run;
    return run;
  }

  async #run(
    previous: Promise<Result> | undefined,
    controller: AbortController,
    getRun: () => SharedRun<Result>,
  ): Promise<Result> {
    // Yield even when idle, so that calls in the same tick share one run.
    await Promise.resolve();
    await previous?.catch(() => {});
    const run = getRun();
    if (this.#next === run) this.#next = null;
    this.#running = run;
    try {
      controller.signal.throwIfAborted();
      return await this.#work(controller.signal);
    } finally {
      if (this.#running === run) this.#running = null;
    }
  }
}
