// Decides when a stack's scheduled backup is due, and reports its backup status from the stored state.

import { sha256Hex } from '../../core/archive/canonical-json.ts';
import { type Fault, ignoreFault } from '../../core/fault.ts';
import type { LoadedStack } from '../../core/spec/loaded.ts';
import { backoffMs, DISRUPTIVE_BACKOFF } from '../../core/status/backoff.ts';
import {
  describeSchedule,
  findLastMs,
  isSameSchedule,
  judgeSchedule,
  nextRunMs,
  type Schedule,
  type ScheduleStatus,
  type ScheduleVerdict,
} from '../../core/status/schedule.ts';
import { isInFuture } from '../../core/status/stored-times.ts';
import { listActivities } from '../../state/activities.ts';
import { findInInventory, isInInventory } from '../../state/inventory.ts';
import type { FailingBackup, LastBackup, StoredBackupSchedule } from '../../state/records/backup.ts';
import { listUndeclaredApplied } from '../../state/undeclared-stacks.ts';
import { getBackupSettings } from '../archive/backup-settings.ts';
import { recordRetention } from '../archive/record-retention.ts';
import type { OperationContext } from '../context.ts';
import type { Dependencies } from '../dependencies.ts';
import { listReplacements } from '../lifecycle/replaced-copies.ts';
import type { FleetSnapshot } from '../source/fleet-reader.ts';
import { findBackupSubject } from './backup-subject.ts';
import { findFirstBackupMs, skipFirstBackup } from './first-backup.ts';

export interface BackupStatus extends ScheduleStatus {
  /**
   * The first of these states that applies, in the order listed. `pending` means that the stack has no backup yet.
   */
  readonly state: 'failing' | 'overdue' | 'pending' | 'partial' | 'ok';
  /** The scheduled time that was missed, or null if no backup is overdue. */
  readonly overdueSinceMs: number | null;
  /** Set if `nextMs` is the time of the first backup, which does not wait for the schedule. */
  readonly isAheadOfSchedule?: true;
  readonly last: (LastBackup & { readonly readAtMs: number | null; readonly verifiedAtMs: number | null }) | null;
  readonly failing: FailingBackup | null;
}

/** Whether the stack ignores the fleet's default schedules, which are meant only for stacks that have data. */
export const ignoresDefaults = ({ state }: Dependencies, stack: LoadedStack): boolean =>
  stack.inheritsBackupSchedule === true && state.stack.backupNeeds.get(stack.name)?.hasData === false;

export const getDeclaredSchedule = (deps: Dependencies, stack: LoadedStack): Schedule | null =>
  ignoresDefaults(deps, stack) ? null : (getBackupSettings(stack).schedule ?? null);

/**
 * Lists the stacks with a schedule that git no longer declares, and that are still deployed, as after a refused rename.
 * Their services go on writing, unless another stack has replaced them.
 */
export function listUnpruned(deps: Dependencies, { fleet }: FleetSnapshot): readonly string[] {
  return listUndeclaredApplied(deps.store, fleet)
    .map(({ stack }) => stack)
    .filter((stack) => deps.state.stack.backupSchedules.get(stack) !== null && !listReplacements(deps).has(stack));
}

/**
 * Returns null if the stack has no schedule or is not deployed. An invalid stack keeps its last schedule, as does a
 * moved one that git still declares on its old node. That may be newer than the deployed commit, since it needs no deploy.
 */
async function resolveSchedule(ctx: OperationContext, snapshot: FleetSnapshot, name: string): Promise<Schedule | null> {
  const declared = snapshot.fleet.stacks.get(name);
  const recorded = ctx.deps.state.stack.backupSchedules.get(name)?.schedule ?? null;
  if (declared) {
    const schedule = getDeclaredSchedule(ctx.deps, declared);
    if (schedule === null || !isInInventory(ctx.deps, name)) return null;
    // A schedule that is recorded stays, so that an outage of the node does not restart it.
    return recorded || (await findBackupSubject(ctx, name).catch(ignoreFault)) ? schedule : null;
  }
  const isMoved = [...listReplacements(ctx.deps).values()].includes(name);
  if (!snapshot.fleet.broken.has(name) && !isMoved)
    return listUnpruned(ctx.deps, snapshot).includes(name) ? recorded : null;
  const applied = findInInventory(ctx.deps, name);
  if (!applied) return null;
  if (recorded) return recorded;
  const deployedSnapshot = await ctx.reader.read(applied.revision).catch(() => null);
  const deployed = deployedSnapshot?.fleet.stacks.get(name);
  return deployed ? getDeclaredSchedule(ctx.deps, deployed) : null;
}

