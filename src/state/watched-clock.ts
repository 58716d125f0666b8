// Reads the clock for the decisions that delete data by its age, and stores and reports the jumps that it finds.

import { FLEET } from '../core/state/stack-id.ts';
import { type ClockJump, listOtherTimes, observeClock, type WatchedClock } from '../core/status/clock-jumps.ts';
import type { StackEvent } from '../core/status/event.ts';
import { CLOCK_TOLERANCE_MS, hasElapsed } from '../core/status/stored-times.ts';
import { publishEvent } from './event-bus.ts';
import type { State } from './state.ts';

type ClockReader = Parameters<typeof publishEvent>[0] & {
  readonly state: State;
  readonly settings: { readonly owner: string };
};

/**
 * Stores the time on behalf of a controller, and returns the event of a new jump. `isWatching` says whether this
 * process will go on doing so.
 */
export function recordClock(deps: ClockReader, isWatching: boolean): StackEvent | null {
  const { state, clock, settings } = deps;
  const nowMs = clock.nowMs();
  const watcher = isWatching ? settings.owner : null;
  const last = state.controller.watchedClock.get();
  const seen = last ? observeClock(last, nowMs, settings.owner) : { seenAtMs: nowMs, jumps: [] };
  return storeClock(deps, last, { ...seen, watcher });
}

/** Lists the times that may be right instead of the clock's. It is empty unless the clock has jumped lately. */
export function readOtherTimes(deps: ClockReader): readonly number[] {
  const last = deps.state.controller.watchedClock.get();
  if (last === null) return [];
  const seen = observeClock(last, deps.clock.nowMs(), deps.settings.owner);
  try {
    // A running controller leaves this to its next `recordClock`, whose caller also logs the jump.
    if (last.watcher !== deps.settings.owner) storeClock(deps, last, seen);
  } catch {
    // A full disk must not stop the retention that would free it. The next reading finds the same jump.
  }
  return listOtherTimes(seen);
}

/** Returns the earliest time that it may be now. Compare it with the end of a grace period before deleting data. */
export const readEarliestNowMs = (deps: ClockReader): number => Math.min(deps.clock.nowMs(), ...readOtherTimes(deps));

function storeClock(deps: ClockReader, last: WatchedClock | null, seen: WatchedClock): StackEvent | null {
  if (last?.watcher === seen.watcher && !hasElapsed(last.seenAtMs, CLOCK_TOLERANCE_MS, seen.seenAtMs)) return null;
  deps.state.controller.watchedClock.put(seen, 'soon');
  const jump = seen.jumps.find(({ fromMs, toMs }) => fromMs === last?.seenAtMs && toMs === seen.seenAtMs);
  if (!jump) return null;
  // A downtime is the usual reason for a gap between two processes, and needs nobody's attention.
  const mayBeDowntime = jump.toMs > jump.fromMs && last?.watcher !== deps.settings.owner;
  const level = mayBeDowntime ? 'info' : 'warning';
  return publishEvent(deps, { stack: FLEET, level, reason: 'ClockJumped', message: describeJump(jump), revision: '' });
}

function describeJump({ fromMs, toMs }: ClockJump): string {
  const span = `from ${new Date(fromMs).toISOString()} to ${new Date(toMs).toISOString()}`;
  if (toMs < fromMs)
    return `the clock was set back ${span}, so earlier backups may be dated in the future; backups go on, but check the host's time`;
  return `the clock jumped, or Windlass did not run, ${span}; for a week, that time does not count toward the age of any data`;
}
