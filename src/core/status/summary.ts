// Tells a stack's state as one story: what runs, what has failed, what waits, what holds it, and what to do next.
// `windlass get`, the dashboard, alerts and pull requests render this summary, so that they cannot disagree.

import type { FaultCode } from '../fault.ts';
import { type Condition, findCondition, type Reason } from './condition.ts';
import { FAULT_REASONS } from './fault-reason.ts';
import { shortenRevision } from './format-condition.ts';
import {
  findProblem,
  INVALID_REASONS,
  isServiceFailure,
  isVersionFailure,
  type NextStep,
  type StackProblem,
  toNextStep,
} from './next-step.ts';
import { followRequest, isPause, isWaitingChangeNext, listHolds, type StackHold } from './stack-holds.ts';
import { isFailure } from './status-events.ts';
import type { FailedChange, RunningVersion, SummaryFacts, WaitingChange } from './summary-facts.ts';

export interface StatusSummary {
  /** Null if the stack was never deployed. */
  readonly running: RunningVersion | null;
  readonly failed: FailedChange | null;
  readonly waiting: WaitingChange | null;
  /** Everything that keeps the stack from git's version, in the order in which it must end. */
  readonly holds: readonly StackHold[];
  /** Whether the stack runs what git declares. `pending` means that it does not, and `drifted` that a container differs. */
  readonly sync: 'synced' | 'pending' | 'drifted' | 'unknown';
  /** The most urgent thing that is wrong. A failure stays here while it is retried. */
  readonly problem: Omit<StackProblem, 'help'> | null;
  /** Null if the stack is ready, or on its way there. */
  readonly nextStep: NextStep | null;
}

/** The part that a list of stacks has. A list does not read git, so it lacks the hold `suspended-in-git`. */
export type BriefSummary = Pick<StatusSummary, 'running' | 'holds' | 'sync' | 'problem'>;

export function summarizeStatus(facts: SummaryFacts): StatusSummary {
  const { running, waiting, rollback } = facts;
  const isDue = facts.failed?.state === 'rolled-back' && rollback?.isDone === false;
  const failed: FailedChange | null = isDue ? { ...facts.failed, state: 'rollback-due' } : facts.failed;
  const holds = listHolds(facts);
  const found = findCurrentProblem(facts);
  const nextStep = withKnownFailure(facts, findNextStep(facts, holds, found));
  const sync = judgeSync(facts, holds);
  if (!found) return { running, failed, waiting, holds, sync, problem: null, nextStep };
  const { help: _help, ...problem } = found;
  return { running, failed, waiting, holds, sync, problem, nextStep };
}

/** A step that lets the stack follow git again must not hide that git's version is known to fail. */
function withKnownFailure({ waiting, failed, rollback }: SummaryFacts, step: NextStep | null): NextStep | null {
  if (step?.action !== 'resume' && step?.action !== 'start' && step?.action !== 'unsuspend') return step;
  const commit = waiting
    ? waiting.hasFailed && waiting.commit
    : !rollback && failed?.state === 'undeployed' && failed.commit;
  if (!commit) return step;
  return {
    ...step,
    help: `push a fix first, because git still has commit ${shortenRevision(commit.id)}, which has failed before; to go on, ${step.help}`,
  };
}

/** With these reasons, Ready is False whether or not the stack runs git's version. */
const UNCOMPARED: readonly Reason[] = ['Stopped', 'Held', 'VolumeChanged', 'HookFailed', 'RestoreFailed'];

