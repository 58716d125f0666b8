// Enforces the `ttl` of finished job containers.
import type { Clock } from '../ports/clock.ts';
import type { HookAdapters } from './engine-ports.ts';

/** Removes the finished job containers whose TTL has expired, for projects under `home`. Call it periodically. */
export async function removeExpiredJobs(
  { jobs: oneShots, clock }: Pick<HookAdapters, 'jobs'> & { readonly clock: Pick<Clock, 'nowMs'> },
  home: string,
  signal: AbortSignal,
): Promise<readonly string[]> {
  const removed: string[] = [];
  const failures: unknown[] = [];
  // One failed removal must not prevent the others.
  for (const name of await oneShots.expired(home, clock.nowMs(), signal))
    await oneShots.remove(name, signal).then(
      () => removed.push(name),
      (error: unknown) => failures.push(error),
    );
  if (failures.length > 0) throw failures[0];
  return removed;
}
