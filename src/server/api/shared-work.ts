// Bounds expensive reads, so that clients cannot take the machine from the controller. Equal requests share one run.
import { addAbortListener } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { Semaphore } from '../../core/async/concurrency.ts';
import { refuseBusy } from '../errors.ts';

export interface WorkLimits {
  /** Names the work in errors, in the plural. */
  readonly name: string;
  readonly maxRunning: number;
  readonly maxWaiting: number;
  /** How long a caller waits. The work keeps its slot until it really ends. */
  readonly timeoutMs: number;
  /** After a run, its slot stays unused for as long as the run took, but at most for this long. */
  readonly maxPauseMs: number;
}

const refuseAtShutdown = () => refuseBusy('the controller is shutting down');

export class SharedWork {
  readonly #limits: WorkLimits;
  readonly #results = new Map<string, Promise<unknown>>();
  readonly #slots: Semaphore;
  /** The runs that hold a slot or wait for one. */
  #admitted = 0;

  constructor(limits: WorkLimits) {
    this.#limits = limits;
    this.#slots = new Semaphore(limits.maxRunning);
  }

  /** Callers with the same key get the same result. Throws a 503 beyond the limits, and as soon as `stop` aborts. */
  async run<Result>(key: string, stop: AbortSignal, work: () => Promise<Result>): Promise<Result> {
    const { name, timeoutMs } = this.#limits;
    const result = (this.#results.get(key) as Promise<Result> | undefined) ?? this.#start(key, stop, work);
    const { promise: refused, reject } = Promise.withResolvers<never>();
    const timer = setTimeout(() => reject(refuseBusy(`${name} may take at most ${timeoutMs / 1000} s`)), timeoutMs);
    const onStop = addAbortListener(AbortSignal.any([stop]), () => reject(refuseAtShutdown()));
    try {
      return await Promise.race([result, refused]);
    } finally {
      clearTimeout(timer);
      onStop[Symbol.dispose]();
    }
  }

  #start<Result>(key: string, stop: AbortSignal, work: () => Promise<Result>): Promise<Result> {
    const { name, maxRunning, maxWaiting, maxPauseMs } = this.#limits;
    if (this.#admitted >= maxRunning + maxWaiting) throw refuseBusy(`too many ${name} are waiting`);
    this.#admitted++;
    const result = this.#slots.acquire().then(async (release) => {
      const startedAt = performance.now();
      try {
        if (stop.aborted) throw refuseAtShutdown();
        return await work();
      } finally {
        this.#results.delete(key);
        const pauseMs = Math.min(performance.now() - startedAt, maxPauseMs);
        void sleep(pauseMs, undefined, { ref: false }).then(() => {
          this.#admitted--;
          release();
        });
      }
    });
    this.#results.set(key, result);
    return result;
  }
}
