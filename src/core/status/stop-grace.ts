// Tells deliberate stops from crashes, so that healing can wait for a backup tool that has stopped or paused a
// container.
import type { ObservedContainer } from '../state/observed.ts';

/** When each deliberately stopped or paused container was stopped, by `getStopKey`. */
export type StopTimes = Readonly<Record<string, number>>;

const EXIT_SIGTERM = 143;

/** The start time is included, so that a container that was started and stopped again gets a new grace period. */
export const getStopKey = ({ id, state, detail }: ObservedContainer): string =>
  `${id}/${state}/${detail?.startedAt ?? ''}`;

/** A stop that happened while no controller was watching has to be inferred from how the container ended. */
export function isStoppedDeliberately({ state, stoppedByHand, exitCode, detail }: ObservedContainer): boolean {
  if (state === 'paused') return true;
  if (state !== 'exited') return false;
  if (stoppedByHand) return true;
  if (!detail || detail.oomKilled || detail.error !== '') return false;
  // With these policies, the engine itself would have restarted the container after a crash.
  return /^(always|unless-stopped)$/.test(detail.resources.restart) || exitCode === 0 || exitCode === EXIT_SIGTERM;
}

/**
 * Returns when each deliberately stopped or paused container was stopped. `known` is the previous result, which is
 * needed because the engine does not record when a container was paused.
 */
export function listStopTimes(containers: readonly ObservedContainer[], known: StopTimes, nowMs: number): StopTimes {
  const times: Record<string, number> = {};
  for (const container of containers) {
    const key = getStopKey(container);
    if (known[key] === undefined && !isStoppedDeliberately(container)) continue;
    const finishedMs = container.state === 'exited' ? Date.parse(container.detail?.finishedAt ?? '') : Number.NaN;
    times[key] = known[key] ?? (finishedMs > 0 ? Math.min(finishedMs, nowMs) : nowMs);
  }
  return times;
}