/** Stores the schedule, or deletes it if `schedule` is null. It writes nothing if the schedule is unchanged. */
export function recordBackupSchedule({ state, clock }: Dependencies, name: string, schedule: Schedule | null): void {
  const { backupSchedules, backupFailures, firstBackups, lastBackups } = state.stack;
  const stored = backupSchedules.get(name);
  const first = firstBackups.get(name);
  const hasArchive = lastBackups.get(name) !== null;
  if (schedule !== null && !stored && !hasArchive && first === null) firstBackups.put(name, 'wanted');
  if (first !== null && (hasArchive || (schedule === null && stored))) firstBackups.delete(name);
  const sinceMs = stored && !isInFuture(stored.sinceMs, clock.nowMs()) ? stored.sinceMs : clock.nowMs();
  const isChanged = schedule !== null && stored !== null && !isSameSchedule(stored.schedule, schedule);
  if (schedule !== null && (isChanged || stored?.sinceMs !== sinceMs))
    backupSchedules.put(name, { ...stored, schedule, sinceMs, ...(isChanged && { changedAtMs: clock.nowMs() }) });
  if (schedule !== null || !stored) return;
  backupSchedules.delete(name);
  backupFailures.delete(name);
}

export function recordFirstBackupTime(deps: Dependencies, name: string, declared: LoadedStack | undefined): void {
  const { backupSchedules } = deps.state.stack;
  const stored = backupSchedules.get(name);
  if (!stored) return;
  const { firstAtMs: recordedMs = null, ...rest } = stored;
  const firstAtMs = declared ? findFirstBackupMs(deps, declared) : null;
  if (firstAtMs !== recordedMs) backupSchedules.put(name, firstAtMs === null ? rest : { ...rest, firstAtMs });
}

/** Without an archive, the times count from when the schedule was recorded. first-backup.ts may back up sooner. */
function judgeBackups(deps: Dependencies, name: string, stored: StoredBackupSchedule): ScheduleVerdict {
  const { state, clock } = deps;
  const last = state.stack.lastBackups.get(name);
  return judgeSchedule(stored.schedule, clock.nowMs(), {
    lastMs: findLastMs(stored.schedule, [last?.atMs ?? stored.sinceMs, stored.skipsUntilMs], clock.nowMs()),
    durationMs: last?.durationMs ?? 0,
    retryAtMs: state.stack.backupFailures.get(name)?.nextMs ?? 0,
    triedAtMs: Math.max(last?.atMs ?? 0, stored.changedAtMs ?? stored.sinceMs),
    // A backup that is running is not overdue, and the first one may take hours.
    isUnderWay: () => listActivities(deps, name).some(({ kind }) => kind === 'backup'),
  });
}

/** Whether the stack's scheduled backup is due. It also records the stack's current schedule and retention settings. */
export async function isBackupDue(ctx: OperationContext, snapshot: FleetSnapshot, name: string): Promise<boolean> {
  const { deps } = ctx;
  const schedule = await resolveSchedule(ctx, snapshot, name);
  const declared = snapshot.fleet.stacks.get(name);
  if (declared && schedule !== null) recordRetention(deps, name, getBackupSettings(declared), snapshot.revision.commit);
  recordBackupSchedule(deps, name, schedule);
  recordFirstBackupTime(deps, name, declared);
  const stored = deps.state.stack.backupSchedules.get(name);
  if (stored === null) return false;
  const { undeclaredSinceMs, ...rest } = stored;
  const digest = declared && sha256Hex(JSON.stringify([declared.backup, declared.databases]));
  if (digest && (digest !== stored.settings?.digest || undeclaredSinceMs !== undefined))
    deps.state.stack.backupSchedules.put(name, { ...rest, settings: { commit: snapshot.revision.commit, digest } });
  if (!declared && undeclaredSinceMs === undefined && listUnpruned(deps, snapshot).includes(name))
    deps.state.stack.backupSchedules.put(name, { ...stored, undeclaredSinceMs: deps.clock.nowMs() });
  return judgeBackups(deps, name, stored).isDue;
}

