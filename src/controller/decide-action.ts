// Decides what the controller does with an evaluated stack. It adds to `decide`, which the CLI shares, the cases in
// which a command would wait or refuse, but the controller comes back later.

import type { Outcome } from '../core/status/outcome.ts';
import type { Blocker } from '../operations/guards/blocking-states.ts';
import { type Decision, decide } from '../operations/reconcile/decide.ts';
import type { Grace } from '../operations/reconcile/intended-stops.ts';
import { CONTROLLER_POLICY } from '../operations/reconcile/policy.ts';
import type { StackFacts } from '../operations/reconcile/stack-facts.ts';

export interface ActionFacts {
  readonly stack: StackFacts;
  /** Whether the stack runs its deployed version, except for what a backup has stopped and for other drift. */
  readonly isBackingUp: boolean;
  /** The other work on the stack that keeps its deploy or heal from starting. */
  readonly blocker: Blocker | null;
  /** The period during which containers that someone has stopped on purpose, or is replacing, are left alone. */
  readonly grace: Grace | null;
  /** Whether an earlier deploy or heal ended without a result. */
  readonly wasInterrupted: boolean;
}

export type ActivityOutcome = Extract<Outcome, { kind: 'waiting-for-activity' }>;

export type Action =
  | Decision
  /** Only the drift that the running backup has not caused is healed. */
  | { readonly kind: 'heal-around-backup' }
  /** Only the services that are not in their grace period are healed. */
  | { readonly kind: 'heal-around-stops'; readonly outcome: Outcome }
  /** A backup, rehearsal or job must end first. */
  | { readonly kind: 'wait-for-activity'; readonly outcome: ActivityOutcome }
  /** A request must end first. No retry is needed, because all stacks are checked again when it has. */
  | { readonly kind: 'wait-for-request'; readonly outcome: Outcome };

/** Checks the reasons not to deploy or heal in order. The first one that applies decides. */
export function decideAction({ stack, isBackingUp, blocker, grace, wasInterrupted }: ActionFacts): Action {
  if (isBackingUp && !stack.hold) return { kind: 'heal-around-backup' };
  const decision = decide(stack, CONTROLLER_POLICY);
  if (decision.kind === 'skip' || decision.kind === 'wait') return decision;
  if (blocker) return toWaitAction(blocker);
  // There is no grace period after an interrupted heal, which may itself have stopped the containers.
  if (decision.kind === 'heal' && grace && !stack.isRevert && !wasInterrupted)
    return { kind: 'heal-around-stops', outcome: getGraceOutcome(stack, grace) };
  return decision;
}

function toWaitAction(blocker: Blocker): Action {
  const job = blocker.data['job'];
  const activity =
    typeof job === 'string' ? ({ kind: 'job', job, sinceMs: blocker.sinceMs ?? 0 } as const) : blocker.activity;
  if (activity) return { kind: 'wait-for-activity', outcome: { kind: 'waiting-for-activity', activity } };
  return { kind: 'wait-for-request', outcome: { kind: 'held', reason: blocker.reason } };
}

function getGraceOutcome({ changes }: StackFacts, { untilMs, services, awaitsUp, tools }: Grace): Outcome {
  return { kind: 'drift-found', policy: 'heal', changes, healAtMs: untilMs, stopped: [...services], awaitsUp, tools };
}
