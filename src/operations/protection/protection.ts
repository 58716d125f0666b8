// Answers whether a stack's data could be restored. `get`, `doctor`, the dashboard, the metrics and the alerts all show
// this one answer, so that they cannot disagree. It reads only the stored state, because `get` and the metrics must
// answer without git, a node or a store. What git says about backups is stored when a commit is accepted or deployed.

import type { LoadedStack } from '../../core/spec/loaded.ts';
import type { Applied } from '../../core/state/applied.ts';
import type { RunRecord } from '../../core/status/event.ts';
import { isInFuture } from '../../core/status/stored-times.ts';
import { listDumpProblems } from '../../state/dump-proofs.ts';
import { findInInventory } from '../../state/inventory.ts';
import type { BackupNeeds } from '../../state/records/backup.ts';
import { isTemporaryStack } from '../../state/synthetic-commits.ts';
import { listUnfreedWarnings } from '../archive/free-space.ts';
import { findBackupNeeds } from '../backup/backup-needs.ts';
import { type BackupStatus, getBackupStatus, getDeclaredSchedule } from '../backup/backup-schedule.ts';
import type { Dependencies } from '../dependencies.ts';
import { findReplacement } from '../guards/blocking-states.ts';
import { getDrillStatus } from '../restore/drill/drill-schedule.ts';
import { listLaggingReplicas } from './lagging-replicas.ts';
import { describeUnsavedKey } from './unsaved-keys.ts';

/** The kinds of warnings about a stack's backups, with the most serious one first. */
const WARNING_KINDS = [
  'failing',
  'overdue',
  'damaged',
  'drill-failed',
  'never',
  'pending',
  'stale',
  'misdated',
  'key-unsaved',
  'partial',
  'unproven',
  'drill-overdue',
  'unverified',
  'not-copied',
  'not-pruned',
] as const;

export type WarningKind = (typeof WARNING_KINDS)[number];

export interface ProtectionWarning {
  readonly kind: WarningKind;
  readonly message: string;
  readonly help: string;
  /** When the problem began, if that is known. */
  readonly sinceMs?: number;
  /** The replica that a warning of the kind `not-copied` is about. */
  readonly replica?: string;
}

export interface Protection {
  /** The kind of the first warning, or else why there is none. `off` means that the stack has opted out of backups. */
  readonly state: WarningKind | 'ok' | 'off' | 'no-data';
  /** The most serious warning comes first. */
  readonly warnings: readonly ProtectionWarning[];
}

/** Without a schedule, an archive counts as protection for this long. */
const MAX_UNSCHEDULED_AGE_MS = 7 * 86_400_000;
const RUN_PROTECT = 'run `windlass protect` in a checkout of the repository';
const CHECK_CONTROLLER = 'check that `windlass run` or its timer is running';

/**
 * Returns null for a stack that has no data of its own to protect: it is not deployed, it is a temporary copy, or
 * another stack has replaced it. `declared` is the stack in git, which is used if an earlier release of Windlass has
 * not recorded its backup settings.
 */
export function getProtection(deps: Dependencies, stack: string, declared?: LoadedStack): Protection | null {
  const { state, store } = deps;
  const deployed = findInInventory(deps, stack);
  if (!deployed || isTemporaryStack(state, deployed) || findReplacement(deps, stack) !== null) return null;
  const isApplied = store.applied(stack) !== null;
  const recorded = state.stack.backupNeeds.get(stack);
  const unrecorded = recorded || !isApplied ? undefined : declared;
  const needs =
    recorded ?? (unrecorded ? findBackupNeeds(deps, unrecorded, deployed.desired) : guessNeeds(deps, deployed));
  const schedule = unrecorded && getDeclaredSchedule(deps, unrecorded);
  const backup = getBackupStatus({ deps }, stack, schedule ? { schedule, sinceMs: deployed.atMs } : undefined);
  // A first deploy that has not succeeded may have left nothing to back up.
  if (!isApplied && !backup) return null;
  // Only a backup finds a database that no mount shows.
  const hasData = needs.hasData || Boolean(backup?.last?.gaps?.some(({ kind }) => kind === 'unmounted'));
  const isWanted = hasData && !needs.isOptedOut;
  // A schedule that fails is reported even if the stack has no data or has opted out of backups.
  const warnings = [
    ...listScheduleWarnings(stack, backup),
    ...(hasData && !backup?.failing ? listUnscheduledWarnings(deps, stack) : []),
    ...(!needs.isOptedOut || state.stack.drillSchedules.get(stack) ? listDrillWarnings(deps, stack) : []),
    ...(isWanted ? listArchiveWarnings(deps, stack, backup, needs) : []),
  ].sort((a, b) => WARNING_KINDS.indexOf(a.kind) - WARNING_KINDS.indexOf(b.kind));
  return { state: warnings[0]?.kind ?? (isWanted ? 'ok' : needs.isOptedOut ? 'off' : 'no-data'), warnings };
}

