// Backs up one deployed stack: runs its hooks, and writes its archive between them. A failed backup leaves no archive.

import { findBackupGaps } from '../../core/archive/partial.ts';
import { asFault, Fault } from '../../core/fault.ts';
import { listScaledServices } from '../../core/hook/running-hooks.ts';
import { selectOperationPhases } from '../../core/hook/select-phases.ts';
import type { LoadedStack } from '../../core/spec/loaded.ts';
import type { Applied } from '../../core/state/applied.ts';
import type { HookRecord } from '../../core/status/event.ts';
import { isMainOrderKnown, takeNextOrder } from '../../state/archive-order.ts';
import { attempts } from '../../state/attempts.ts';
import { formatBackupRunMessage } from '../../state/codecs/backup-run-message.ts';
import type { BackupResult, LastBackup } from '../../state/records/backup.ts';
import { dumpsInHooks, getBackupSettings, resolveBackupSettings } from '../archive/backup-settings.ts';
import { reviewAfterBackup } from '../archive/health/review-store.ts';
import { readArchive, requireArchiveTools } from '../archive/read-archive.ts';
import { getMainStore, probeMainStore } from '../archive/store-presence.ts';
import type { CreateArchive, OperationContext } from '../context.ts';
import { explainAbort } from '../guards/explain-abort.ts';
import type { RunRecorder } from '../guards/run-recorder.ts';
import { renderPhaseActions } from '../hooks/due-phases.ts';
import { endAbandonedPhases, endPostPhase, withRemarks } from '../hooks/end-open-phases.ts';
import { openPostPhase } from '../hooks/open-phases.ts';
import { withHooks } from '../hooks/run-phase.ts';
import { finishInterruptedWork } from '../lifecycle/resume-interrupted.ts';
import { resetOneShotAttempts } from '../reconcile/reset-one-shot-attempts.ts';
import { type BackupOptions, runsHooks } from './backup-options.ts';
import { type BackupTurn, withBackupTurn } from './backup-turn.ts';
import { listOutlastingData } from './emptied-data.ts';
import { avoidFutileStops, retryWithRoom } from './make-room.ts';
import { type BackupSubject, loadBackupSubject } from './recorded-subject.ts';
import { openResticWriter } from './restic-writer.ts';
import type { ArchivePlan } from './steps/plan-archive.ts';
import { StoreWaits } from './store-waits.ts';
import { type ArchiveListener, writeArchive } from './write-archive.ts';

/** Marks the post-backup phases as completed, so that they are skipped. */
const SKIP_POST_BACKUP = {
  has: (phase: string) => selectOperationPhases('backup').after.some((postPhase) => postPhase === phase),
  add() {},
};

/** Implements the `backup` hook action. It uses the lease of the enclosing operation and fires no further hooks. */
export const createBackupAction =
  (ctx: OperationContext): CreateArchive =>
  async (stack, signal, untilMs, forClient, more) => {
    const options: BackupOptions = {
      signal,
      trigger: 'hook',
      untilMs,
      reason: forClient ? 'client-update' : 'update',
      ...more,
    };
    if (forClient) return (await backup(ctx, stack, { ...options, isForClient: true, ...forClient })).archive;
    const { archive } = await backup(ctx, stack, { ...options, isNested: true });
    const { manifest } = await readArchive(requireArchiveTools(ctx.deps).archives, archive);
    attempts(ctx.deps.store, stack).recordBackup(archive, findBackupGaps(manifest));
    return archive;
  };

/**
 * Throws NOT_FOUND if the stack is not deployed, LOCK_HELD, or a PAYLOAD_* or ARCHIVE_* fault. A SERVICE_* fault
 * means that the archive exists, but a service did not come back.
 */
