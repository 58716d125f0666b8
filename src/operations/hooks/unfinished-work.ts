// Finds the stacks that an interrupted hook, backup or restart left unfinished or scaled down.

import { Fault } from '../../core/fault.ts';
import { toHookResult } from '../../hooks/result.ts';
import { findActivityInTheWay } from '../../state/activities.ts';
import { isLocked } from '../../state/leases.ts';
import { getQuiesceCause, listQuiesced, listQuiescedStacks } from '../../state/stops.ts';
import type { OperationContext } from '../context.ts';
import { listAbandonedPhases } from './open-phases.ts';

/** Describes a stack's interrupted hook runs, backups and restarts for display. */
export function describeUnfinishedWork(ctx: OperationContext, stack: string): readonly string[] {
  // Report nothing while a backup runs. Its own hooks and stopped services are not interrupted work, and it finished
  // all earlier interrupted work when it began.
  if (findActivityInTheWay(ctx.deps, stack, 'backup')) return [];
  const unfinished = ctx.deps.state.hookJournal.all().filter(({ run }) => run.stack === stack);
  return [
    ...unfinished.map(({ run, ended }) =>
      ended?.outcome === 'restoreFailed'
        ? `replica counts were not restored after ${run.phase}`
        : `${run.phase} was interrupted`,
    ),
    ...(listQuiescedStacks(ctx.deps).includes(stack) ? [`a ${getQuiesceCause(ctx.deps, stack)} was interrupted`] : []),
    ...listAbandonedPhases(ctx.deps, stack).map(({ operation }) => `post_${operation} has not ended`),
  ];
}

/** Finds the stacks that an interrupted backup or restart left quiesced, or whose hooks failed to restore replicas. */
export function findUnrestoredReplicas(
  ctx: OperationContext,
): ReadonlyMap<string, { readonly fault: Fault; readonly atMs: number }> {
  const { deps } = ctx;
  const unrestored = new Map<string, { readonly fault: Fault; readonly atMs: number }>();
  for (const stack of listQuiescedStacks(ctx.deps)) {
    if (isLocked(deps, stack)) continue;
    const quiescedBy = getQuiesceCause(ctx.deps, stack);
    const [run] = deps.store.runs({ stack, operations: [quiescedBy], limit: 1 });
    const refusal = listQuiesced(ctx.deps, stack)[0]?.refusal;
    const message = refusal
      ? `after a ${quiescedBy}, ${refusal}; the controller keeps trying, and a deploy or restore can go ahead`
      : `a ${quiescedBy} was interrupted, and the services that it quiesced have not been resumed; the controller starts them again, and so does \`windlass stack start ${stack}\``;
    unrestored.set(stack, {
      fault: new Fault('RESTORE_FAILED', message),
      atMs: run?.startedAtMs ?? deps.clock.nowMs(),
    });
  }
  for (const state of deps.state.hookJournal.all()) {
    if (state.ended?.outcome !== 'restoreFailed') continue;
    const { fault } = toHookResult(state);
    if (fault)
      unrestored.set(state.run.stack, { fault: new Fault('RESTORE_FAILED', fault.message), atMs: state.ended.atMs });
  }
  return unrestored;
}
