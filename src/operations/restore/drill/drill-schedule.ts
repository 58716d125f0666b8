// Decides when a stack's scheduled drill is due, and reports its drill status from the stored state.
import type { Fault } from '../../../core/fault.ts';
import { backoffMs, DISRUPTIVE_BACKOFF } from '../../../core/status/backoff.ts';
import { describeSchedule, isDue, isSameSchedule, type ScheduleStatus } from '../../../core/status/schedule.ts';
import type { LastDrill } from '../../../state/records/drill.ts';
import { getBackupSettings } from '../../archive/backup-settings.ts';
import type { OperationContext } from '../../context.ts';
import type { FleetSnapshot } from '../../source/fleet-reader.ts';

export interface DrillStatus extends ScheduleStatus {
  readonly last: LastDrill | null;
  /** The archive and time of the last successful drill. */
  readonly verified: { readonly archive: string; readonly atMs: number } | null;
}

/**
 * The first drill is due at the first scheduled time after the schedule was recorded, provided that a backup exists.
 */
export function isDrillDue({ deps }: OperationContext, snapshot: FleetSnapshot, name: string): boolean {
  const { state, clock } = deps;
  const declared = snapshot.fleet.stacks.get(name);
  // Unlike a backup, a drill can wait until an invalid stack has been fixed.
  if (!declared) return false;
  const schedule = getBackupSettings(declared).drill?.schedule;
  let stored = deps.state.stack.drillSchedules.get(name);
  if (schedule === undefined) {
    if (stored) state.stack.drillSchedules.delete(name);
    return false;
  }
  const nowMs = clock.nowMs();
  if (!stored || !isSameSchedule(stored.schedule, schedule)) {
    stored = { schedule, sinceMs: stored?.sinceMs ?? nowMs, failures: 0, nextMs: 0 };
    state.stack.drillSchedules.put(name, stored);
  }
  if (state.stack.lastBackups.get(name) === null) return false;
  const last = state.stack.lastDrills.get(name);
  const sinceMs = last?.outcome === 'verified' ? last.atMs : stored.failures > 0 ? 0 : (last?.atMs ?? stored.sinceMs);
  return isDue(schedule, Math.max(sinceMs, stored.sinceMs), nowMs) && stored.nextMs <= nowMs;
}

export function updateDrillBackoff({ deps }: OperationContext, name: string, fault: Fault | null): void {
  const { state, clock } = deps;
  const stored = deps.state.stack.drillSchedules.get(name);
  if (!stored) return;
  const failures = fault === null ? 0 : stored.failures + 1;
  const nextMs = fault === null ? 0 : clock.nowMs() + backoffMs(failures, clock.random(), DISRUPTIVE_BACKOFF);
  state.stack.drillSchedules.put(name, { ...stored, failures, nextMs });
}

/** Returns null if the stack has neither a drill schedule nor a past drill. */
export function getDrillStatus({ deps }: OperationContext, name: string): DrillStatus | null {
  const { state, clock } = deps;
  const last = state.stack.lastDrills.get(name);
  const schedule = deps.state.stack.drillSchedules.get(name)?.schedule;
  if (last === null && schedule === undefined) return null;
  const verified = state.stack.lastPassedDrills.get(name);
  return { ...describeSchedule(schedule, clock.nowMs()), last, verified };
}
