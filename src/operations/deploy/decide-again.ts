// Asks whether a deploy may still go on after its rehearsal, which can take an hour.

import { Fault } from '../../core/fault.ts';
import { listOwedPhases } from '../../core/hook/owed-phases.ts';
import type { Outcome } from '../../core/status/outcome.ts';
import { attempts } from '../../state/attempts.ts';
import type { Dependencies } from '../dependencies.ts';
import { findBlocker } from '../guards/find-blocker.ts';
import { isHalfDeployed } from '../guards/unsettled-states.ts';
import { findCurrentHold, toHold } from '../reconcile/current-hold.ts';
import { decide } from '../reconcile/decide.ts';
import { MANUAL_POLICY, type Policy } from '../reconcile/policy.ts';
import { collectStackFacts } from '../reconcile/stack-facts.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';
import type { DeployRun } from './deploy-run.ts';

/** Ends the deploy as superseded if it would not be started now. The stack's next reconcile then says what it waits for. */
export function assertStillDue(
  { deps, controller }: DeployRun,
  planned: EvaluatedStack,
  policy: Policy = MANUAL_POLICY,
): void {
  const { name: stack } = planned;
  const facts =
    controller?.collectFacts(planned) ?? collectStackFacts(deps, planned, findCurrentHold(deps, planned.stack));
  const blocker = findBlocker(deps, 'deploy', { stack, ignoresJobs: true, ignoresActivities: true });
  const decision = decide({ ...facts, hold: facts.hold ?? (blocker && toHold(deps, blocker)) }, policy);
  if (decision.kind !== 'skip' && decision.kind !== 'wait') return;
  forgetUnstartedAttempt(deps, stack);
  const why = `the update is held after its rehearsal: ${describeWait(decision.outcome)}`;
  throw new Fault('CANCELLED', why, { data: { outcome: 'superseded', why } });
}

/** With an attempt, the stack would count as failing while it waits, and its deployed version would not be healed. */
function forgetUnstartedAttempt(deps: Dependencies, stack: string): void {
  const attempt = deps.store.attempt(stack);
  if (!isHalfDeployed(deps, stack) && !attempt?.stopped && listOwedPhases(attempt).length === 0)
    attempts(deps.store, stack).abandon();
}

function describeWait(outcome: Outcome): string {
  if (outcome.kind === 'outside-window') return 'its deploy window has closed';
  if (outcome.kind === 'waiting') return `stack ${outcome.provider} is no longer ready`;
  if (!('reason' in outcome)) return 'it is no longer due';
  return `the stack is ${outcome.kind}${outcome.reason && ` (${outcome.reason})`}`;
}
