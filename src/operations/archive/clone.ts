// Runs a clone or move: restores a stack under a new name, from the requested archive or from a fresh backup.

import { Fault } from '../../core/fault.ts';
import type { House } from '../house.ts';
import type { Workbench } from '../workbench.ts';
import { around } from './around.ts';
import { planRestore } from './plan-restore.ts';
import type { RestorePlan } from './restore-plan.ts';
import { movedBy } from './quiesce.ts';
import { restoreToEnd } from './restore-to-end.ts';
import { type CloneOptions, type CloneRecord, cloneKey, cloneRecord } from './clone-record.ts';
import { moveStack } from './move.ts';
import { type ClonePlan, takenBy } from './plan-clone.ts';

/**
 * Runs the plan and returns a summary. A second call with the same `id` resumes it. If the target does not become
 * ready, it is removed, the source returns to its previous state, and the error is thrown.
 */
export async function clone(ctx: Workbench, plan: ClonePlan, options: CloneOptions): Promise<string> {
  const { store, clock } = ctx.house;
  const { id } = options;
  const { stack, target, operation } = plan;
  let record: CloneRecord = cloneRecord(ctx.house, id) ?? {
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
    store.putValue(cloneKey(id), record);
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
      const canReuse = record.backupAtMs !== null && (move === undefined || movedBy(ctx, stack) === move);
      const existing = canReuse ? await findBackupSince(ctx.house, stack, record.backupAtMs ?? 0) : null;
      if (existing === null) save({ backupAtMs: clock.nowMs() });
      save({ archive: existing ?? (await options.archiveLive(stack, move)) });
    };
    const restoreTarget = async (): Promise<void> => {
      // The clone record protects the archive from retention until the restore pins it.
      if (record.restore === null)
        save({ restore: await planTargetRestore(ctx, plan, record.archive ?? '', options.signal) });
      if (record.restore === null) throw new Error('the clone has no restore plan');
      await restoreToEnd(ctx, record.restore, { ...options, id: `${id}-${target}` });
    };
    await around(
      ctx,
      operation,
      { from: stack, to: target },
      { ...options, startedAtMs, memory: completedPhases },
      async () => {
        if (operation === 'move')
          await moveStack(ctx, plan, {
            ...options,
            record: () => record,
            save,
            archived: ensureArchive,
            restored: restoreTarget,
          });
        else {
          await ensureArchive();
          await restoreTarget();
        }
      },
    );
    save({ endedAtMs: clock.nowMs() });
  }
  const from = `from archive ${(record.archive ?? '').slice(0, 12)}`;
  return operation === 'move'
    ? `moved ${stack} to ${target} ${from}; its old volumes are orphaned`
    : `${target} is a clone of ${stack} ${from}`;
}

/** Finds a backup taken since `sinceMs`, so that a resumed operation does not repeat it. */
async function findBackupSince({ archives }: House, stack: string, sinceMs: number): Promise<string | null> {
  for (const listed of (await archives?.store.list()) ?? [])
    if (
      listed.kind === 'archive' &&
      listed.stack === stack &&
      listed.purpose === 'backup' &&
      listed.madeAtMs >= sinceMs
    )
      return listed.id;
  return null;
}

async function planTargetRestore(
  ctx: Workbench,
  { stack, target, secrets, overrides }: ClonePlan,
  archive: string,
  signal: AbortSignal,
): Promise<RestorePlan> {
  const owner = await takenBy(ctx, target);
  if (owner !== null) throw new Fault('PLAN_STALE', `the name ${target} is now used by ${owner}`);
  const result = await planRestore(ctx, { ...overrides, stack, target, archive, secrets }, signal);
  if (result.kind === 'wait') throw new Fault('PLAN_STALE', `cannot create ${target}: ${result.why}`);
  return result.plan;
}
