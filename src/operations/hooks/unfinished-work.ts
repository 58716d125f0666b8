// Finds the stacks that an interrupted hook, backup or restart left unfinished or scaled down.
import { Fault } from '../../core/fault.ts';
import { storeJournal } from '../../hooks/journal.ts';
import { resultOf } from '../../hooks/result.ts';
import { restedBy, stacksAtRest } from '../archive/quiesce.ts';
import { isHeld } from '../leases.ts';
import type { Workbench } from '../workbench.ts';

/** Describes a stack's interrupted hook runs, backups and restarts for display. */
export function describeLeft(ctx: Workbench, stack: string): readonly string[] {
  const unfinished = storeJournal(ctx.house.store)
    .all()
    .filter(({ run }) => run.stack === stack);
  return [
    ...unfinished.map(({ run, ended }) =>
      ended?.outcome === 'restoreFailed'
        ? `replica counts were not restored after ${run.phase}`
        : `${run.phase} was interrupted`,
    ),
    ...(stacksAtRest(ctx).includes(stack) ? [`a ${restedBy(ctx, stack)} was interrupted`] : []),
  ];
}

/** Finds the stacks that an interrupted backup or restart left quiesced, or whose hooks failed to restore replicas. */
export function notBack(ctx: Workbench): ReadonlyMap<string, { readonly fault: Fault; readonly atMs: number }> {
  const { house: deps } = ctx;
  const unrestored = new Map<string, { readonly fault: Fault; readonly atMs: number }>();
  for (const stack of stacksAtRest(ctx)) {
    if (isHeld(deps, stack)) continue;
    const quiescedBy = restedBy(ctx, stack);
    const run = deps.store.runs({ stack }).find(({ operation }) => operation === quiescedBy);
    const message = `a ${quiescedBy} was interrupted, and the services that it quiesced have not been resumed`;
    unrestored.set(stack, {
      fault: new Fault('RESTORE_FAILED', message),
      atMs: run?.startedAtMs ?? deps.clock.nowMs(),
    });
  }
  for (const state of storeJournal(deps.store).all()) {
    if (state.ended?.outcome !== 'restoreFailed') continue;
    const { fault } = resultOf(state);
    if (fault) unrestored.set(state.run.stack, { fault, atMs: state.ended.atMs });
  }
  return unrestored;
}

/** Lists the stacks that have an unfinished hook run or unrestored replica counts. */
export const stacksWithHooksLeft = ({ house: deps }: Workbench): readonly string[] => [
  ...new Set(
    storeJournal(deps.store)
      .all()
      .map((state) => state.run.stack),
  ),
];
