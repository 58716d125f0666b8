// Decides when a stack's scheduled drill is due, and reports its drill status from the stored state.
import type { Fault } from '../../../core/fault.ts';
import type { LoadedStack } from '../../../core/spec/loaded.ts';
import { backoffMs, DISRUPTIVE_BACKOFF } from '../../../core/status/backoff.ts';
import {
  describeSchedule,
  findLastMs,
  isSameSchedule,
  judgeSchedule,
  type ScheduleStatus,
  type ScheduleVerdict,
} from '../../../core/status/schedule.ts';
import { listActivities } from '../../../state/activities.ts';
import type { LastDrill } from '../../../state/records/drill.ts';
import { getBackupSettings } from '../../archive/backup-settings.ts';
import { ignoresDefaults } from '../../backup/backup-schedule.ts';
import type { OperationContext } from '../../context.ts';
import type { Dependencies } from '../../dependencies.ts';
import type { FleetSnapshot } from '../../source/fleet-reader.ts';

export interface DrillStatus extends ScheduleStatus {
  readonly last: LastDrill | null;
  /** The archive and time of the last successful drill. */
  readonly verified: { readonly archive: string; readonly atMs: number } | null;
  /** The scheduled time that was missed. Absent unless a drill is overdue. */
  readonly overdueSinceMs?: number;
}

/** Stores the schedule that git has for the stack, and writes nothing if that is unchanged. */
export function recordDrillSchedule(deps: Dependencies, declared: LoadedStack): void {
  const { state, clock } = deps;
  const { drillSchedules, lastBackups } = state.stack;
  const { name } = declared;
  const schedule = ignoresDefaults(deps, declared) ? undefined : getBackupSettings(declared).drill?.schedule;
  const stored = drillSchedules.get(name);
  if (schedule === undefined) return void (stored && drillSchedules.delete(name));
  const backedUpAtMs = stored?.backedUpAtMs ?? lastBackups.get(name)?.atMs;
  const isKnown = stored !== null && isSameSchedule(stored.schedule, schedule);
  if (isKnown && backedUpAtMs === stored.backedUpAtMs) return;
  drillSchedules.put(name, {
    ...(isKnown ? stored : { schedule, sinceMs: stored?.sinceMs ?? clock.nowMs(), failures: 0, nextMs: 0 }),
    ...(stored && !isKnown && { changedAtMs: clock.nowMs() }),
    ...(backedUpAtMs !== undefined && { backedUpAtMs }),
  });
}

/** The first drill is due at the first scheduled time after the schedule was recorded, provided that a backup exists. */
function judgeDrills(deps: Dependencies, name: string): ScheduleVerdict | null {
  const { state, clock } = deps;
  const stored = state.stack.drillSchedules.get(name);
  const lastBackup = stored && state.stack.lastBackups.get(name);
  if (!stored || !lastBackup) return null;
  const last = state.stack.lastDrills.get(name);
  // A scheduled drill that has failed stays due, so that it is retried.
  const usedAtMs = last?.outcome === 'failed' && stored.failures > 0 ? 0 : (last?.atMs ?? 0);
  return judgeSchedule(stored.schedule, clock.nowMs(), {
    lastMs: findLastMs(stored.schedule, [usedAtMs, stored.sinceMs, stored.skipsUntilMs], clock.nowMs()),
    durationMs: last?.durationMs ?? 0,
    retryAtMs: stored.nextMs,
    triedAtMs: Math.max(last?.atMs ?? 0, stored.backedUpAtMs ?? lastBackup.atMs, stored.changedAtMs ?? 0),
    isUnderWay: () => listActivities(deps, name).some(({ kind }) => kind === 'drill'),
  });
}

export function isDrillDue({ deps }: OperationContext, snapshot: FleetSnapshot, name: string): boolean {
  const declared = snapshot.fleet.stacks.get(name);
  // Unlike a backup, a drill can wait until an invalid stack has been fixed.
  if (!declared) return false;
  recordDrillSchedule(deps, declared);
  return judgeDrills(deps, name)?.isDue === true;
}

export function updateDrillBackoff({ deps }: OperationContext, name: string, fault: Fault | null): void {
  const { state, clock } = deps;
  const stored = deps.state.stack.drillSchedules.get(name);
  if (!stored) return;
  const failures = fault === null ? 0 : stored.failures + 1;
  const nextMs = fault === null ? 0 : clock.nowMs() + backoffMs(failures, clock.random(), DISRUPTIVE_BACKOFF);
  state.stack.drillSchedules.put(name, { ...stored, failures, nextMs });
}

/** Drops the drill that is due, so that the next one runs at the next scheduled time. */
export function skipDueDrill({ state, clock }: Dependencies, name: string): void {
  const stored = state.stack.drillSchedules.get(name);
  if (stored) state.stack.drillSchedules.put(name, { ...stored, skipsUntilMs: clock.nowMs() });
}

/** Returns null if the stack has neither a drill schedule nor a past drill. */
export function getDrillStatus({ deps }: Pick<OperationContext, 'deps'>, name: string): DrillStatus | null {
  const { state, clock } = deps;
  const last = state.stack.lastDrills.get(name);
  const schedule = deps.state.stack.drillSchedules.get(name)?.schedule;
  if (last === null && schedule === undefined) return null;
  const verified = state.stack.lastPassedDrills.get(name);
  const overdueSinceMs = judgeDrills(deps, name)?.overdueSinceMs ?? null;
  return {
    ...describeSchedule(schedule, clock.nowMs()),
    last,
    verified,
    ...(overdueSinceMs !== null && { overdueSinceMs }),
  };
}
