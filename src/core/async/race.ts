// Waits that end early, so that work that hangs cannot hold up its caller.

interface Sleeper {
  sleep(ms: number, signal: AbortSignal): Promise<void>;
}

/** Rejects with the signal's reason as soon as it aborts. The work itself continues. */
export async function raceAbort<T>(work: Promise<T>, signal: AbortSignal): Promise<T> {
  const aborted = Promise.withResolvers<never>();
  const onAbort = (): void => aborted.reject(signal.reason);
  if (signal.aborted) onAbort();
  signal.addEventListener('abort', onAbort, { once: true });
  try {
    return await Promise.race([work, aborted.promise]);
  } finally {
    signal.removeEventListener('abort', onAbort);
  }
}

/** Returns whether the work ended within `ms`. Otherwise it continues. */
export async function waitAtMost(clock: Sleeper, ms: number, work: Promise<unknown>): Promise<boolean> {
  const timer = new AbortController();
  try {
    return await Promise.race([work.then(() => true), clock.sleep(ms, timer.signal).then(() => false)]);
  } finally {
    timer.abort();
  }
}
