// Finds the restore, move or clone from which a stack has its data.
import type { DataOrigin } from '../core/archive/last-state.ts';
import type { RestoreRecord } from './records/restore.ts';
import type { State } from './state.ts';

export const findLastRestore = (state: State, stack: string): RestoreRecord | undefined =>
  listLastRestores(state).get(stack);

/** Returns each stack's last successful restore. An upgrade or a partial restore keeps newer data, so neither counts. */
export const listLastRestores = (state: State): ReadonlyMap<string, RestoreRecord> =>
  new Map(
    state.request.restores
      .list()
      .filter(({ plan, phase }) => phase === 'done' && !plan.upgrade && !plan.only)
      .toSorted((a, b) => a.endedAtMs - b.endedAtMs)
      .map((record) => [record.plan.target, record]),
  );

/** Lists the restores that no backup has followed, so that their archives still hold their stacks' last state. */
export const listRestoresWithoutBackup = (state: State): readonly RestoreRecord[] =>
  [...listLastRestores(state).values()].filter(
    ({ plan, endedAtMs }) => (state.stack.lastBackups.get(plan.target)?.atMs ?? 0) < endedAtMs,
  );

export const toDataOrigin = ({ plan, endedAtMs }: RestoreRecord): DataOrigin => ({
  id: plan.archive,
  stack: plan.stack,
  madeAtMs: plan.made.madeAtMs,
  restoredAtMs: endedAtMs,
});