/** Whether the stack has a writable volume or folder, whatever its backup settings say. */
export function hasWritableMounts({ state }: Dependencies, { stack, desired }: Applied): boolean {
  const uses = state.stack.storage.get(stack)?.uses;
  // A stack that an older version deployed has no record until it is reconciled.
  return uses ? uses.some(({ isWritable }) => isWritable) : desired.services.some(({ volumes }) => volumes.length > 0);
}

/** Guesses the needs of a stack whose backup settings are unknown, such as a clone that git does not declare. */
const guessNeeds = (deps: Dependencies, deployed: Applied): BackupNeeds => ({
  isOptedOut: false,
  hasData: hasWritableMounts(deps, deployed),
  unlisted: [],
  unallowed: [],
});

function* listScheduleWarnings(stack: string, backup: BackupStatus | null): Generator<ProtectionWarning> {
  const { failing, overdueSinceMs, last } = backup ?? {};
  const lack = last ? '' : ', and there is no archive yet';
  if (failing)
    yield {
      kind: 'failing',
      message: `backups are failing${lack}: ${failing.code}: ${failing.message}`,
      help: `fix the cause, then run \`windlass backup ${stack}\``,
      sinceMs: failing.sinceMs,
    };
  else if (overdueSinceMs)
    yield {
      kind: 'overdue',
      message: `a scheduled backup is overdue${lack}`,
      help: `run \`windlass backup ${stack}\`, and ${CHECK_CONTROLLER}`,
      sinceMs: overdueSinceMs,
    };
}

/** Returns a failed backup outside the schedule that no backup has followed. Only scheduled ones have a record of failures. */
export function findUnscheduledFailure({ store, state, clock }: Dependencies, stack: string): RunRecord | null {
  const [run] = store.runs({ stack, operations: ['backup'], outcome: 'failed', limit: 1 });
  if (!run || run.trigger === 'schedule' || isInFuture(run.startedAtMs, clock.nowMs())) return null;
  return run.startedAtMs > (state.stack.lastBackups.get(stack)?.atMs ?? 0) ? run : null;
}

function* listUnscheduledWarnings(deps: Dependencies, stack: string): Generator<ProtectionWarning> {
  const failed = findUnscheduledFailure(deps, stack);
  if (failed)
    yield {
      kind: 'failing',
      message: `the last backup failed: ${failed.message}`,
      help: `fix the cause, then run \`windlass backup ${stack}\``,
      sinceMs: failed.startedAtMs,
    };
}

function* listDrillWarnings(deps: Dependencies, stack: string): Generator<ProtectionWarning> {
  const { last, schedule, overdueSinceMs } = getDrillStatus({ deps }, stack) ?? {};
  const command = `run \`windlass backups drill ${stack}\``;
  if (last?.outcome === 'inconclusive' && last.code)
    yield {
      kind: 'unverified',
      message: `the backup is unverified: ${last.message}`,
      help: `${command} to see the service's log; if it needs the internet, check the backup with a clone`,
    };
  if (last?.outcome === 'failed')
    yield {
      kind: 'drill-failed',
      message: `the last restore drill failed: ${last.message}`,
      help: `fix the cause, then back up and ${command}`,
      sinceMs: last.atMs,
    };
  else if (last && schedule && isInFuture(last.atMs, deps.clock.nowMs()))
    yield {
      kind: 'misdated',
      message: `the last restore drill is dated in the future, ${new Date(last.atMs).toISOString()}`,
      help: `check the host's clock, then ${command}`,
    };
  else if (overdueSinceMs)
    yield {
      kind: 'drill-overdue',
      message: 'a scheduled restore drill is overdue',
      help: `${command}, and ${CHECK_CONTROLLER}`,
      sinceMs: overdueSinceMs,
    };
}

