// Suspends and resumes stacks.

import { ignoreFault } from '../../core/fault.ts';
import type { Hold } from '../../core/state/applied.ts';
import { findCondition } from '../../core/status/condition.ts';
import type { ResumeEffect } from '../../core/status/describe-resume.ts';
import type { EventReason, RunRecord } from '../../core/status/event.ts';
import { INVALID_REASONS } from '../../core/status/next-step.ts';
import { isWaitingChangeNext } from '../../core/status/stack-holds.ts';
import type { OperationContext } from '../../operations/context.ts';
import { isUnexpired } from '../../operations/guards/active-holds.ts';
import { assertUnblocked } from '../../operations/guards/find-blocker.ts';
import { listOpenPullRequests } from '../../operations/pull-requests/follow.ts';
import { isUnrestoredHold } from '../../operations/reconcile/request-holds.ts';
import { endStall } from '../../operations/reconcile/reset-one-shot-attempts.ts';
import { isRolledBack, readRollback } from '../../operations/reconcile/wanted-version.ts';
import { giveUpMove } from '../../operations/restore/clone/give-up-move.ts';
import { readCurrentFleet } from '../../operations/source/current-fleet.ts';
import { allowEmptyInstall } from '../../operations/start-check/archived-stack.ts';
import { readSummary } from '../../operations/status/read-summary.ts';
import { publishEvent } from '../../state/event-bus.ts';
import { isLocked } from '../../state/leases.ts';
import { listLiveRuns } from '../../state/live-runs.ts';
import { releaseFromMove } from '../../state/stops.ts';
import type { Detailed, StackInput } from '../call.ts';
import { notifyController } from '../system/controller-link.ts';
import { requireStack } from './lookup.ts';

export interface Suspension extends StackInput {
  readonly reason: string;
  /** When the suspension ends, or 0 if it lasts until the stack is resumed. */
  readonly untilMs: number;
}

export interface ResumeInput extends StackInput {
  /** Ends no rollback, even if the suspension that the caller saw has ended since. */
  readonly keepRollback?: boolean | undefined;
}

export interface ResumeResult extends StackInput, ResumeEffect {}

export async function suspendStack(
  ctx: OperationContext,
  { stack, reason, untilMs }: Suspension,
): Promise<Detailed<Suspension, { readonly activeRun: RunRecord | null }>> {
  await requireStack(ctx, stack);
  ctx.deps.store.putHold(stack, { kind: 'suspended', reason, untilMs, service: '', sinceMs: ctx.deps.clock.nowMs() });
  announceHiddenHold(ctx, stack, 'Suspended', reason === '' ? 'suspended' : `suspended: ${reason}`);
  await notifyController(ctx, stack);
  return { result: { stack, reason, untilMs }, details: { activeRun: findActiveRun(ctx, stack) } };
}

/** A change of the Ready condition announces a hold, but that condition goes on reporting an invalid commit. */
function announceHiddenHold({ deps }: OperationContext, stack: string, reason: EventReason, message: string): void {
  const ready = findCondition(deps.store.conditions(stack), 'Ready');
  if (ready && INVALID_REASONS.includes(ready.reason))
    publishEvent(deps, { stack, level: 'info', reason, message, revision: ready.revision });
}

/** Says what a resume would do now, and changes nothing. */
export async function planResume(ctx: OperationContext, { stack, keepRollback }: ResumeInput): Promise<ResumeEffect> {
  const fleet = (await readCurrentFleet(ctx).catch(ignoreFault))?.fleet;
  const declared = fleet?.stacks.get(stack)?.suspend;
  const isDeclared = declared ? isUnexpired(declared, ctx.deps.clock.nowMs()) : fleet?.suspensions?.has(stack);
  const effect = selectResumed(ctx, stack, isDeclared, keepRollback);
  if (effect.remains !== 'rollback') return effect;
  const { waiting, holds } = await readSummary(ctx, stack);
  return waiting && isWaitingChangeNext(waiting, holds) ? { ...effect, deploys: waiting.commit } : effect;
}

/**
 * Selects the topmost of what keeps the stack from git: a suspension, then a stop or the hold of a restore or move, then
 * a rollback. Whoever ends a pause has not decided to deploy the version that was put aside beneath it. `isDeclared`
 * tells that stack.yaml suspends the stack.
 */
function selectResumed(
  { deps }: OperationContext,
  stack: string,
  isDeclared = false,
  keepRollback = false,
): ResumeEffect {
  const holds = deps.store.holds(stack).filter((hold) => isUnexpired(hold, deps.clock.nowMs()));
  const isSuspended = isDeclared || holds.some(({ kind }) => kind === 'suspended');
  const isPaused = isSuspended || holds.some(({ kind }) => kind === 'stopped');
  // A stack that waits for its data would be deployed empty, so even a stop hides that hold.
  const isKept = (hold: Hold): boolean => hold.kind === 'held' && (isUnrestoredHold(hold) ? isPaused : isSuspended);
  const lifted = holds.filter((hold) => !isKept(hold));
  const hasRollback = isRolledBack(deps, stack);
  const endsRollback = hasRollback && !keepRollback && !isDeclared && holds.length === 0;
  if (isDeclared) return { lifted, endsRollback, remains: 'declared' };
  if (holds.some(isKept)) return { lifted, endsRollback, remains: 'held' };
  return hasRollback && !endsRollback ? { lifted, endsRollback, remains: 'rollback' } : { lifted, endsRollback };
}

export async function resumeStack(ctx: OperationContext, input: ResumeInput): Promise<ResumeResult> {
  const { stack } = input;
  await requireStack(ctx, stack);
  const isMoveGivenUp = giveUpMove(ctx, stack);
  const effect = isMoveGivenUp ? { lifted: [], endsRollback: false } : await planResume(ctx, input);
  if (!isMoveGivenUp) liftHolds(ctx, stack, effect);
  if (effect.lifted.some(({ kind }) => kind === 'suspended'))
    announceHiddenHold(ctx, stack, 'Resumed', 'the suspension has ended');
  await notifyController(ctx, stack);
  return { stack, ...effect };
}

/** Returns the run that is in progress on a stack, or null if the stack is not locked. */
function findActiveRun(ctx: OperationContext, stack: string): RunRecord | null {
  if (!isLocked(ctx.deps, stack)) return null;
  return listLiveRuns(ctx.deps.store, { stack, outcome: 'running', limit: 1 })[0] ?? null;
}

/** Carries out a resume, and returns the lifted holds. Throws LOCK_HELD while a restore or move of the stack is unfinished. */
export function liftHolds(ctx: OperationContext, stack: string, effect = selectResumed(ctx, stack)): readonly Hold[] {
  const { lifted, remains } = effect;
  const { store, state, clock } = ctx.deps;
  assertUnblocked(ctx.deps, 'resume', { stack });
  releaseFromMove(ctx.deps, stack);
  const rollback = readRollback(ctx.deps, stack);
  // `readRollback` hides a rollback that a restore has replaced. Its record would count again once the hold is lifted.
  if (!rollback) state.stack.rollbacks.delete(stack);
  if (lifted.some(isUnrestoredHold)) allowEmptyInstall(ctx.deps, stack);
  const expired = store.holds(stack).filter((hold) => !isUnexpired(hold, clock.nowMs()));
  for (const hold of [...lifted, ...expired]) store.deleteHold(stack, hold.kind, hold.service);
  // A finished rollback of images leaves only the list of rejected ones, which a pause hides as well.
  if (remains || lifted.some(({ kind }) => kind !== 'held')) return lifted;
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
