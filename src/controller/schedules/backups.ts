// A node's scheduled backups. They run one at a time, the most overdue first, and each is followed by the stack's
// `keep` policy.

import { asFault, type Fault } from '../../core/fault.ts';
import { listInDeployOrder } from '../../core/spec/fleet-index.ts';
import { ArchiveCatalog } from '../../operations/archive/catalog.ts';
import { recordRetentionFailure } from '../../operations/archive/free-space.ts';
import { backup } from '../../operations/backup/backup.ts';
import {
  clearBackupFailures,
  findScheduledMs,
  isBackupDue,
  listUnpruned,
  recordBackupFailure,
  skipDueBackup,
} from '../../operations/backup/backup-schedule.ts';
import { findReasonToSkip, isFirstBackupDue, skipFirstBackup } from '../../operations/backup/first-backup.ts';
import { isWaitingForRoom } from '../../operations/backup/make-room.ts';
import { findBlocker } from '../../operations/guards/find-blocker.ts';
import { mayStillMigrate } from '../../operations/guards/unsettled-states.ts';
import { endTurn, isDeployWaiting, reserveTurn } from '../../operations/jobs/job-turns.ts';
import { listReplacements } from '../../operations/lifecycle/replaced-copies.ts';
import type { NodeScope } from '../scope.ts';
import type { DueRun, DueWork } from './due-loop.ts';

/** The pause between the first backups of a node, so that new schedules do not stop one stack right after another. */
const FIRST_BACKUP_GAP_MS = 60_000;

/** `isAvailable` says whether the stack can be reached and is not being recovered. Any other stack stays due. */
export function scheduleBackups(scope: NodeScope, isAvailable: (stack: string) => boolean): DueWork {
  const { deps, ctx, revision, node, owns } = scope;
  const mayStart = (stack: string): boolean => {
    const timeoutMs = revision.snapshot?.fleet.stacks.get(stack)?.timeoutMs ?? deps.settings.timeoutMs;
    if (!isAvailable(stack) || mayStillMigrate(deps, stack, timeoutMs)) return false;
    const blocker = findBlocker(deps, 'backup', { stack });
    // The reservation holds back the stack's next job, or a backup might never find a gap between frequent jobs.
    if (blocker?.data['job'] !== undefined) reserveTurn(deps, stack, 'backup');
    // A deploy that has waited for the same job is quicker, so it goes first.
    return blocker === null && !isDeployWaiting(deps, stack);
  };
  const toRun = (stack: string): DueRun => ({
    id: `backing up ${stack}`,
    lane: 'backup',
    stack,
    mayStart: () => mayStart(stack),
    async run() {
      if (await waitsForRoom(scope, stack)) return;
      await runBackup(scope, stack, () => revision.snapshot !== null && isBackupDue(ctx, revision.snapshot, stack));
    },
    fail: (fault) => reportFailure(scope, stack, fault),
    skip: () => skipDueBackup(deps, stack),
  });
  let firstEndedAtMs = Number.NEGATIVE_INFINITY;
  const toFirstRun = (stack: string): DueRun => ({
    ...toRun(stack),
    mayStart: () => Math.abs(deps.clock.nowMs() - firstEndedAtMs) >= FIRST_BACKUP_GAP_MS && mayStart(stack),
    async run() {
      if ((await waitsForRoom(scope, stack)) || !(await confirmFirstBackup(scope, stack))) return;
      await runBackup(scope, stack, () => wantsFirstBackup(scope, stack)).finally(() => {
        firstEndedAtMs = deps.clock.nowMs();
      });
    },
  });
  return {
    listMs: 30_000,
    async listDue() {
      const { snapshot } = revision;
      if (!snapshot) return [];
      const { fleet } = snapshot;
      const others = [...fleet.broken.keys(), ...listReplacements(deps).values(), ...listUnpruned(deps, snapshot)];
      const due: DueRun[] = [];
      for (const stack of new Set([...listInDeployOrder(fleet, node), ...others.filter(owns)]))
        if (await isBackupDue(ctx, snapshot, stack)) due.push(toRun(stack));
        else if (wantsFirstBackup(scope, stack)) due.push(toFirstRun(stack));
      // A retry is overdue only since its backoff has ended, or two stacks that fail slowly would take every turn.
      const findDueMs = ({ stack = '' }: DueRun): number =>
        Math.max(findScheduledMs(deps, stack), deps.state.stack.backupFailures.get(stack)?.nextMs ?? 0);
      return due.sort((a, b) => findDueMs(a) - findDueMs(b));
    },
  };
}

