// A node's scheduled backups. They run one at a time, and each is followed by the stack's `keep` policy.

import { asFault, type Fault } from '../../core/fault.ts';
import { listInDeployOrder } from '../../core/spec/fleet-index.ts';
import { ArchiveCatalog } from '../../operations/archive/catalog.ts';
import { backup } from '../../operations/backup/backup.ts';
import {
  clearBackupFailures,
  isBackupDue,
  recordBackupFailure,
  skipDueBackup,
} from '../../operations/backup/backup-schedule.ts';
import { findBlocker } from '../../operations/guards/find-blocker.ts';
import { endTurn, isDeployWaiting, reserveTurn } from '../../operations/jobs/job-turns.ts';
import { listReplacements } from '../../operations/lifecycle/replaced-copies.ts';
import type { NodeScope } from '../scope.ts';
import type { DueRun, DueWork } from './due-loop.ts';

/** `isAvailable` says whether the stack can be reached and is not being recovered. Any other stack stays due. */
export function scheduleBackups(scope: NodeScope, isAvailable: (stack: string) => boolean): DueWork {
  const { deps, ctx, revision, node, owns } = scope;
  const mayStart = (stack: string): boolean => {
    if (!isAvailable(stack)) return false;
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
    run: () => runBackup(scope, stack),
    fail: (fault) => reportFailure(scope, stack, fault),
    skip: () => skipDueBackup(deps, stack),
  });
  return {
    listMs: 30_000,
    async listDue() {
      const { snapshot } = revision;
      if (!snapshot) return [];
      const { fleet } = snapshot;
      const others = [...fleet.broken.keys(), ...listReplacements(deps).values()];
      const due: DueRun[] = [];
      for (const stack of new Set([...listInDeployOrder(fleet, node), ...others.filter(owns)]))
        if (await isBackupDue(ctx, snapshot, stack)) due.push(toRun(stack));
      return due;
    },
  };
}

async function runBackup(scope: NodeScope, stack: string): Promise<void> {
  const { deps, ctx, revision, queue, reporter, stop, abort } = scope;
  // A job that is due in the same minute must not start before the backup has taken the stack's lease.
  reserveTurn(deps, stack, 'backup');
  try {
    if (!revision.snapshot || !(await isBackupDue(ctx, revision.snapshot, stack))) return;
    const note = (line: string): void => reporter.log(line, { stack });
    const { archive } = await backup(ctx, stack, { signal: AbortSignal.any([stop, abort]), note, trigger: 'schedule' });
    clearBackupFailures(ctx, stack);
    reporter.log(`archive ${archive.slice(0, 12)}`, { stack, reason: 'BackedUp' });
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
  else reporter.log(message, { level: 'error', stack, reason: 'BackupFailed' });
}

/** Only logs errors, because a surplus archive does not make the backup a failure. */
async function applyRetention({ deps, revision: { snapshot }, reporter }: NodeScope, stack: string): Promise<void> {
  if (!snapshot?.fleet.stacks.has(stack)) return;
  try {
    const archives = await new ArchiveCatalog(deps).prune(snapshot, stack, true, { isScheduled: true });
    for (const { id, why } of archives.filter(({ isKept }) => !isKept))
      reporter.log(`removed archive ${id.slice(0, 12)}: ${why.join(', ')}`, { stack });
  } catch (error) {
    const message = deps.redact(asFault(error, 'ARCHIVE_FAILED').message);
    reporter.log(`cannot remove the archives that exceed \`keep\`: ${message}`, { level: 'error', stack });
  }
}
