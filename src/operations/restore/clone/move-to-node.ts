// Moves a stack to another node. The source is stopped for good before the target starts, so only one ever writes.

import { asFault, Fault } from '../../../core/fault.ts';
import { formatRequestTrigger } from '../../../core/request/run-trigger.ts';
import { getNodeName } from '../../../core/state/stack-id.ts';
import type { ClonePlan } from '../../../state/records/clone.ts';
import { dropStops, releaseFromMove } from '../../../state/stops.ts';
import { findUnfinishedRestore } from '../../../state/unfinished-restores.ts';
import type { OperationContext } from '../../context.ts';
import { withLeases } from '../../guards/with-leases.ts';
import { warnOfLostPolicy } from '../../lifecycle/quiesce.ts';
import { markReplaced, stopForGood } from '../../lifecycle/replaced-copies.ts';
import {
  mayHaveRestartPolicy,
  putBackRestartPolicies,
  turnOffRestartPolicies,
} from '../../lifecycle/restart-policies.ts';
import { observeStack } from '../../lifecycle/running-containers.ts';
import { createMovingHold } from '../../reconcile/request-holds.ts';
import { updateRetiredMarks } from '../../reconcile/retired-marks.ts';
import { findInterruption } from '../../runtime/node-outage.ts';
import { describeReplacement, followStack, reinstateHolds } from './follow-stack.ts';
import {
  backUpSource,
  getCurrentHold,
  isBackupStale,
  MAX_BACKUP_ATTEMPTS,
  type MoveContext,
  restartSource,
  stopSource,
  uninstallSource,
} from './move.ts';
import { returnWrites } from './return-writes.ts';

/** Throws a transient fault while it must wait, and is then called again. Every step can be repeated. */
export async function moveToNode(parent: OperationContext, plan: ClonePlan, move: MoveContext): Promise<void> {
  const { stack, target } = plan;
  // The operator removes a node that is gone for good from the settings.
  const isSourceGone = !parent.nodeNames.includes(getNodeName(stack));
  const ctx = isSourceGone ? parent : parent.forStack(stack);
  const { deps } = ctx;
  const { id, record, save, signal } = move;
  if (record().holds === undefined) save({ holdBefore: getCurrentHold(deps, stack), holds: deps.store.holds(stack) });
  if (isSourceGone && (record().fencedAtMs === undefined || record().failed !== undefined)) {
    deps.store.deleteHold(stack, 'held', '');
    for (const hold of record().holds ?? []) deps.store.putHold(stack, hold);
    releaseFromMove(ctx.deps, stack);
    throw new Fault('NODE_UNKNOWN', `cannot move ${stack}: its node is no longer in windlass.yaml`);
  }
  if (record().switchedAtMs === undefined && record().failed === undefined)
    await handOver(ctx, plan, move).catch((error: unknown) => recordFailure(ctx, plan, move, error));
  const { failed } = record();
  if (failed !== undefined) {
    if (!record().isUndone) await undoMove(ctx, plan, move);
    throw new Fault(failed.code as Fault['code'], `${failed.message}; ${stack} ${record().source?.state}`);
  }
  if (!record().hasFollowed) {
    await followStack(ctx, plan, record().holds ?? [], signal);
    save({ hasFollowed: true, source: { stack, state: `stopped; ${target} is ready` } });
  }
  const help = await describeReplacement(ctx, stack, target);
  dropStops(ctx.deps, stack);
  const applied = deps.store.applied(stack);
  if (isSourceGone) deps.state.clearStack(stack, 'uninstall');
  else if (applied) await uninstallSource(ctx, applied, formatRequestTrigger(id), signal);
  // The uninstall deleted the stack's state, including the hold.
  markReplaced(deps, stack, target, `the stack was moved to ${target}${help}`);
  await updateRetiredMarks(ctx.unrouted.deps, ctx.node.name, signal);
  save({
    source: {
      stack,
      state: `${isSourceGone ? 'left stopped on its removed node' : 'uninstalled; its volumes are orphaned'}${help}`,
    },
  });
}

