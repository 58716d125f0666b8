// Runs a clone or move: restores a stack under a new name or on another node, from the requested archive or from a fresh backup.

import { Fault } from '../../../core/fault.ts';
import { readAppliedImages } from '../../../core/images/pins.ts';
import { getNodeName } from '../../../core/state/stack-id.ts';
import { isInFuture } from '../../../core/status/stored-times.ts';
import type { ClonePlan, CloneRecord } from '../../../state/records/clone.ts';
import type { RestorePlan } from '../../../state/records/restore-plan.ts';
import { getActiveMove } from '../../../state/stops.ts';
import { readArchive, requireArchiveTools } from '../../archive/read-archive.ts';
import type { OperationContext } from '../../context.ts';
import type { Dependencies } from '../../dependencies.ts';
import { endPostPhase } from '../../hooks/end-open-phases.ts';
import { openPostPhase } from '../../hooks/open-phases.ts';
import { copyImages } from '../../images/copy-images.ts';
import { findNodeOutage } from '../../runtime/node-outage.ts';
import { planTransfer } from '../plan-transfer.ts';
import { runOrResumeRestore } from '../run-or-resume.ts';
import { withTransferHooks } from '../transfer-hooks.ts';
import { findNameConflict } from './clone-obstacles.ts';
import type { CloneOptions } from './clone-options.ts';
import { moveStack } from './move.ts';
import { moveToNode } from './move-to-node.ts';
import { isMoveToNode, toArchivedData, toRestoreRequest } from './plan-clone.ts';
import { type ArchivedData, checkTransfer } from './transfer-storage.ts';

/**
 * Runs the plan and returns a summary. A second call with the same `id` resumes it. If the target does not become
 * ready, it is removed, the source returns to its previous state, and the error is thrown.
 */
export async function runClone(ctx: OperationContext, plan: ClonePlan, options: CloneOptions): Promise<string> {
  const isHandover = isMoveToNode(plan);
  const { state, clock } = ctx.deps;
  const { id } = options;
  const { stack, target, operation } = plan;
  let record: CloneRecord = ctx.deps.state.request.clones.get(id) ?? {
    id,
    startedAtMs: clock.nowMs(),
    endedAtMs: 0,
    backupAtMs: null,
    archive: plan.archive,
    restore: plan.restore,
    phases: [],
  };
  const save = (change: Partial<CloneRecord>): void => {
    record = { ...record, ...change };
    state.request.clones.put(id, record);
  };
  save({});
  if (record.endedAtMs === 0) {
    const completedPhases = {
      has: (phase: string) => record.phases.includes(phase),
      add: (phase: string) => save({ phases: [...record.phases, phase] }),
    };
    const { startedAtMs } = record;
    const ensureArchive = async (move?: string): Promise<void> => {
      if (record.archive !== null) return;
      // A move can reuse an earlier backup only if the source has stayed stopped since then.
      const canReuse = record.backupAtMs !== null && (move === undefined || getActiveMove(ctx.deps, stack) === move);
      const existing = canReuse ? await findBackupSince(ctx.deps, stack, record.backupAtMs ?? 0) : null;
      if (existing !== null) return save({ archive: existing });
      const skipped = move === undefined ? [] : await confirmMove(ctx, plan, undefined, options.signal);
      save({ backupAtMs: clock.nowMs() });
      save({ archive: await options.backUpSource(stack, move, skipped) });
    };
    const restoreTarget = async (): Promise<void> => {
      // The clone record protects the archive from retention until the restore pins it.
      if (record.restore === null) save({ restore: await planTargetRestore(ctx, plan, record, options.signal) });
      if (record.restore === null) throw new Error('the clone has no restore plan');
      await runOrResumeRestore(ctx, record.restore, { ...options, id: `${id}-${target}`, isHandover });
    };
    const copySourceImages = async (): Promise<void> => {
      const applied = ctx.deps.store.applied(stack);
      if (!applied || plan.archive !== null || plan.overrides.images === 'current') return;
      const source = ctx.forStack(stack);
      const pins = readAppliedImages(applied, await source.observer.observe('known'));
      await copyImages(source, ctx.forStack(target), Object.values(pins), options.signal);
    };
    await withTransferHooks(
      ctx,
      operation,
      { from: stack, to: target },
      { ...options, startedAtMs, completedPhases },
      async () => {
        if (operation === 'move')
          await (isHandover ? moveToNode : moveStack)(isHandover ? ctx : ctx.forStack(stack), plan, {
            ...options,
            record: () => record,
            save,
            ensureArchive,
            restoreTarget,
            copyImages: copySourceImages,
          });
        else {
          await ensureArchive();
          await restoreTarget();
        }
        // The source of a move stays stopped after its backup, so the target runs the `always` actions of
        // `post_backup`.
        if (operation === 'move' && plan.archive === null && !completedPhases.has('post_move')) {
          const owner = { stack: target, operation: 'backup', request: id } as const;
          openPostPhase(ctx.deps, owner);
          await endPostPhase(ctx, owner, { signal: options.signal, note: options.note, takesLease: true });
        }
      },
    );
    save({ endedAtMs: clock.nowMs() });
  }
  const from = `from archive ${(record.archive ?? '').slice(0, 12)}`;
  if (isHandover) return `moved ${stack} to ${target} ${from}; ${stack} is ${record.source?.state}`;
  return operation === 'move'
    ? `moved ${stack} to ${target} ${from}; its old volumes are orphaned`
    : `${target} is a clone of ${stack} ${from}`;
}