export async function backup(parent: OperationContext, stack: string, options: BackupOptions): Promise<BackupResult> {
  const ctx = parent.forStack(stack);
  const result = await avoidFutileStops(ctx, stack, options, (options) =>
    withBackupTurn(ctx, stack, options, (applied, turn, run) =>
      runBackup(ctx, applied, { ...options, signal: turn.signal }, turn, run).catch(async (error: unknown) => {
        if (options.isNested || options.isForClient || !turn.isInTheWay) throw error;
        const fault = asFault(explainAbort(turn.signal, error), 'ARCHIVE_FAILED');
        const owner = { stack, operation: 'backup' } as const;
        throw withRemarks(fault, await endPostPhase(ctx, owner, { note: options.note, ended: run.addHook }));
      }),
    ),
  );
  // A deploy or a restore does not wait for the review, which the controller then makes.
  if (!options.isNested && !options.isForClient) await reviewAfterBackup(ctx.deps, stack, options.signal);
  return result;
}

async function runBackup(
  ctx: OperationContext,
  applied: Applied,
  options: BackupOptions,
  turn: BackupTurn,
  run: RunRecorder,
): Promise<BackupResult> {
  const { state, clock } = ctx.deps;
  const { signal, purpose = 'backup', trigger = 'cli' } = options;
  const { stack, revision, desired } = applied;
  const startRun = () => run.start({ operation: 'backup', trigger, revision, digest: desired.digest, hooks: [] }).id;
  const subject = await turn.begin(startRun, async (signal) => {
    const { isNested, move, note } = options;
    await finishInterruptedWork(ctx, stack, {
      signal,
      move,
      ...(note && { note }),
      ...(isNested && { leaves: 'hooks' }),
    });
    const subject = await loadBackupSubject(ctx, applied, signal, options.allowsMissing);
    turn.hasPostHooks = runsHooks(subject, options) && Boolean(subject.stack.hooks['post_backup']?.length);
    if (turn.hasPostHooks) {
      await endAbandonedPhases(ctx, stack, { signal, note: options.note, ended: run.addHook });
      openPostPhase(ctx.deps, { stack, operation: 'backup', ...(options.move && { request: options.move }) });
    }
    return subject;
  });
  const { startedAtMs } = run.record;
  // Open the stores before the hooks, so that a missing disk or a wrong password fails before a dump is taken.
  const waits = new StoreWaits(clock, signal);
  await waits.waitFor(probeMainStore(ctx.deps));
  // A listing records the order of the store's archives, which the new one must follow.
  if (ctx.deps.archives && !isMainOrderKnown(state)) await waits.waitFor(getMainStore(ctx.deps.archives).list());
  if (!options.isNested)
    await retryWithRoom(ctx, stack, options, () => waits.waitFor(probeRepository(ctx, subject.stack, signal)));
  const restartFaults: Fault[] = [];
  const plans: ArchivePlan[] = [];
  const listener: ArchiveListener = {
    onPlanned: (plan) => plans.push(plan),
    onRestartFault: (fault) => restartFaults.push(fault),
  };
  const mustBeCold = options.move !== undefined || options.only !== undefined;
  const work = async (isCold = mustBeCold): Promise<BackupResult> => {
    const written = await retryWithRoom(ctx, stack, options, async (options, isRepeat) => {
      if (isRepeat) await turn.resumeRead();
      return writeArchive(ctx, { subject, isCold, options, turn }, listener);
    });
    if (written) return written;
    await turn.resumeRead();
    return work(isCold);
  };
  const keepScaledFromHeals = (phase: 'pre_backup' | 'post_backup'): Promise<void> =>
    turn.keepFromHeals(listScaledServices(renderPhaseActions(subject.stack, subject.snapshot, phase)));
  if (subject.obstacle !== undefined)
    options.note?.(
      `warning: backing up what ${stack} mounts, without hooks, because it cannot be deployed: ${subject.obstacle}`,
    );
  if (runsHooks(subject, options)) await keepScaledFromHeals('pre_backup');
  const result = !runsHooks(subject, options)
    ? await work(mustBeCold || !(await refreshDumps(ctx, subject, options, run.addHook))).catch((error: unknown) => {
        if (!(error instanceof Fault && error.code === 'DUMP_FAILED') || error.data['needsDowntime']) throw error;
        options.note?.(describeColdBackup(error));
        return work(true);
      })
    : await withHooks(
        ctx,
        { ...subject, runningRevision: 'this' },
        'backup',
        {
          ...options,
          attempt: startedAtMs,
          ended: run.addHook,
          ...(options.move === undefined ? {} : { completed: SKIP_POST_BACKUP }),
        },
        async () => {
          await turn.keepFromHeals([]);
          const result = await work();
          await keepScaledFromHeals('post_backup');
          return result;
        },
      );
  // A safety archive is kept only for its restore, so it does not count as a scheduled backup.
  if (purpose === 'backup') await recordLastBackup(ctx, plans.at(-1)!, result, startedAtMs);
  state.archive.backupDurationMs.put(result.archive, Math.max(0, clock.nowMs() - startedAtMs));
  for (const { code, message, data } of restartFaults) {
    const summary = `archive ${result.archive} is complete, but after the backup ${message}`;
    // The enclosing deploy or restore replaces these containers, and may be what repairs them.
    if (options.isNested) options.note?.(`warning: ${summary}`);
    else throw new Fault(code, summary, { data: { ...data, archive: result.archive } });
  }
  run.finish('succeeded', formatBackupRunMessage(result.archive));
  return result;
}