async function handOver(ctx: OperationContext, plan: ClonePlan, move: MoveContext): Promise<void> {
  const { store, clock } = ctx.deps;
  const { id, record, save } = move;
  const { stack, target } = plan;
  if (record().fencedAtMs === undefined) {
    // The hold keeps deploys and drift repair from starting the source.
    store.putHold(stack, createMovingHold(target, id, clock.nowMs()));
    await move.copyImages();
    for (let attempt = 1; record().fencedAtMs === undefined; attempt++) {
      if (attempt > MAX_BACKUP_ATTEMPTS)
        throw new Fault(
          'PAYLOAD_CHANGED',
          `cannot move ${stack}: its containers restarted during every backup attempt`,
        );
      await backUpSource(ctx, plan, move);
      await withLeases(ctx.deps, [stack], { signal: move.signal, outermost: true }, (signal) =>
        fenceSource(ctx, plan, { ...move, signal }),
      );
    }
  }
  await move.restoreTarget();
  save({ switchedAtMs: clock.nowMs() });
}

/** Stores `fencedAtMs` once the source cannot start by itself and has not run since its archive was taken. */
async function fenceSource(ctx: OperationContext, plan: ClonePlan, move: MoveContext): Promise<void> {
  const { deps } = ctx;
  const { id, record, save, signal } = move;
  const { stack, target } = plan;
  const containers = (await observeStack(ctx, stack)).filter((each) => each.detail && mayHaveRestartPolicy(each));
  const policies = Object.fromEntries(containers.map(({ id, detail }) => [id, detail!.resources.restart]));
  save({ restartPolicies: { ...policies, ...record().restartPolicies } });
  await turnOffRestartPolicies(ctx, containers, signal);
  // This check must come after the restart policies are off: until then, a restart of the engine starts the containers.
  if (plan.archive === null && (await isBackupStale(ctx, plan))) {
    save({ archive: null, backupAtMs: null, restore: null });
    return;
  }
  await stopSource(ctx, stack, id, signal);
  await stopForGood(ctx, stack, signal);
  markReplaced(deps, stack, target, `request ${id} is moving the stack to ${target}`);
  await updateRetiredMarks(ctx.unrouted.deps, ctx.node.name, signal);
  save({ fencedAtMs: deps.clock.nowMs(), source: { stack, state: `stopped until ${target} is ready` } });
}

/**
 * Records the move as failed, so that it can be undone. It throws instead, and the move is retried, if the error was
 * only an interruption or if the target may still be writing.
 */
async function recordFailure(ctx: OperationContext, plan: ClonePlan, move: MoveContext, error: unknown): Promise<void> {
  const { deps } = ctx;
  const { stack, target } = plan;
  const fault = asFault(error, 'RESTORE_FAILED');
  const message = deps.redact(fault.message);
  const isFenced = move.record().fencedAtMs !== undefined;
  const mayWrite = isFenced && (deps.store.applied(target) !== null || findUnfinishedRestore(deps, target) !== null);
  const needed = (isFenced ? [target] : [stack, target]).filter((name) => ctx.nodeNames.includes(getNodeName(name)));
  const interruption = await findInterruption(ctx, needed, fault, move.signal);
  if (interruption === null && !mayWrite) return move.save({ failed: { code: fault.code, message } });
  if (mayWrite && !move.signal.aborted)
    move.save({ source: { stack, state: `stays stopped until ${target} is ready or confirmed stopped: ${message}` } });
  throw interruption ?? new Fault('LOCK_HELD', `the restore of ${target} has not ended: ${message}`);
}

async function undoMove(ctx: OperationContext, plan: ClonePlan, move: MoveContext): Promise<void> {
  const { deps } = ctx;
  const { id, record, save, signal } = move;
  const { stack, target } = plan;
  // The target is gone, so the source no longer counts as replaced.
  deps.store.putHold(stack, createMovingHold(target, id, deps.clock.nowMs()));
  if (record().returned === undefined) save({ returned: await returnWrites(ctx, plan, move) });
  const { restartPolicies = {}, returned, holds = [] } = record();
  const containers = (await observeStack(ctx, stack)).map(({ id }) => ({ id, restart: restartPolicies[id] }));
  await putBackRestartPolicies(ctx, containers, signal, warnOfLostPolicy(ctx, stack));
  await restartSource(ctx, plan, move);
  await reinstateHolds(ctx, stack, holds, signal);
  await updateRetiredMarks(ctx.unrouted.deps, ctx.node.name, signal);
  save({ isUndone: true, ...(returned ? { source: { stack, state: returned } } : {}) });
}