function* listArchiveWarnings(
  deps: Dependencies,
  stack: string,
  backup: BackupStatus | null,
  needs: BackupNeeds,
): Generator<ProtectionWarning> {
  const { state, clock } = deps;
  const { last, schedule } = backup ?? {};
  const backUp = `run \`windlass backup ${stack}\``;
  const setUp = `${RUN_PROTECT}, or opt out with \`backup: { schedule: never }\` in stack.yaml`;
  if (!last && !schedule) {
    const permission = needs.unlisted.length + needs.unallowed.length > 0 ? `; ${describeLeftOut(needs)}` : '';
    yield { kind: 'never', message: `the data has no archive, and no backups are scheduled${permission}`, help: setUp };
    return;
  }
  // A host path that seems forbidden may be a symlink to an allowed folder. A complete backup has shown that it is.
  const leftOut = last && !last.partial ? { ...needs, unallowed: [] } : needs;
  const ofSettings = describeLeftOut(leftOut);
  // The mounts that the settings leave out are named without their host paths, which may come from private variables.
  const gaps = (last?.gaps ?? []).filter(({ kind }) => kind !== 'uncovered' || ofSettings === '');
  if (gaps.length > 0)
    yield {
      kind: 'partial',
      message: `the last backup is partial: ${gaps.map(({ detail }) => detail).join('; ')}`,
      help: [...new Set(gaps.map(({ help }) => help)), `then ${backUp}`].join('; '),
    };
  if (ofSettings !== '' || (last?.partial && gaps.length === 0))
    yield {
      kind: 'partial',
      message: ofSettings || 'the last backup is partial: it leaves out some of the data',
      help: `run \`windlass protect ${stack}\` in a checkout on the controller's host, or see \`windlass backups coverage ${stack}\``,
    };
  if (backup?.state === 'pending')
    yield { kind: 'pending', message: 'the data has no archive until the first backup', help: backUp };
  if (!last) return;
  const unsavedKey = describeUnsavedKey(deps);
  if (unsavedKey) yield { kind: 'key-unsaved', ...unsavedKey };
  if (isInFuture(last.atMs, clock.nowMs()))
    yield {
      kind: 'misdated',
      message: `the last archive is dated in the future, ${new Date(last.atMs).toISOString()}, so its age is unknown`,
      help: `check the host's clock, then ${backUp}`,
    };
  if (!schedule && clock.nowMs() - last.atMs > MAX_UNSCHEDULED_AGE_MS)
    yield { kind: 'stale', message: 'the last archive is over a week old, and no backups are scheduled', help: setUp };
  const damagedAtMs = state.archive.damagedAtMs.get(last.archive);
  if (damagedAtMs !== null)
    yield { kind: 'damaged', message: 'the last archive is damaged', help: backUp, sinceMs: damagedAtMs };
  for (const { kind, message, sinceMs } of listDumpProblems(state, stack))
    if (kind !== 'files') {
      const help = kind === 'unproven' ? `make room, then run \`windlass backups drill ${stack}\`` : backUp;
      yield { kind: 'unproven', message, help, sinceMs };
    }
  for (const { replica, sinceMs } of listLaggingReplicas(deps, stack, last))
    yield {
      kind: 'not-copied',
      message: `replica ${replica} has fallen behind: it lacks the last archive`,
      help: `run \`windlass backups replicate\`, and ${CHECK_CONTROLLER}`,
      sinceMs,
      replica,
    };
  for (const { message, help, sinceMs } of listUnfreedWarnings(deps))
    yield { kind: 'not-pruned', message, help, sinceMs };
}

/** Describes the data that backups leave out. Returns an empty string if the backup settings cover all data. */
function describeLeftOut({ unlisted, unallowed }: BackupNeeds): string {
  const permission = "the host's permission in `archives.hostRoots` of windlass.yaml";
  return [
    unlisted.length > 0 &&
      `backups leave out ${unlisted.join(', ')}: data outside the project must be listed in \`backup\`, and a host folder also needs ${permission}`,
    unallowed.length > 0 && `backups leave out ${unallowed.join(', ')}: a host folder needs ${permission}`,
  ]
    .filter(Boolean)
    .join('; ');
}
