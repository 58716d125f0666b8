// Decides whether to deploy a stack now, by its holds, drift setting, heal backoff, dependencies and deploy windows.

import type { Hold } from '../../core/state/applied.ts';
import { checkDeployWindows, toWindowOutcome } from '../../core/status/deploy-window.ts';
import { nextHealMs } from '../../core/status/heal-backoff.ts';
import { getAttemptLimit } from '../../core/status/limited-attempts.ts';
import type { Outcome } from '../../core/status/outcome.ts';
import type { EvaluatedStack, StackEvaluation } from '../resolve/evaluated-stack.ts';
import type { Policy } from './policy.ts';
import type { StackFacts } from './stack-facts.ts';

export type Decision =
  | { readonly kind: 'deploy' }
  | { readonly kind: 'heal' }
  /** The stack is left as it is. */
  | { readonly kind: 'skip'; readonly outcome: Outcome }
  /** A new desired state is due, but must wait. */
  | { readonly kind: 'wait'; readonly outcome: Outcome };

/** Checks the reasons not to deploy in order. The first one that applies decides. */
export function decide(facts: StackFacts, policy: Policy): Decision {
  if (facts.hold || !facts.needsWork) return { kind: 'skip', outcome: getIdleOutcome(facts) };
  const { oneShotFault: fault, oneShotFailures } = facts;
  if (policy.limitsOneShotAttempts && fault && oneShotFailures >= getAttemptLimit(fault, facts.oneShotAttempts))
    return { kind: 'wait', outcome: { kind: 'failed', fault, gaveUpAfter: oneShotFailures } };
  if (facts.haltFault && !policy.retriesHaltedUpdates)
    return { kind: 'wait', outcome: { kind: 'failed', fault: facts.haltFault } };
  if (facts.isDrift) return decideHeal(facts, policy);
  // An interrupted deploy has passed the checks below once, and waiting now would prolong its services' downtime.
  if (facts.keepsServicesStopped) return { kind: 'deploy' };
  if (policy.requiresReadyDependencies && facts.unreadyDependency !== null)
    return { kind: 'wait', outcome: { kind: 'waiting', ...facts.unreadyDependency } };
  if (policy.obeysWindows) {
    const window = checkDeployWindows(facts.windows, facts.nowMs, facts.predecessorWindows);
    if (!window.open) return { kind: 'wait', outcome: toWindowOutcome(window) };
  }
  return { kind: 'deploy' };
}

/** A heal deploys nothing new, so it waits for neither dependencies nor windows. */
function decideHeal(facts: StackFacts, policy: Policy): Decision {
  // An unfinished attempt caused this drift, and must be completed.
  if (facts.hasAttempt) return { kind: 'heal' };
  if (policy.obeysDriftSetting && facts.drift !== 'heal') return { kind: 'skip', outcome: getIdleOutcome(facts) };
  // Repeated drift means that something is undoing the repairs, so each heal waits longer.
  const healAtMs = nextHealMs(facts.healTimes, facts.nowMs);
  if (policy.obeysHealBackoff && healAtMs > facts.nowMs)
    return { kind: 'skip', outcome: { kind: 'drift-found', policy: 'heal', changes: facts.changes, healAtMs } };
  return { kind: 'heal' };
}

export const getHoldOutcome = ({ kind, reason, untilMs }: Hold): Outcome => ({ kind, reason, untilMs });

/** Returns the outcome for a stack that is left as it is: it is held, has unrepaired drift, or is in sync. */
export function getIdleOutcome({ hold, changes, drift }: StackFacts): Outcome {
  if (hold) return getHoldOutcome(hold);
  if (changes > 0) return { kind: 'drift-found', policy: drift === 'off' ? 'off' : 'warn', changes };
  return { kind: 'in-sync' };
}

/** Returns the outcome for a stack that its evaluation already rules out. */
export function getBlockedOutcome(evaluation: Exclude<StackEvaluation, EvaluatedStack>): Outcome {
  return evaluation.kind === 'invalid'
    ? { kind: 'invalid', diagnostics: evaluation.diagnostics }
    : { kind: 'failed', fault: evaluation.fault };
}
