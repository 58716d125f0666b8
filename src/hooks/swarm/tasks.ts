// Waits for changes in a Swarm cluster by polling it.
import type { ObservedSwarm } from '../../core/swarm/objects.ts';
import type { Clock } from '../../ports/clock.ts';
import type { Swarm } from '../../ports/swarm.ts';

export interface Cluster {
  readonly swarm: Swarm;
  readonly clock: Clock;
}

const FIRST_POLL_MS = 200;
const MAX_POLL_MS = 2_000;

/** Observes the cluster until `check` returns a value. Swarm has no events for tasks. */
export async function pollCluster<T>(
  { swarm, clock }: Cluster,
  signal: AbortSignal,
  check: (observed: ObservedSwarm) => T | null | Promise<T | null>,
): Promise<T> {
  for (let delayMs = FIRST_POLL_MS; ; delayMs = Math.min(Math.round(delayMs * 1.2), MAX_POLL_MS)) {
    const result = await check(await swarm.observe(signal));
    if (result !== null) return result;
    await clock.sleep(delayMs, signal);
  }
}
