// Runs a watch, such as a repeated check, for as long as some work runs.
import { awaitAll } from '../core/async/concurrency.ts';
import type { Clock } from '../ports/clock.ts';

/** The first check follows after one interval. `check` handles its own errors, because the work does not depend on it. */
export function repeatDuring<T>(
  clock: Clock,
  intervalMs: number,
  check: (ended: AbortSignal) => Promise<void>,
  work: () => Promise<T>,
): Promise<T> {
  const repeat = async (ended: AbortSignal): Promise<void> => {
    try {
      for (;;) {
        await clock.sleep(intervalMs, ended, true);
        await check(ended);
      }
    } catch (error) {
      if (!ended.aborted) throw error;
    }
  };
  return runBeside(repeat, work);
}

/** Runs `watch` until the work ends, and waits for both. An error of the watch is thrown only if the work succeeds. */
export async function runBeside<T>(watch: (ended: AbortSignal) => Promise<void>, work: () => Promise<T>): Promise<T> {
  const ended = new AbortController();
  const watching = watch(ended.signal);
  const [result] = await awaitAll([Promise.try(work).finally(() => ended.abort()), watching]);
  return result;
}
