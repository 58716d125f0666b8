// Finds the restore, move or clone from which a stack has its data.
import type { DataOrigin } from '../core/archive/last-state.ts';
import type { RestoreRecord } from './records/restore.ts';
import type { State } from './state.ts';

/** Returns the place of the restore's end in the order of archives. */
export const getRestoreOrderMs = ({ endedAtMs, orderMs }: RestoreRecord): number => orderMs ?? endedAtMs;

export const findLastRestore = (state: State, stack: string): RestoreRecord | undefined =>
  listLastRestores(state).get(stack);

/** Returns each stack's last successful restore. An upgrade or a partial restore keeps newer data, so neither counts. */
export const listLastRestores = (state: State): ReadonlyMap<string, RestoreRecord> =>
  new Map(
    state.request.restores
      .list()
      .filter(({ plan, phase }) => phase === 'done' && !plan.upgrade && !plan.only)
      .toSorted((a, b) => getRestoreOrderMs(a) - getRestoreOrderMs(b))
      .map((record) => [record.plan.target, record]),
  );

/** Lists the restores that no backup has followed, so that their archives still hold their stacks' last state. */
export const listRestoresWithoutBackup = (state: State): readonly RestoreRecord[] =>
  [...listLastRestores(state).values()].filter((restore) => {
    const last = state.stack.lastBackups.get(restore.plan.target);
    return (last?.orderMs ?? last?.atMs ?? 0) < getRestoreOrderMs(restore);
  });

export const toDataOrigin = ({ plan, endedAtMs, orderMs }: RestoreRecord): DataOrigin => ({
  id: plan.archive,
  stack: plan.stack,
  madeAtMs: plan.made.madeAtMs,
  restoredAtMs: endedAtMs,
  ...(orderMs !== undefined && { restoredOrderMs: orderMs }),
});
