// What an operator may do through the controller's API, and the record of it.

import { Fault, ignoreCodes } from '../../core/fault.ts';
import { FLEET } from '../../core/state/stack-id.ts';
import type { ResumeEffect } from '../../core/status/describe-resume.ts';
import type { OperationContext } from '../../operations/context.ts';
import { BLOCKING_STATES } from '../../operations/guards/blocking-states.ts';
import { listVisibleHolds } from '../../operations/reconcile/current-hold.ts';
import { isMovedHold } from '../../operations/reconcile/request-holds.ts';
import { publishEvent } from '../../state/event-bus.ts';
import { getActiveMove } from '../../state/stops.ts';
import type { Call, StackInput } from '../call.ts';
import { type AcceptInput, acceptHolds } from '../deployments/accept-hold.ts';
import { withImageCheck } from '../deployments/check-images.ts';
import { type SkipInput, skipWaitingRehearsals } from '../deployments/skip-rehearsal.ts';
import { liftHolds, planResume, type ResumeInput, type ResumeResult } from '../stacks/holds.ts';
import { requireStack } from '../stacks/lookup.ts';
import { notifyController, triggerReconcile, triggerStacks } from '../system/controller-link.ts';

const ACKNOWLEDGE_TIMEOUT_MS = 30_000;

export interface ActionRecord {
  /** Null for an action on the whole fleet. */
  readonly stack: string | null;
  readonly action: string;
  /** The name of the token or of the person. */
  readonly actor: string;
  /** Why the action failed. Absent in the record that is written before the action runs. */
  readonly failure?: string | undefined;
}

/** Throws if the record cannot be stored, so that no action runs unrecorded. */
export function recordAction({ deps }: OperationContext, { stack, action, actor, failure }: ActionRecord): void {
  const subject = `${action} requested through the API by ${actor}`;
  publishEvent(deps, {
    stack: stack ?? FLEET,
    revision: '',
    ...(failure === undefined
      ? { level: 'info', reason: 'ActionRequested', message: subject }
      : { level: 'warning', reason: 'ActionFailed', message: `${subject} failed: ${failure}` }),
  });
}

/** Unlike `reconcileNow`, this never deploys by itself, which would compete with a controller that starts or stops. */
export async function triggerController(
  ctx: OperationContext,
  input: SkipInput & AcceptInput & { readonly checkImages?: boolean; readonly skipRehearsal?: boolean },
  call: Call,
): Promise<{ readonly by: 'controller'; readonly stacks: readonly string[] }> {
  const { stacks } = input;
  await withImageCheck(ctx, input, call, async () => {
    await acceptHolds(ctx, input, call);
    if (input.skipRehearsal) await skipWaitingRehearsals(ctx, input, call);
    if (!(await triggerStacks(ctx, stacks, { fetch: true, timeoutMs: ACKNOWLEDGE_TIMEOUT_MS, by: call.trigger })))
      throw new Fault('CANCELLED', 'cannot reconcile: the controller is starting or shutting down');
  });
  return { by: 'controller', stacks };
}

/**
 * Has the controller fetch if its last fetch lacks the stack, which a push may just have added. Returns whether it did.
 */
export async function fetchIfUnknown(
  ctx: OperationContext,
  { stack }: StackInput,
  { trigger }: Call,
): Promise<boolean> {
  const isKnown = await requireStack(ctx, stack).then(() => true, ignoreCodes('NOT_FOUND'));
  return !isKnown && triggerReconcile(ctx, FLEET, true, ACKNOWLEDGE_TIMEOUT_MS, trigger);
}

/**
 * Refuses an API action on a stack whose hold protects data. Restores, recoveries and moves set holds of the kind
 * `held`, and an API token must not undo what a signed request decided.
 */
export function assertNoDataHold(ctx: OperationContext, stack: string, verb: string, command: string): void {
  const hold = listVisibleHolds(ctx.deps, stack).find(({ kind }) => kind === 'held');
  const move = getActiveMove(ctx.deps, stack);
  // The host refuses the command too while a restore is unfinished.
  const cure =
    BLOCKING_STATES.restore(ctx.deps, { stack })?.data['cure'] ??
    `run \`${command}\` on the controller's host, without --server`;
  if (hold || move !== null)
    throw new Fault(
      'LOCK_HELD',
      `cannot ${verb} stack ${stack} through the API, because its hold protects data: ${hold?.reason ?? `request ${move} stopped it for a move`}`,
      { data: { stack, cure } },
    );
}

/** Plans a resume through the API, which may end a suspension above the hold of a restore, but not that hold. */
export async function planServedResume(ctx: OperationContext, input: ResumeInput): Promise<ResumeEffect> {
  const { stack } = input;
  const effect = await planResume(ctx, input);
  const endsOnlyPause = effect.remains !== undefined && effect.lifted.some(({ kind }) => kind === 'suspended');
  if (!endsOnlyPause || getActiveMove(ctx.deps, stack) !== null || ctx.deps.store.holds(stack).some(isMovedHold))
    assertNoDataHold(ctx, stack, 'resume', `windlass resume ${stack}`);
  // Holds of the kind `held` stay. On a restored stack that git does not declare, such a hold has no effect yet, but
  // must be there once git declares the stack.
  return { ...effect, lifted: effect.lifted.filter(({ kind }) => kind !== 'held') };
}

/** Like `resumeStack`, but it lifts no hold that protects data. */
export async function resumeKeepingData(ctx: OperationContext, input: ResumeInput): Promise<ResumeResult> {
  const { stack } = input;
  await requireStack(ctx, stack);
  const effect = await planServedResume(ctx, input);
  liftHolds(ctx, stack, effect);
  await notifyController(ctx, stack);
  return { stack, ...effect };
}
