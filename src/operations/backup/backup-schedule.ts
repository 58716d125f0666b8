// Decides when a stack's scheduled backup is due, and reports its backup status from the stored state.
import type { Fault } from '../../core/fault.ts';
import { backoffMs, DISRUPTIVE_BACKOFF } from '../../core/status/backoff.ts';
import { isDue, nextRunMs } from '../../core/status/schedule.ts';
import type { FailingBackup, LastBackup, StoredBackupSchedule } from '../../state/records/backup.ts';
import { getLastDrillTime, getLastVerifyTime } from '../archive/verification-records.ts';
import type { OperationContext } from '../context.ts';
import type { Dependencies } from '../dependencies.ts';
import type { FleetSnapshot } from '../source/fleet-reader.ts';
import { lastBackupKey } from './backup-record.ts';
import { getBackupSettings } from './backup-settings.ts';

export interface BackupStatus {
  /** The cron expression in UTC, or null if no controller has recorded a schedule. */
  readonly schedule: string | null;
  readonly nextMs: number | null;
  readonly last: (LastBackup & { readonly readAtMs: number | null; readonly verifiedAtMs: number | null }) | null;
  readonly failing: FailingBackup | null;
}

const failingKey = (stack: string): string => `backup-failing/${stack}`;
const scheduleKey = (stack: string): string => `backup-schedule/${stack}`;

const getLastBackup = ({ store }: Dependencies, stack: string): LastBackup | null =>
  (store.value(lastBackupKey(stack)) as LastBackup | undefined) ?? null;
const getStoredSchedule = ({ store }: Dependencies, stack: string): StoredBackupSchedule | null =>
  (store.value(scheduleKey(stack)) as StoredBackupSchedule | undefined) ?? null;
const getFailures = ({ store }: Dependencies, stack: string): FailingBackup | null =>
  (store.value(failingKey(stack)) as FailingBackup | undefined) ?? null;

/** Returns null if the stack has no schedule or is not deployed. An invalid stack keeps its deployed schedule. */
async function resolveSchedule(ctx: OperationContext, snapshot: FleetSnapshot, name: string): Promise<string | null> {
  const { store } = ctx.deps;
  const declared = snapshot.fleet.stacks.get(name);
  if (declared) {
    const { schedule } = getBackupSettings(declared);
    return schedule !== undefined && store.applied(name) ? schedule : null;
  }
  const applied = snapshot.fleet.broken.has(name) ? store.applied(name) : null;
  if (!applied) return null;
  const deployedSnapshot = await ctx.reader.read(applied.revision).catch(() => null);
  const deployed = deployedSnapshot?.fleet.stacks.get(name);
  return (deployed && getBackupSettings(deployed).schedule) ?? null;
}

/** A stack's first backup is due at the first scheduled time after the controller recorded its schedule. */
export async function isBackupDue(ctx: OperationContext, snapshot: FleetSnapshot, name: string): Promise<boolean> {
  const { deps } = ctx;
  const { store, clock } = deps;
  const schedule = await resolveSchedule(ctx, snapshot, name);
  let stored = getStoredSchedule(deps, name);
  if (schedule === null) {
    if (stored) store.deleteValue(scheduleKey(name));
    return false;
  }
  const nowMs = clock.nowMs();
  if (stored?.schedule !== schedule) {
    stored = { schedule, sinceMs: stored?.sinceMs ?? nowMs };
    store.putValue(scheduleKey(name), stored);
  }
  const sinceMs = getLastBackup(deps, name)?.atMs ?? stored.sinceMs;
  return isDue(schedule, sinceMs, nowMs) && (getFailures(deps, name)?.nextMs ?? 0) <= nowMs;
}

/** Returns true if the failure should be reported: it is the first one, or its error code has changed. */
export function recordBackupFailure({ deps }: OperationContext, name: string, fault: Fault): boolean {
  const { clock, store, redact } = deps;
  const previous = getFailures(deps, name);
  const failures = (previous?.failures ?? 0) + 1;
  const nowMs = clock.nowMs();
  const failing: FailingBackup = {
    failures,
    sinceMs: previous?.sinceMs ?? nowMs,
    nextMs: nowMs + backoffMs(failures, clock.random(), DISRUPTIVE_BACKOFF),
    code: fault.code,
    message: redact(fault.message),
  };
  store.putValue(failingKey(name), failing);
  return previous?.code !== fault.code;
}

export const clearBackupFailures = ({ deps: { store } }: OperationContext, name: string): void =>
  store.deleteValue(failingKey(name));

/** Reads only the stored state. It contacts neither git nor the archive store. */
export function getBackupStatus({ deps }: OperationContext, name: string): BackupStatus | null {
  const last = getLastBackup(deps, name);
  const failing = getFailures(deps, name);
  const schedule = getStoredSchedule(deps, name)?.schedule ?? null;
  if (last === null && failing === null && schedule === null) return null;
  return {
    schedule,
    nextMs: schedule === null ? null : nextRunMs(schedule, deps.clock.nowMs()),
    last: last && {
      ...last,
      readAtMs: getLastVerifyTime(deps, last.archive),
      verifiedAtMs: getLastDrillTime(deps, last.archive),
    },
    failing,
  };
}
