// Estimates the crashes that no controller saw from the engine's restart counts, as between two runs of `run --once`.
import { listProjectContainers } from '../diff/containers.ts';
import type { ObservedIndex } from '../diff/observed-index.ts';
import type { Applied } from '../state/applied.ts';
import { type Crash, LOOP_CRASHES } from './crashes.ts';
import { mayBePeriodic } from './service-problems.ts';

/** By container, its restart count and the estimated times of its last restarts, oldest first. */
export type Restarts = Readonly<Record<string, { readonly count: number; readonly timesMs: readonly number[] }>>;

/**
 * The engine has only the time of the last restart, so the others since the previous look are spread evenly. It also
 * forgets the exit code, which alone tells a crash from the end of a periodic job's run.
 */
export function trackRestarts(applied: Applied, index: ObservedIndex, known: Restarts = {}): Restarts | undefined {
  const tracked: Record<string, Restarts[string]> = {};
  for (const { id, service, detail, createdAtMs } of listProjectContainers(index, applied.project)) {
    if (!detail?.restartCount || mayBePeriodic(applied.desired.services.find(({ name }) => name === service))) continue;
    const count = detail.restartCount;
    // A manual start resets the count.
    const before = known[id] && known[id].count <= count ? known[id] : { count: 0, timesMs: [] };
    const added = count - before.count;
    const lastMs = Math.max(Date.parse(detail.startedAt) || 0, Date.parse(detail.finishedAt) || 0);
    const gapMs = (lastMs - (before.timesMs.at(-1) ?? createdAtMs)) / added;
    const timesMs = Array.from({ length: Math.min(added, LOOP_CRASHES) }, (_, age) => Math.round(lastMs - age * gapMs));
    tracked[id] = { count, timesMs: [...before.timesMs, ...timesMs.reverse()].slice(-LOOP_CRASHES) };
  }
  return Object.keys(tracked).length > 0 ? tracked : undefined;
}

/**
 * Returns the crashes that show a loop which began before `watchedSinceMs`. Later restarts are left to the controller,
 * which knows whether an operation caused them. Those that ended before the deploy settled are no loop either.
 */
export function listUnwatchedCrashes(applied: Applied, restarts: Restarts, watchedSinceMs: number): readonly Crash[] {
  return Object.entries(restarts)
    .filter(([, { timesMs }]) => Math.min(...timesMs) < watchedSinceMs && Math.max(...timesMs) > applied.atMs)
    .flatMap(([instance, { timesMs }]) => timesMs.map((atMs) => ({ instance, atMs, exitCode: null })));
}
