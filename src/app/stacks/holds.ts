// Suspends and resumes stacks.

import { Fault } from '../../core/fault.ts';
import type { Hold } from '../../core/state/applied.ts';
import type { RunRecord } from '../../core/status/event.ts';
import type { OperationContext } from '../../operations/context.ts';
import { findClaimingRequest } from '../../operations/guards/claimed-stacks.ts';
import { abandonMove, getActiveMove } from '../../operations/guards/quiesce-records.ts';
import { assertNotReplaced, findReplacement } from '../../operations/lifecycle/replaced-copies.ts';
import { isCreatedByRequest } from '../../operations/reconcile/request-stacks.ts';
import { giveUpMove } from '../../operations/restore/clone/give-up-move.ts';
import { isLocked } from '../../state/leases.ts';
import { listUnfinishedRestores } from '../../state/unfinished-restores.ts';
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
  const lifted = giveUpMove(ctx, stack) ? [] : liftHolds(ctx, stack);
  await notifyController(ctx, stack);
  return { stack, lifted };
}

/** Returns the run that is in progress on a stack, or null if the stack is not locked. */
function findActiveRun(ctx: OperationContext, stack: string): RunRecord | null {
  if (!isLocked(ctx.deps, stack)) return null;
  return ctx.deps.store.runs({ stack, outcome: 'running', limit: 1 })[0] ?? null;
}

/** Lifts and returns the stack's holds. Throws LOCK_HELD while a restore or move of the stack is unfinished. */
export function liftHolds(
  ctx: OperationContext,
  stack: string,
  isLifted: (hold: Hold) => boolean = () => true,
): readonly Hold[] {
  const { store, state } = ctx.deps;
  assertNotRestoring(ctx, stack);
  assertNotMoving(ctx, stack);
  assertReplacementGone(ctx, stack);
  abandonMove(ctx, stack);
  const lifted = store.holds(stack).filter(isLifted);
  for (const hold of lifted) store.deleteHold(stack, hold.kind, hold.service);
  state.stack.rollbacks.delete(stack);
  state.stack.rejectedImages.delete(stack);
  return lifted;
}

/** Only a commit that declares both copies says that the old one may run next to its replacement. */
function assertReplacementGone({ deps }: OperationContext, stack: string): void {
  const replacement = findReplacement(deps, stack);
  if (replacement === null) return;
  const applied = deps.store.applied(replacement);
  const isUndeclared = applied !== null && isCreatedByRequest(deps.state, applied);
  if (isUndeclared || findClaimingRequest(deps, stack) !== null) assertNotReplaced(deps, stack);
}

/** Also checks the stored requests, because the source stack has a quiesce record during only a part of a move. */
function assertNotMoving(ctx: OperationContext, stack: string): void {
  const { trust } = ctx.deps;
  const moves = [...ctx.deps.state.request.intents.entries()].flatMap(([id, { operation, plan }]) =>
    operation === 'move' && plan.stack === stack ? [id] : [],
  );
  const quiescedBy = getActiveMove(ctx, stack);
  for (const move of quiescedBy === null ? moves : [quiescedBy, ...moves]) {
    const state = trust?.ledger?.snapshot(move)?.state;
    // Without the controller's trust settings there is no ledger, so assume that the move is unfinished.
    if (!trust?.ledger || state === 'claimed' || state === 'executing')
      throw new Fault('LOCK_HELD', `the request ${move}, which moves ${stack}, is not finished`);
  }
}

export function assertNotRestoring(ctx: OperationContext, stack: string): void {
  const restoring = listUnfinishedRestores(ctx.deps).find(({ plan }) => plan.target === stack);
  if (restoring) throw new Fault('LOCK_HELD', `the restore ${restoring.id} of ${stack} is not finished`);
}
