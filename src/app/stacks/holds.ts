// Suspends and resumes stacks.

import type { Hold } from '../../core/state/applied.ts';
import type { RunRecord } from '../../core/status/event.ts';
import type { OperationContext } from '../../operations/context.ts';
import { isUnexpired } from '../../operations/guards/active-holds.ts';
import { assertUnblocked } from '../../operations/guards/find-blocker.ts';
import { abandonMove } from '../../operations/guards/quiesce-records.ts';
import { listOpenPullRequests } from '../../operations/pull-requests/follow.ts';
import { isUnrestoredHold } from '../../operations/reconcile/request-holds.ts';
import { endStall } from '../../operations/reconcile/reset-one-shot-attempts.ts';
import { readRollback } from '../../operations/reconcile/wanted-version.ts';
import { giveUpMove } from '../../operations/restore/clone/give-up-move.ts';
import { allowEmptyInstall } from '../../operations/start-check/archived-stack.ts';
import { isLocked } from '../../state/leases.ts';
import { listLiveRuns } from '../../state/live-runs.ts';
import type { Detailed, StackInput } from '../call.ts';
import { notifyController } from '../system/controller-link.ts';
import { requireStack } from './lookup.ts';

export interface Suspension extends StackInput {
  readonly reason: string;
  /** When the suspension ends, or 0 if it lasts until the stack is resumed. */
  readonly untilMs: number;
}

export interface ResumeResult extends StackInput {
  readonly lifted: readonly Hold[];
}

export async function suspendStack(
  ctx: OperationContext,
  { stack, reason, untilMs }: Suspension,
): Promise<Detailed<Suspension, { readonly activeRun: RunRecord | null }>> {
  await requireStack(ctx, stack);
  ctx.deps.store.putHold(stack, { kind: 'suspended', reason, untilMs, service: '', sinceMs: ctx.deps.clock.nowMs() });
  await notifyController(ctx, stack);
  return { result: { stack, reason, untilMs }, details: { activeRun: findActiveRun(ctx, stack) } };
}

export async function resumeStack(ctx: OperationContext, { stack }: StackInput): Promise<ResumeResult> {
  await requireStack(ctx, stack);
  // A suspension hides the hold of a stack that waits for its data to be restored. Resuming then ends only the
  // suspension, or the stack would be deployed empty.
  const isHidden = ctx.deps.store.holds(stack).some(({ kind }) => kind !== 'held');
  const lifted = giveUpMove(ctx, stack) ? [] : liftHolds(ctx, stack, (hold) => !(isHidden && isUnrestoredHold(hold)));
  await notifyController(ctx, stack);
  return { stack, lifted };
}

/** Returns the run that is in progress on a stack, or null if the stack is not locked. */
function findActiveRun(ctx: OperationContext, stack: string): RunRecord | null {
  if (!isLocked(ctx.deps, stack)) return null;
  return listLiveRuns(ctx.deps.store, { stack, outcome: 'running', limit: 1 })[0] ?? null;
}

/** Lifts and returns the stack's holds. Throws LOCK_HELD while a restore or move of the stack is unfinished. */
export function liftHolds(
  ctx: OperationContext,
  stack: string,
  isLifted: (hold: Hold) => boolean = () => true,
): readonly Hold[] {
  const { store, state, clock } = ctx.deps;
  assertUnblocked(ctx.deps, 'resume', { stack });
  abandonMove(ctx, stack);
  const rollback = readRollback(ctx.deps, stack);
  // `readRollback` hides a rollback that a restore has replaced. Its record would count again once the hold is lifted.
  if (!rollback) state.stack.rollbacks.delete(stack);
  const lifted = store.holds(stack).filter(isLifted);
  if (lifted.some(isUnrestoredHold)) allowEmptyInstall(ctx.deps, stack);
  for (const hold of lifted) store.deleteHold(stack, hold.kind, hold.service);
  if (lifted.some((hold) => hold.sinceMs === rollback?.heldSinceMs && isUnexpired(hold, clock.nowMs()))) return lifted;
  // The resumed rollback is recorded with the pull requests that are open now, because the same version may fail and be
  // rolled back again before the pull request with the fix is merged.
  const pullRequests = listOpenPullRequests(ctx.deps).map(({ number }) => number);
  if (rollback) state.stack.resumedRollbacks.put(stack, { digest: rollback.digest, pullRequests });
  state.stack.rollbacks.delete(stack);
  state.stack.rejectedImages.delete(stack);
  // This comes last, because the controller stalls the stack again as long as it finds the rollback.
  if (rollback)
    endStall(ctx.deps, stack, [
      'RolledBack',
      'RollbackFailed',
      'HookFailed',
      'OneShotFailed',
      'CrashLoop',
      'Unhealthy',
    ]);
  return lifted;
}
