// Checks whether a deploy window is open. A window lasts its duration in elapsed time, even across a daylight saving
// change.
import { getErrorMessage } from '../fault.ts';
import { parseSchedule } from './schedule.ts';

export interface DeployWindow {
  /** The cron expression for the times at which the window opens. */
  readonly allow: string;
  readonly durationMs: number;
  /** An IANA time zone name. */
  readonly timezone: string;
}

export interface WindowState {
  readonly open: boolean;
  /** The next opening, or null if there is none. While the window is open, this is the time of the query. */
  readonly nextOpenMs: number | null;
}

/** Returns why a window is invalid, or null. */
export function validateWindow(window: DeployWindow): string | null {
  if (!Number.isFinite(window.durationMs) || window.durationMs <= 0) return 'the duration must be greater than zero';
  if (!isTimezone(window.timezone)) return `unknown time zone '${window.timezone}'`;
  try {
    parseSchedule(window.allow, window.timezone);
    return null;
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

/** Deploys are allowed when any window is open or there are none. Throws for a window that `validateWindow` rejects. */
export function checkDeployWindows(windows: readonly DeployWindow[], atMs: number): WindowState {
  if (windows.length === 0) return { open: true, nextOpenMs: atMs };
  let nextOpenMs: number | null = null;
  for (const window of windows) {
    const expression = parseSchedule(window.allow, window.timezone).cron;
    // A window is open if it opened less than `durationMs` ago.
    const opened = expression.nextRun(new Date(atMs - window.durationMs))?.getTime() ?? null;
    if (opened !== null && opened <= atMs) return { open: true, nextOpenMs: atMs };
    // Otherwise that opening is the next one.
    if (opened !== null && (nextOpenMs === null || opened < nextOpenMs)) nextOpenMs = opened;
  }
  return { open: false, nextOpenMs };
}