function wantsFirstBackup({ deps, revision }: NodeScope, stack: string): boolean {
  const declared = revision.snapshot?.fleet.stacks.get(stack);
  return declared !== undefined && isFirstBackupDue(deps, declared);
}

async function confirmFirstBackup({ deps, reporter }: NodeScope, stack: string): Promise<boolean> {
  const reason = await findReasonToSkip(deps, stack);
  if (reason === null) return true;
  skipFirstBackup(deps, stack);
  reporter.log(`the first backup waits for its schedule, because ${reason}`, { stack });
  return false;
}

/** Until its next scheduled time, a stack is not stopped again for a store that has gained no room. */
async function waitsForRoom({ deps, ctx, stop }: NodeScope, stack: string): Promise<boolean> {
  if (!(await isWaitingForRoom(ctx, stack, { trigger: 'schedule', signal: stop }))) return false;
  // A reserved turn would hold back the stack's jobs.
  endTurn(deps, stack, 'backup');
  return true;
}

/** `isStillDue` is asked again, because the run may have waited since it was listed. */
async function runBackup(scope: NodeScope, stack: string, isStillDue: () => boolean | Promise<boolean>): Promise<void> {
  const { deps, ctx, queue, reporter, stop, abort } = scope;
  // A job that is due in the same minute must not start before the backup has taken the stack's lease.
  reserveTurn(deps, stack, 'backup');
  try {
    if (!(await isStillDue())) return;
    const note = (line: string): void => reporter.log(line, { stack });
    const { archive, partial } = await backup(ctx, stack, {
      signal: AbortSignal.any([stop, abort]),
      note,
      trigger: 'schedule',
    });
    clearBackupFailures(ctx, stack);
    reporter.log(`archive ${archive.slice(0, 12)}${partial ? ' is partial' : ''}`, { stack, reason: 'BackedUp' });
  } finally {
    // The status may still say that the stack is being backed up, and a deploy may have waited.
    queue.hint(stack, 'backup');
    endTurn(deps, stack, 'backup');
  }
  await applyRetention(scope, stack);
}

function reportFailure({ deps, ctx, reporter }: NodeScope, stack: string, fault: Fault): void {
  const message = deps.redact(fault.message);
  if (recordBackupFailure(ctx, stack, fault)) reporter.emit(stack, 'error', 'BackupFailed', message);
  else reporter.reportFailure({ stack, reason: 'BackupFailed', message });
}

/** Only logs errors, because a surplus archive does not make the backup a failure. */
async function applyRetention({ deps, revision: { snapshot }, reporter }: NodeScope, stack: string): Promise<void> {
  if (!snapshot || !(snapshot.fleet.stacks.has(stack) || listUnpruned(deps, snapshot).includes(stack))) return;
  try {
    const archives = await new ArchiveCatalog(deps).prune(snapshot, stack, true, { isScheduled: true });
    for (const { id, why } of archives.filter(({ isKept }) => !isKept))
      reporter.log(`removed archive ${id.slice(0, 12)}: ${why.join(', ')}`, { stack });
  } catch (error) {
    const message = deps.redact(asFault(error, 'ARCHIVE_FAILED').message);
    recordRetentionFailure(deps, stack, message);
    reporter.logError(stack, `cannot remove the archives that exceed \`keep\`: ${message}`);
  }
}