function judgeSync(facts: SummaryFacts, holds: readonly StackHold[]): StatusSummary['sync'] {
  const { conditions, running, waiting, attempt, rollback } = facts;
  if (findCondition(conditions, 'Drifted')?.status === 'True') return 'drifted';
  if (!running || (attempt && attempt.operation !== 'heal')) return 'pending';
  const ready = findCondition(conditions, 'Ready');
  if (facts.newest === undefined && ready?.sync) return ready.sync;
  if (waiting?.isRevert) return 'synced';
  if (waiting || rollback?.isDone) return 'pending';
  // Until a restored stack follows git again, its conditions do not compare it with git.
  const isApart = ready?.revision === running.revision || holds.some(({ kind }) => kind === 'held');
  if (running.restored && isApart) return facts.isSameAsGit ? 'synced' : 'unknown';
  // The stack is compared with the newest verified commit, and not with one that was refused.
  const converged = holds.some(({ kind }) => kind === 'unverified') ? 'unknown' : 'synced';
  if (ready?.status === 'True' || isServiceFailure(ready?.reason)) return converged;
  return ready?.status !== 'False' || UNCOMPARED.includes(ready.reason) ? 'unknown' : 'pending';
}

function findCurrentProblem(facts: SummaryFacts): StackProblem | null {
  const { stack, attempt, failed, hasArchive } = facts;
  const retried = findRetriedFailure(facts);
  const conditions = facts.conditions.map((condition) => (condition.type === 'Ready' && retried) || condition);
  const problem = findProblem(stack, conditions, { attempt, hasArchive, causes: failed?.causes });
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

/** Returns the first hold that pauses the whole stack. Its step also says what follows for a rollback beneath it. */
function findPause({ rollback, waiting }: SummaryFacts, holds: readonly StackHold[]): StackHold | undefined {
  const [pause, ...others] = holds.filter(isPause);
  if (!pause || !rollback || others.length > 0) return pause;
  const withSequel = (sequel: string) => ({ ...pause, end: { ...pause.end, help: `${pause.end.help}; ${sequel}` } });
  if (isWaitingChangeNext(waiting, holds))
    return withSequel(
      `the change that waits is then next, and its deploy${waiting?.closedWindow ? ' in a later deploy window' : ''} ends the rollback`,
    );
  return rollback.isDone ? pause : withSequel('the rollback then runs');
}

/** Whether the problem is that of the version which a rollback is about to replace. */
function awaitsRollback({ rollback, attempt }: SummaryFacts, { reason }: StackProblem): boolean {
  const hasFailed = attempt?.operation === 'rollback' && (attempt.lastFault !== null || attempt.count > 1);
  return rollback?.isDone === false && !hasFailed && isVersionFailure(reason);
}

function findNextStep(facts: SummaryFacts, holds: readonly StackHold[], problem: StackProblem | null): NextStep | null {
  const { stack, stalledWork, request, startHold } = facts;
  const pause = findPause(facts, holds);
  if (!problem) return pause?.end ?? null;
  if (startHold && problem.reason === FAULT_REASONS[startHold.code]) return { action: 'accept', help: startHold.cure };
  if (stalledWork) return { action: 'fix', help: stalledWork };
  // A request that works on the stack may be what has stopped its services.
  if (request?.isRunning && problem.condition === 'Healthy') return followRequest(request);
  if (pause && (problem.level === 'info' || problem.reason === 'RolledBack')) return pause.end;
  if (awaitsRollback(facts, problem)) {
    const obstacle = pause ?? holds.find(({ kind }) => kind !== 'rollback');
    return obstacle?.end ?? { action: 'wait', help: 'wait for the rollback' };
  }
  // A fix ends the hold of a restore, but it does not get past a suspension or a stop.
  if (pause && pause.kind !== 'held' && isServiceFailure(problem.reason))
    return { ...pause.end, help: `${pause.end.help}; if the stack still fails, ${problem.help}` };
  if (pause && pause.kind !== 'held' && INVALID_REASONS.includes(problem.reason)) {
    const healthy = findCondition(facts.conditions, 'Healthy');
    const outage = isServiceFailure(healthy?.reason) ? 'a service is down, and ' : '';
    return {
      action: 'fix',
      help: `${problem.help}; ${outage}nothing is deployed or repaired until you ${pause.end.help}`,
    };
  }
  const hold = holds.find(({ reason }) => reason === problem.reason);
  const isOver = !hold && ['Suspended', 'Stopped', 'RolledBack'].includes(problem.reason);
  if (isOver) return { action: 'wait', help: `wait for the controller, or run \`windlass apply ${stack}\`` };
  return hold?.end ?? toNextStep(problem);
}
