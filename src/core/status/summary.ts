// Tells a stack's state as one story: what runs, what has failed, what waits, what holds it, and what to do next.
// `windlass get`, the dashboard, alerts and pull requests render this summary, so that they cannot disagree.

import type { FaultCode } from '../fault.ts';
import type { RequestActivity } from '../request/activity.ts';
import type { HoldFacts } from '../start-check/stake.ts';
import type { Attempt, Hold } from '../state/applied.ts';
import type { CommitSummary, RestoredVersion } from '../state/revision.ts';
import { type Condition, findCondition } from './condition.ts';
import { FAULT_REASONS } from './fault-reason.ts';
import { findProblem, isServiceFailure, type NextStep, type StackProblem, toNextStep } from './next-step.ts';
import type { RunCause } from './run-cause.ts';
import { followRequest, listHolds, type StackHold, type StandingRollback } from './stack-holds.ts';
import { isFailure } from './status-events.ts';

export interface RunningVersion {
  /** The commit at which the version was deployed. It is no commit of the repository if `restored` is set. */
  readonly revision: string;
  readonly restored?: RestoredVersion;
  /** The commit that made this version, which may be older than `revision`. Absent if git was not read. */
  readonly commit?: CommitSummary;
  /** The newest commit that is known to declare this version. Absent unless the stack is Ready. */
  readonly upToDateWith?: string;
  /** Set while an unfinished deploy has replaced containers, so that not all of them run this version. */
  readonly isPartlyReplaced?: true;
}

export interface FailedChange {
  /** `deployed` means that the deploy succeeded and a service has failed since, perhaps for another reason. */
  readonly state: 'undeployed' | 'rolled-back' | 'deployed';
  /** The commit that made the change. Null if the change came from outside git, or if git cannot be read. */
  readonly commit: CommitSummary | null;
  /** What started the change's deploy, if that is known. */
  readonly causes?: readonly RunCause[];
}

/** A change in git that neither runs nor has failed in a deploy. */
export interface WaitingChange {
  /** `invalid` cannot be deployed, and `removal` takes the stack out of git. */
  readonly state: 'valid' | 'invalid' | 'removal';
  /** The commit that made the change. */
  readonly commit: CommitSummary;
}

export interface StatusSummary {
  /** Null if the stack was never deployed. */
  readonly running: RunningVersion | null;
  readonly failed: FailedChange | null;
  readonly waiting: WaitingChange | null;
  /** Everything that keeps the stack from git's version, in the order in which it must end. */
  readonly holds: readonly StackHold[];
  /** The most urgent thing that is wrong. A failure stays here while it is retried. */
  readonly problem: Omit<StackProblem, 'help'> | null;
  /** Null if the stack is ready, or on its way there. */
  readonly nextStep: NextStep | null;
}

/** The part that a list of stacks has. A list does not read git, so it lacks the hold `suspended-in-git`. */
export type BriefSummary = Pick<StatusSummary, 'running' | 'holds' | 'problem'>;

export interface SummaryFacts extends Pick<StatusSummary, 'running' | 'failed' | 'waiting'> {
  readonly stack: string;
  readonly conditions: readonly Condition[];
  /** The stored Ready condition, which keeps a failure while `conditions` show its retry. */
  readonly storedReady?: Condition | undefined;
  readonly attempt: Attempt | null;
  /** The error of the last run that failed at the attempt's version. */
  readonly lastFailure?: Pick<Condition, 'message' | 'sinceMs'> | undefined;
  /** The stored holds that are in effect. */
  readonly holds: readonly Hold[];
  /** The `suspend` of stack.yaml, while it is in effect. */
  readonly declaredSuspension?: Pick<Hold, 'reason' | 'untilMs'> | undefined;
  readonly rollback: StandingRollback | null;
  readonly startHold: HoldFacts | null;
  readonly request?: RequestActivity | undefined;
  /** What an unfinished restore or request needs in order to go on, if it has stalled. */
  readonly stalledWork?: string | null;
  /** The newest commit that may be deployed. Absent if git was not read. */
  readonly newest?: string | undefined;
}

export function summarizeStatus(facts: SummaryFacts): StatusSummary {
  const { running, failed, waiting } = facts;
  const holds = listHolds(facts);
  const found = findCurrentProblem(facts);
  const nextStep = findNextStep(facts, holds, found);
  if (!found) return { running, failed, waiting, holds, problem: null, nextStep };
  const { help: _help, ...problem } = found;
  return { running, failed, waiting, holds, problem, nextStep };
}

function findCurrentProblem(facts: SummaryFacts): StackProblem | null {
  const { stack, attempt, failed } = facts;
  const retried = findRetriedFailure(facts);
  const conditions = facts.conditions.map((condition) => (condition.type === 'Ready' && retried) || condition);
  const problem = findProblem(stack, conditions, { attempt, causes: failed?.causes });
  return problem && retried ? { ...problem, isRetrying: true } : problem;
}

/**
 * Returns the failure that is being tried again, as a Ready condition. The real condition is of no use then: it says
 * only that a deploy is in progress, or still says that Windlass has given up.
 */
function findRetriedFailure({ conditions, storedReady, attempt, lastFailure }: SummaryFacts): Condition | null {
  const ready = findCondition(conditions, 'Ready');
  if (!ready || !attempt || findCondition(conditions, 'Stalled')?.status === 'True') return null;
  const { lastFault, oneShotFailures, count } = attempt;
  if (lastFault) {
    const isOfAttempt =
      ready.reason === 'RollbackFailed' || ready.reason === FAULT_REASONS[lastFault.code as FaultCode];
    const isRenewed = oneShotFailures === 0 && isFailure(ready) && isOfAttempt;
    return isRenewed ? { ...ready, message: lastFault.message } : null;
  }
  if (count === 1 || !lastFailure || ready.reason !== 'Progressing') return null;
  const earlier = storedReady && isFailure(storedReady) ? storedReady : ({ ...lastFailure, reason: 'Failed' } as const);
  return { ...ready, ...earlier, status: 'False', message: lastFailure.message };
}

const PAUSES: readonly StackHold['kind'][] = ['suspended', 'suspended-in-git', 'stopped', 'held'];

function findNextStep(facts: SummaryFacts, holds: readonly StackHold[], problem: StackProblem | null): NextStep | null {
  const { stack, stalledWork, request, startHold } = facts;
  const pause = holds.find(({ kind, service }) => PAUSES.includes(kind) && service === '');
  if (!problem) return pause?.end ?? null;
  if (startHold && problem.reason === FAULT_REASONS[startHold.code]) return { action: 'accept', help: startHold.cure };
  if (stalledWork) return { action: 'fix', help: stalledWork };
  // A request that works on the stack may be what has stopped its services.
  if (request?.isRunning && problem.condition === 'Healthy') return followRequest(request);
  if (pause && (problem.level === 'info' || problem.reason === 'RolledBack')) return pause.end;
  // A fix ends the hold of a restore, but it does not get past a suspension or a stop.
  if (pause && pause.kind !== 'held' && isServiceFailure(problem.reason))
    return { ...pause.end, help: `${pause.end.help}; if the stack still fails, ${problem.help}` };
  const hold = holds.find(({ reason }) => reason === problem.reason);
  const isOver = !hold && ['Suspended', 'Stopped', 'RolledBack'].includes(problem.reason);
  if (isOver) return { action: 'wait', help: `wait for the controller, or run \`windlass apply ${stack}\`` };
  return hold?.end ?? toNextStep(problem);
}
