// Decides when a stack's scheduled drill is due, and reports its drill status from the stored state.
import type { Fault } from '../../../core/fault.ts';
import { backoffMs, DISRUPTIVE_BACKOFF } from '../../../core/status/backoff.ts';
import { isDue, nextRunMs } from '../../../core/status/schedule.ts';
import type { LastDrill, StoredDrillSchedule } from '../../../state/records/drill.ts';
import { lastBackupKey } from '../../backup/backup-record.ts';
import { getBackupSettings } from '../../backup/backup-settings.ts';
import type { OperationContext } from '../../context.ts';
import type { Dependencies } from '../../dependencies.ts';
import type { FleetSnapshot } from '../../source/fleet-reader.ts';
import { getLastDrill, lastVerifiedKey } from './drill-record.ts';

export interface DrillStatus {
  /** The cron expression in UTC, or null if no controller has recorded a schedule. */
  readonly schedule: string | null;
  readonly nextMs: number | null;
  readonly last: LastDrill | null;
  /** The archive and time of the last successful drill. */
  readonly verified: { readonly archive: string; readonly atMs: number } | null;
}

const scheduleKey = (stack: string): string => `drill-schedule/${stack}`;
const getStoredSchedule = ({ store }: Dependencies, stack: string): StoredDrillSchedule | null =>
  (store.value(scheduleKey(stack)) as StoredDrillSchedule | undefined) ?? null;

/**
 * The first drill is due at the first scheduled time after the schedule was recorded, provided that a backup exists.
 */
export function isDrillDue({ deps }: OperationContext, snapshot: FleetSnapshot, name: string): boolean {
  const { store, clock } = deps;
  const declared = snapshot.fleet.stacks.get(name);
  // Unlike a backup, a drill can wait until an invalid stack has been fixed.
  if (!declared) return false;
  const schedule = getBackupSettings(declared).drill?.schedule;
  let stored = getStoredSchedule(deps, name);
  if (schedule === undefined) {
    if (stored) store.deleteValue(scheduleKey(name));
    return false;
  }
  const nowMs = clock.nowMs();
  if (stored?.schedule !== schedule) {
    stored = { schedule, sinceMs: stored?.sinceMs ?? nowMs, failures: 0, nextMs: 0 };
    store.putValue(scheduleKey(name), stored);
  }
  if (store.value(lastBackupKey(name)) === undefined) return false;
  const last = getLastDrill(store, name);
  const sinceMs = last?.outcome === 'verified' ? last.atMs : stored.failures > 0 ? 0 : (last?.atMs ?? stored.sinceMs);
  return isDue(schedule, Math.max(sinceMs, stored.sinceMs), nowMs) && stored.nextMs <= nowMs;
}

export function updateDrillBackoff({ deps }: OperationContext, name: string, fault: Fault | null): void {
  const { store, clock } = deps;
  const stored = getStoredSchedule(deps, name);
  if (!stored) return;
  const failures = fault === null ? 0 : stored.failures + 1;
  const nextMs = fault === null ? 0 : clock.nowMs() + backoffMs(failures, clock.random(), DISRUPTIVE_BACKOFF);
  store.putValue(scheduleKey(name), { ...stored, failures, nextMs });
}

/** Returns null if the stack has neither a drill schedule nor a past drill. */
export function getDrillStatus({ deps }: OperationContext, name: string): DrillStatus | null {
  const { store, clock } = deps;
  const last = getLastDrill(store, name);
  const schedule = getStoredSchedule(deps, name)?.schedule ?? null;
  if (last === null && schedule === null) return null;
  const verified = (store.value(lastVerifiedKey(name)) as DrillStatus['verified'] | undefined) ?? null;
  return { schedule, nextMs: schedule === null ? null : nextRunMs(schedule, clock.nowMs()), last, verified };
}
