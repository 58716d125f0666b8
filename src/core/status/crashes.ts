// Tells a service that keeps crashing from one that crashed once. Between two crashes, both look healthy.
import { plural } from '../plural.ts';

export interface Crash {
  /** The container's ID, or the slot of a Swarm service. */
  readonly instance: string;
  readonly atMs: number;
  /** Null if a Swarm task failed before it had a container, or if nobody saw the exit. */
  readonly exitCode: number | null;
  readonly oomKilled?: true;
}

export const LOOP_CRASHES = 3;
export const LOOP_WINDOW_MS = 15 * 60_000;
const MIN_QUIET_MS = 30_000;
/** How long a crash is remembered. This is longer than the time for which its heal counts towards persistent drift. */
const KEPT_MS = 2 * 60 * 60_000;
const MAX_KEPT = 100;

/** `crashes` and the result have the oldest first. */
export const addCrash = (crashes: readonly Crash[], crash: Crash): readonly Crash[] =>
  [...crashes.filter(({ atMs }) => crash.atMs - atMs < KEPT_MS), crash].slice(-MAX_KEPT);

/**
 * Returns when the crash loop of one instance ends unless it crashes again, or 0 if its last crashes are no loop. The
 * instance must run clearly longer than the gaps between those crashes, so that a slow loop is reported as one problem
 * and a fast one ends soon.
 */
function findLoopEnd(crashes: readonly Crash[]): number {
  const times = crashes.slice(-LOOP_CRASHES).map(({ atMs }) => atMs);
  const [first = 0, last = 0] = [times[0], times.at(-1)];
  if (times.length < LOOP_CRASHES || last - first > LOOP_WINDOW_MS) return 0;
  const gaps = times.slice(1).map((atMs, index) => atMs - (times[index] ?? atMs));
  return last + Math.max(MIN_QUIET_MS, 2 * Math.max(...gaps));
}

const groupByInstance = (crashes: readonly Crash[]) => [...Map.groupBy(crashes, ({ instance }) => instance).values()];

/** Describes the loop that one of the instances is in, or returns null. */
export function describeCrashLoop(crashes: readonly Crash[], nowMs: number): string | null {
  const looping = groupByInstance(crashes).find((own) => findLoopEnd(own) > nowMs) ?? [];
  const last = looping.at(-1);
  if (!last) return null;
  const count = looping.filter(({ atMs }) => last.atMs - atMs <= LOOP_WINDOW_MS).length;
  const exit = last.exitCode === null ? '' : `, the last with exit code ${last.exitCode}`;
  return `keeps crashing: ${plural(count, 'time')} within ${LOOP_WINDOW_MS / 60_000} minutes${exit}${last.oomKilled ? ' (out of memory)' : ''}`;
}

export const hasLoopedRecently = (crashes: readonly Crash[], nowMs: number): boolean =>
  groupByInstance(crashes).some((own) => findLoopEnd(own) > 0 && nowMs - findLoopEnd(own) < KEPT_MS);