/** Returns the first scheduled time after `afterMs`, which by default is the stack's last backup. */
export function findScheduledMs({ state }: Dependencies, name: string, afterMs?: number): number {
  const stored = state.stack.backupSchedules.get(name);
  const dueMs =
    stored && nextRunMs(stored.schedule, afterMs ?? state.stack.lastBackups.get(name)?.atMs ?? stored.sinceMs);
  return dueMs ?? Number.MAX_SAFE_INTEGER;
}

/** Drops the backup that is due, so that the next one runs at the next scheduled time. */
export function skipDueBackup(deps: Dependencies, name: string): void {
  const { state, clock } = deps;
  const { backupSchedules } = state.stack;
  skipFirstBackup(deps, name);
  const stored = backupSchedules.get(name);
  if (stored) backupSchedules.put(name, { ...stored, skipsUntilMs: clock.nowMs() });
}

/** Returns true if the failure should be reported: it is the first one, or its error code has changed. */
export function recordBackupFailure({ deps }: OperationContext, name: string, fault: Fault): boolean {
  const { clock, state, redact } = deps;
  const previous = deps.state.stack.backupFailures.get(name);
  const failures = (previous?.failures ?? 0) + 1;
  const nowMs = clock.nowMs();
  const failing: FailingBackup = {
    failures,
    sinceMs: previous?.sinceMs ?? nowMs,
    nextMs: nowMs + backoffMs(failures, clock.random(), DISRUPTIVE_BACKOFF),
    code: fault.code,
    message: redact(fault.message),
  };
  state.stack.backupFailures.put(name, failing);
  return previous?.code !== fault.code;
}

export const clearBackupFailures = ({ deps: { state } }: OperationContext, name: string): void =>
  state.stack.backupFailures.delete(name);

/**
 * Returns the stack's backup status from the stored state, without contacting git or the archive store. `declared` is
 * the schedule to use if none has been recorded.
 */
export function getBackupStatus(
  { deps }: Pick<OperationContext, 'deps'>,
  name: string,
  declared?: StoredBackupSchedule,
): BackupStatus | null {
  const last = deps.state.stack.lastBackups.get(name);
  const failing = deps.state.stack.backupFailures.get(name);
  const stored = deps.state.stack.backupSchedules.get(name) ?? declared;
  if (last === null && failing === null && !stored) return null;
  const overdueSinceMs = stored ? judgeBackups(deps, name, stored).overdueSinceMs : null;
  const lastState = last === null ? 'pending' : last.partial ? 'partial' : 'ok';
  const nowMs = deps.clock.nowMs();
  const timing = describeSchedule(stored?.schedule, nowMs);
  const isFirstWanted = last === null && deps.state.stack.firstBackups.get(name) === 'wanted';
  const firstMs = Math.max((isFirstWanted ? stored?.firstAtMs : undefined) ?? Infinity, nowMs);
  return {
    state: failing ? 'failing' : overdueSinceMs === null ? lastState : 'overdue',
    overdueSinceMs,
    ...timing,
    ...(firstMs < (timing.nextMs ?? Infinity) && { nextMs: firstMs, isAheadOfSchedule: true }),
    last: last && {
      ...last,
      readAtMs: deps.state.archive.verifiedAtMs.get(last.archive),
      verifiedAtMs: deps.state.archive.drilledAtMs.get(last.archive),
    },
    failing,
  };
}
