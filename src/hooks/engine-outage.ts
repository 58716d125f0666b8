// Retries engine calls with backoff while the engine is unreachable.
import { isEngineUnavailable } from '../core/engine-availability.ts';
import { Fault } from '../core/fault.ts';
import type { Clock } from '../ports/clock.ts';

const INITIAL_RETRY_DELAY_MS = 500;
const MAX_RETRY_DELAY_MS = 10_000;

/** Returns the exponential backoff delay before the next attempt. */
export const computeRetryDelayMs = (tries: number): number =>
  Math.min(INITIAL_RETRY_DELAY_MS * 2 ** Math.min(tries, 10), MAX_RETRY_DELAY_MS);

export const isEngineOutage = (error: unknown): error is Fault =>
  error instanceof Fault && (isEngineUnavailable(error.code) || error.code === 'ENGINE_TIMEOUT');

/** Logs the start and the end of an engine outage once each, however many calls fail during it. */
export class OutageTracker {
  readonly #note: (line: string) => void;
  #isUnreachable = false;

  constructor(note: (line: string) => void) {
    this.#note = note;
  }

  get isUnreachable(): boolean {
    return this.#isUnreachable;
  }

  markUnreachable(error: Fault): void {
    if (!this.#isUnreachable) this.#note(`the engine is unreachable, waiting for it: ${error.message}`);
    this.#isUnreachable = true;
  }

  markReachable(): void {
    if (this.#isUnreachable) this.#note('the engine is reachable again');
    this.#isUnreachable = false;
  }
}

export interface OutageContext {
  readonly clock: Clock;
  readonly outages: OutageTracker;
}

/** Retries an idempotent call during an engine outage. If the signal aborts, it throws the last outage error. */
export async function retryDuringOutage<T>(
  { clock, outages }: OutageContext,
  signal: AbortSignal,
  call: () => Promise<T>,
): Promise<T> {
  for (let tries = 0; ; tries++) {
    try {
      const result = await call();
      outages.markReachable();
      return result;
    } catch (error) {
      if (isEngineOutage(error)) outages.markUnreachable(error);
      if (!isEngineOutage(error) || signal.aborted) throw error;
      await clock.sleep(computeRetryDelayMs(tries), signal).catch(() => {
        throw error;
      });
    }
  }
}
