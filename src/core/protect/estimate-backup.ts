// Estimates the space that a stack's archives will take, and how long its backup stops services.
import type { RetentionPolicy } from '../archive/retention.ts';
import { nextRunMs, type Schedule, toZonedSchedule, validateSchedule } from '../status/schedule.ts';
import type { ExpectedStop, SpaceEstimate, StopCondition } from './report.ts';

const DAY_MS = 86_400_000;
/** Without `keep` the store grows for ever, so the estimate covers this long. */
export const UNLIMITED_DAYS = 365;
/** The share of a library's bytes that is assumed to be new each day. Nothing can measure it before the first backups. */
export const DAILY_CHANGE = 0.01;
/** What one core copies from a common disk. */
const READ_BYTES_PER_MS = 100_000;
const SAMPLED_RUNS = 14;

/** A part of a backup's data, all of which is stored in the same way and changes in the same way. */
export interface DataShare {
  readonly sizeBytes: number;
  /** `database` files and dumps change throughout, `library` files are only added, and other `files` may do either. */
  readonly kind: 'database' | 'library' | 'files';
  readonly isInRestic: boolean;
  /** A dump is made while its server runs. */
  readonly isDumped: boolean;
  /** False on a file system such as NFS or ZFS, where a scan does not prove that nothing has changed. */
  readonly showsChanges: boolean;
}

/** The archives that retention keeps once it is full. */
export interface History {
  readonly archives: number;
  /** The age of the oldest. */
  readonly days: number;
}

/**
 * Estimates how many archives retention keeps, and how far they reach back. The rules of `keep` overlap, because one
 * archive can be the last, the daily and the weekly one. `nowMs` is only the time from which the schedule is sampled.
 */
export function estimateHistory(
  schedule: Schedule | undefined,
  keep: RetentionPolicy | undefined,
  nowMs: number,
): History {
  const gapDays = schedule === undefined ? null : measureGapDays(schedule, nowMs);
  if (!keep)
    return gapDays === null
      ? { archives: 1, days: 0 }
      : { archives: Math.ceil(UNLIMITED_DAYS / gapDays), days: UNLIMITED_DAYS };
  const gap = gapDays ?? 1;
  const { last = 0, hourly = 0, daily = 0, weekly = 0, monthly = 0 } = keep;
  let [archives, days] = [last, last * gap];
  // Over this many days, the rules so far keep the last archive of every day.
  let denseDays = days;
  for (const [count, period] of [
    [hourly, 1 / 24],
    [daily, 1],
    [weekly, 7],
    [monthly, 30],
  ] as const) {
    const step = Math.max(gap, period);
    const shared = archives === 0 ? 0 : Math.max(1, Math.floor(denseDays / step));
    archives += Math.max(0, count - shared);
    days = Math.max(days, count * step);
    if (step <= Math.max(gap, 1)) denseDays = days;
  }
  return { archives: Math.max(1, archives), days };
}

/** Returns the mean time between two runs, or null if the schedule does not run that often. */
function measureGapDays(schedule: Schedule, nowMs: number): number | null {
  // The schedule comes from a checkout, so nothing has checked it yet.
  const { cron } = toZonedSchedule(schedule);
  if (validateSchedule(cron, nowMs) !== null) return null;
  const firstMs = nextRunMs(cron, nowMs);
  let lastMs = firstMs;
  for (let run = 0; run < SAMPLED_RUNS && lastMs !== null; run++) lastMs = nextRunMs(cron, lastMs);
  return firstMs === null || lastMs === null ? null : (lastMs - firstMs) / SAMPLED_RUNS / DAY_MS;
}

/** What the main archive store already has of the stack. */
export interface StoredArchives {
  readonly count: number;
  readonly isLastInRestic: boolean;
}

/** Retention runs after a backup, so one more archive than it keeps must fit. */
export function estimateSpace(shares: readonly DataShare[], history: History, stored: StoredArchives): SpaceEstimate {
  const space = { totalBytes: 0, remainingBytes: 0, nextBytes: 0 };
  const toCome = 1 + Math.max(0, history.archives - stored.count);
  for (const { sizeBytes, kind, isInRestic } of shares)
    if (isInRestic && kind !== 'database') {
      const growth = Math.min(history.archives, DAILY_CHANGE * history.days);
      const first = stored.isLastInRestic ? 0 : 1;
      space.totalBytes += Math.round(sizeBytes * (1 + growth));
      space.remainingBytes += Math.round(
        sizeBytes * (first + Math.max(DAILY_CHANGE, growth * Math.min(1, toCome / history.archives))),
      );
      space.nextBytes += Math.round(sizeBytes * Math.max(first, DAILY_CHANGE));
    } else {
      space.totalBytes += sizeBytes * (1 + history.archives);
      space.remainingBytes += sizeBytes * toCome;
      space.nextBytes += sizeBytes;
    }
  return space;
}

/** When a service is stopped, going by its `quiesce` setting and by what is known of it. */
export type StopNeed = Exclude<StopCondition, 'likely'>;

/** From the most stops to the fewest. */
const CONDITIONS: readonly StopCondition[] = ['always', 'until-proven', 'likely', 'if-data-changes'];

export interface StopFacts {
  /** The services that the backup may stop or pause. */
  readonly services: ReadonlyMap<string, StopNeed>;
  readonly shares: readonly DataShare[];
  /** Whether the last backup had to stop services, because files kept changing. */
  readonly keptChanging: boolean;
}

/** Returns null if the backup stops nothing. */
export function estimateStop({ services, shares, keptChanging }: StopFacts): ExpectedStop | null {
  if (services.size === 0) return null;
  const files = shares.filter(({ isDumped }) => !isDumped);
  const judge = (need: StopNeed): StopCondition => {
    if (!files.every(({ showsChanges }) => showsChanges)) return 'always';
    return need === 'if-data-changes' && keptChanging ? 'likely' : need;
  };
  const conditions = Object.fromEntries([...services].map(([service, need]) => [service, judge(need)]));
  // Of a library, only the new files are read during the stop, if anything can tell which they are.
  const readBytes = files.reduce(
    (sum, { sizeBytes, kind, isInRestic, showsChanges }) =>
      sum + sizeBytes * (kind === 'library' && (isInRestic || showsChanges) ? DAILY_CHANGE : 1),
    0,
  );
  return {
    when: CONDITIONS.find((when) => Object.values(conditions).includes(when)) ?? 'always',
    services: conditions,
    copyMs: Math.ceil(readBytes / READ_BYTES_PER_MS),
  };
}
