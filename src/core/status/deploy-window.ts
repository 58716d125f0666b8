// Checks whether a deploy window is open. A window lasts its duration in elapsed time, even across a daylight saving
// change.
import { getErrorMessage } from '../fault.ts';
import type { Outcome } from './outcome.ts';
import { parseSchedule, validateSchedule } from './schedule.ts';

export interface DeployWindow {
  /** The cron expression for the times at which the window opens. */
  readonly allow?: string;
  /** The cron expression for the start of a freeze, which closes all other windows. A window has this or `allow`. */
  readonly deny?: string;
  /** Marks a freeze of fleet.yaml among a stack's windows. */
  readonly isFleetWide?: true;
  readonly durationMs: number;
  /** An IANA time zone name. */
  readonly timezone: string;
}

export interface WindowState {
  readonly open: boolean;
  /** The next opening, or null if there is none. While the window is open, this is the time of the query. */
  readonly nextOpenMs: number | null;
  /** Set if the search gave up at `nextOpenMs`, and the window may stay closed for longer. */
  readonly isLowerBound?: true;
}

/** Limits the search for the next open window, because freezes may follow each other for ever. */
const MAX_SEARCH_STEPS = 100;
const MINUTE_MS = 60_000;

/** Returns why a window is invalid, or null. */
export function validateWindow(window: DeployWindow): string | null {
  if ((window.allow === undefined) === (window.deny === undefined)) return 'expected either `allow` or `deny`';
  if (!Number.isFinite(window.durationMs) || window.durationMs <= 0) return 'the duration must be greater than zero';
  if (!isTimezone(window.timezone)) return `unknown time zone '${window.timezone}'`;
  try {
    parseSchedule(window.allow ?? window.deny ?? '', window.timezone);
    // A freeze that never begins protects nothing, whereas a window that never opens leaves all deploys to `apply`.
    return window.deny === undefined ? null : validateSchedule(window.deny);
  } catch (error) {
    return getErrorMessage(error).replace(/^CronPattern: /, '');
  }
}

export function isTimezone(name: string): boolean {
  try {
    return new Intl.DateTimeFormat('en', { timeZone: name }) !== null;
  } catch {
    return false;
  }
}

export const isFreeze = ({ deny }: DeployWindow): boolean => deny !== undefined;

export const omitFleetFreezes = (windows: readonly DeployWindow[]): readonly DeployWindow[] =>
  windows.filter(({ isFleetWide }) => !isFleetWide);

/** The `allow` windows of `own` replace the inherited ones. Freezes add up. */
export const selectWindows = (
  own: readonly DeployWindow[],
  inherited: readonly DeployWindow[],
): readonly DeployWindow[] => [...own, ...(own.every(isFreeze) ? inherited : inherited.filter(isFreeze))];

/**
 * Deploys are allowed outside all freezes, when any other window is open or there are none. Each list of `others` must
 * allow them at the same time. Throws for a window that `validateWindow` rejects.
 */
export function checkDeployWindows(
  windows: readonly DeployWindow[],
  atMs: number,
  others: readonly (readonly DeployWindow[])[] = [],
): WindowState {
  let candidateMs = atMs;
  for (let step = 0; step < MAX_SEARCH_STEPS; step++) {
    const nextMs = Math.max(...[windows, ...others].map((list) => skipClosedTime(list, candidateMs)));
    if (nextMs === candidateMs) return { open: nextMs === atMs, nextOpenMs: nextMs };
    if (!Number.isFinite(nextMs)) return { open: false, nextOpenMs: null };
    candidateMs = nextMs;
  }
  return { open: false, nextOpenMs: candidateMs, isLowerBound: true };
}

/** Returns `atMs` if deploys are allowed then, and otherwise a later time before which they are not. */
function skipClosedTime(windows: readonly DeployWindow[], atMs: number): number {
  // A window is open if it opened less than `durationMs` ago. Otherwise that opening is the next one.
  const openings = windows.flatMap((window) => (isFreeze(window) ? [] : findStart(window, atMs - window.durationMs)));
  const ends = windows.filter(isFreeze).map((freeze) => findFreezeEnd(freeze, atMs));
  return Math.max(atMs, openings.length > 0 ? Math.min(...openings) : atMs, ...ends);
}

const findStart = ({ allow, deny, timezone }: DeployWindow, afterMs: number): number =>
  parseSchedule(allow ?? deny ?? '', timezone)
    .cron.nextRun(new Date(afterMs))
    ?.getTime() ?? Number.POSITIVE_INFINITY;

/**
 * Returns the end of the freeze that is in effect at `atMs`, or `atMs` if none is. If the freeze started again in the
 * last minute, the end counts from that start, so that the search does not advance minute by minute.
 */
function findFreezeEnd(freeze: DeployWindow, atMs: number): number {
  const firstMs = findStart(freeze, atMs - freeze.durationMs);
  if (firstMs > atMs) return atMs;
  const recentMs = findStart(freeze, atMs - MINUTE_MS);
  return Math.max(firstMs, recentMs <= atMs ? recentMs : 0) + freeze.durationMs;
}

export const toWindowOutcome = ({ nextOpenMs, isLowerBound }: WindowState): Outcome => ({
  kind: 'outside-window',
  nextOpenMs: nextOpenMs ?? 0,
  ...(isLowerBound && { isLowerBound }),
});

/** Returns null while deploys are allowed. */
export function describeClosedWindow(windows: readonly DeployWindow[], atMs: number): string | null {
  const { open, nextOpenMs, isLowerBound } = checkDeployWindows(windows, atMs);
  if (open) return null;
  if (nextOpenMs === null) return 'the deploy window is closed, and will not open again';
  return `the deploy window is closed until ${new Date(nextOpenMs).toISOString()}${isLowerBound ? ' or later' : ''}`;
}
