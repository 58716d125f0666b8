// Repeats a check for as long as some work runs.
import type { Clock } from '../ports/clock.ts';

/** The first check follows after one interval. `check` handles its own errors, because the work does not depend on it. */
export async function repeatDuring<T>(
  clock: Clock,
  intervalMs: number,
  check: (ended: AbortSignal) => Promise<void>,
  work: () => Promise<T>,
): Promise<T> {
  const ended = new AbortController();
  const watch = async (): Promise<void> => {
    for (;;) {
      await clock.sleep(intervalMs, ended.signal, true);
      await check(ended.signal);
    }
  };
  const watching = watch().catch((error: unknown) => (ended.signal.aborted ? null : { error }));
  let result: T;
  try {
    result = await work();
  } finally {
    ended.abort();
    await watching;
  }
  const failure = await watching;
  if (failure) throw failure.error;
  return result;
}