/** Finds a backup taken since `sinceMs`, so that a resumed operation does not repeat it. */
async function findBackupSince(
  { archives, clock }: Dependencies,
  stack: string,
  sinceMs: number,
): Promise<string | null> {
  for (const listed of (await archives?.store.list()) ?? [])
    if (
      listed.kind === 'archive' &&
      listed.stack === stack &&
      listed.purpose === 'backup' &&
      listed.madeAtMs >= sinceMs &&
      !isInFuture(listed.madeAtMs, clock.nowMs())
    )
      return listed.id;
  return null;
}

async function planTargetRestore(
  ctx: OperationContext,
  plan: ClonePlan,
  { archive, holdBefore }: CloneRecord,
  signal: AbortSignal,
): Promise<RestorePlan> {
  const { target } = plan;
  const owner = await findNameConflict(ctx, target);
  if (owner !== null) throw new Fault('PLAN_STALE', `the name ${target} is now used by ${owner}`);
  const result = await planTransfer(ctx, toRestoreRequest(ctx, plan, archive ?? '', Boolean(holdBefore)), signal);
  if (result.kind === 'wait') throw new Fault('PLAN_STALE', `cannot create ${target}: ${result.why}`);
  if (plan.operation === 'move') {
    const { manifest } = await readArchive(requireArchiveTools(ctx.deps).archives, result.plan.archive);
    await confirmMove(ctx, plan, toArchivedData(manifest, result), signal).catch(async (error: unknown) => {
      // The archive is final, so the move goes on without a source that has become unreachable.
      const isGone = !ctx.nodeNames.includes(getNodeName(plan.stack)) || (await findNodeOutage(ctx, [plan.stack]));
      if (!isGone || !isMoveToNode(plan)) throw error;
    });
  }
  return result.plan;
}

/**
 * Checks the storage again, because the source has run since the plan, and only the restore's plan shows what the
 * request's variables do to the mounts. Returns what the archive must not hold.
 */
async function confirmMove(
  ctx: OperationContext,
  { stack, target, leave }: ClonePlan,
  archived: ArchivedData | undefined,
  signal: AbortSignal,
): Promise<readonly string[]> {
  const applied = ctx.deps.store.applied(stack);
  if (!applied) throw new Fault('PLAN_STALE', `stack ${stack} is no longer deployed`);
  const { obstacles, skipped } = await checkTransfer(
    ctx,
    applied,
    { operation: 'move', target, leave, archived },
    signal,
  );
  if (obstacles.length === 0) return skipped;
  throw new Fault('PAYLOAD_NO_WAY', `cannot move ${stack}: ${obstacles.join('; ')}`, {
    data: { cure: 'remove the cause, and create a new request' },
  });
}
