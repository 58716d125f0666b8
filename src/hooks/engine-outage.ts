// Retries engine calls with backoff while the engine is unreachable.
import { Fault } from '../core/fault.ts';
import type { Clock } from '../ports/clock.ts';

const INITIAL_RETRY_DELAY_MS = 500;
const MAX_RETRY_DELAY_MS = 10_000;

/** Returns the exponential backoff delay before the next attempt. */
export const pauseMs = (tries: number): number =>
  Math.min(INITIAL_RETRY_DELAY_MS * 2 ** Math.min(tries, 10), MAX_RETRY_DELAY_MS);

export const isOutage = (error: unknown): error is Fault =>
  error instanceof Fault && (error.code === 'ENGINE_UNREACHABLE' || error.code === 'ENGINE_TIMEOUT');

/** Logs the start and the end of an engine outage once each, however many calls fail during it. */
export class Outages {
  readonly #note: (line: string) => void;
  #isUnreachable = false;

  constructor(note: (line: string) => void) {
    this.#note = note;
  }

  get isAway(): boolean {
    return this.#isUnreachable;
  }

  away(error: Fault): void {
    if (!this.#isUnreachable) this.#note(`the engine is unreachable, waiting for it: ${error.message}`);
    this.#isUnreachable = true;
  }

  back(): void {
    if (this.#isUnreachable) this.#note('the engine is reachable again');
    this.#isUnreachable = false;
  }
}

export interface Patience {
  readonly clock: Clock;
  readonly outages: Outages;
}

/** Retries an idempotent call during an engine outage. If the signal aborts, it throws the last outage error. */
export async function outlast<T>(
  { clock, outages }: Patience,
  signal: AbortSignal,
  call: () => Promise<T>,
): Promise<T> {
  for (let tries = 0; ; tries++) {
    try {
      const result = await call();
      outages.back();
      return result;
    } catch (error) {
      if (isOutage(error)) outages.away(error);
      if (!isOutage(error) || signal.aborted) throw error;
      await clock.sleep(pauseMs(tries), signal).catch(() => {
        throw error;
      });
    }
  }
}