async function recordLastBackup(
  ctx: OperationContext,
  plan: ArchivePlan,
  result: BackupResult,
  startedAtMs: number,
): Promise<void> {
  const { state } = ctx.deps;
  const { subject, options } = plan;
  const stack = subject.stack.name;
  const ownHooks = runsHooks(subject, options) && {
    lastWithHooks: result.archive,
    outlastsHooks: options.move === undefined ? await listOutlastingData(plan) : undefined,
  };
  const { madeAtMs: atMs, ...order } = takeNextOrder(ctx.deps);
  const last: LastBackup = { ...result, atMs, ...order, durationMs: Math.max(0, atMs - startedAtMs) };
  const other = state.stack.lastBackups.get(stack);
  const { lastWithHooks, outlastsHooks } = ownHooks || (other ?? {});
  const ofHooks = { ...(lastWithHooks && { lastWithHooks }), ...(outlastsHooks && { outlastsHooks }) };
  // A deploy may have taken a newer backup while this one was being stored.
  const isOvertaken = other !== null && other.atMs <= last.atMs && other.atMs - other.durationMs > startedAtMs;
  if (!isOvertaken) state.stack.lastBackups.put(stack, { ...last, ...ofHooks });
  // Let a deploy whose rehearsal was inconclusive try again, because an archive may be all that the rehearsal lacked.
  const attempt = ctx.deps.store.attempt(stack);
  if (attempt?.lastFault?.code === 'REHEARSAL_INCONCLUSIVE' && !attempt.isCancelled)
    resetOneShotAttempts(ctx.deps, stack);
}

/**
 * Runs the `dump` jobs for a backup without hooks, which would otherwise archive a stale dump. Returns false if there
 * is no fresh dump, because hooks create it or because the jobs failed. A broken database must not block the restore or
 * deploy that would repair it.
 */
async function refreshDumps(
  ctx: OperationContext,
  subject: BackupSubject,
  options: BackupOptions,
  onHookEnd: (hook: HookRecord) => void,
): Promise<boolean> {
  const { dump = [] } = getBackupSettings(subject.stack);
  if (dump.length === 0) return !dumpsInHooks(subject.stack);
  if (subject.obstacle !== undefined) return false;
  const withoutHooks = { ...subject, stack: { ...subject.stack, hooks: {} } };
  try {
    await withHooks(
      ctx,
      withoutHooks,
      'backup',
      { ...options, attempt: ctx.deps.clock.nowMs(), ended: onHookEnd },
      async () => {},
    );
    return true;
  } catch (error) {
    if (options.signal.aborted || !(error instanceof Fault)) throw error;
    options.note?.(describeColdBackup(error));
    return false;
  }
}

const describeColdBackup = ({ message }: Fault): string =>
  `the dump failed (${message}); stopping the services and archiving all volumes instead`;

/** Opens and closes the restic repository to detect errors early. Waits if the repository is locked. */
async function probeRepository(ctx: OperationContext, stack: LoadedStack, signal: AbortSignal): Promise<void> {
  const { archives } = ctx.deps;
  if (!archives || ((await resolveBackupSettings(ctx, stack)).restic ?? []).length === 0) return;
  await (await openResticWriter(archives, stack.name, signal)).close();
}
