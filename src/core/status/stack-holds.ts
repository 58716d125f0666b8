// Lists everything that keeps a stack from git's version, each with the step that ends it.

import type { RequestActivity } from '../request/activity.ts';
import type { Hold } from '../state/applied.ts';
import { type Condition, findCondition, type Reason } from './condition.ts';
import { FAULT_REASONS } from './fault-reason.ts';
import { findProblem, type NextStep, toNextStep } from './next-step.ts';
import { describeFix } from './run-cause.ts';
import type { StandingRollback, SummaryFacts, WaitingChange } from './summary-facts.ts';

export interface StackHold {
  /** `held` is the hold of a restore or move, and `activity` a running backup or job. */
  readonly kind:
    | Hold['kind']
    | 'suspended-in-git'
    | 'rollback'
    | 'start-check'
    | 'gate'
    | 'window'
    | 'dependency'
    | 'activity'
    | 'prune'
    | 'unverified';
  /** The reason that the conditions give while this hold is the first. */
  readonly reason: Reason;
  readonly message: string;
  /** The service that the hold is limited to. Empty for the whole stack. */
  readonly service: string;
  /** When the hold ends by itself, or 0. */
  readonly untilMs: number;
  /** Present if `kind` is `rollback`. */
  readonly rollback?: Omit<StandingRollback, 'message'>;
  readonly end: NextStep;
}

/** The holds that have no record besides a condition. */
const CONDITION_HOLDS: Partial<Record<Reason, StackHold['kind']>> = {
  Held: 'held',
  RehearsalFailed: 'gate',
  RehearsalInconclusive: 'gate',
  OutsideWindow: 'window',
  DependencyNotReady: 'dependency',
  WaitingForJob: 'activity',
  WaitingForBackup: 'activity',
  PruneGuarded: 'prune',
  NotVerified: 'unverified',
  HistoryRewritten: 'unverified',
  CommitNotPushed: 'unverified',
};

const WHOLE_STACK = { service: '', untilMs: 0 } as const;

const withReason = (state: string, reason: string): string => (reason === '' ? state : `${state}: ${reason}`);

const PAUSES: readonly StackHold['kind'][] = ['suspended', 'suspended-in-git', 'stopped', 'held'];

/** Whether the hold pauses the whole stack. */
export const isPause = ({ kind, service }: StackHold): boolean => PAUSES.includes(kind) && service === '';

export const followRequest = ({ id }: RequestActivity): NextStep => ({
  action: 'wait',
  help: `follow the request with \`windlass requests ${id}\``,
});

export function listHolds(facts: SummaryFacts): readonly StackHold[] {
  const { conditions, declaredSuspension, rollback, startHold } = facts;
  const listStored = (kind: Hold['kind']) =>
    facts.holds.filter((hold) => hold.kind === kind).map((hold) => describeStoredHold(facts, hold));
  const holds = listStored('suspended');
  if (declaredSuspension)
    holds.push({
      ...WHOLE_STACK,
      kind: 'suspended-in-git',
      reason: 'Suspended',
      message: withReason('suspended in stack.yaml', declaredSuspension.reason),
      untilMs: declaredSuspension.untilMs,
      end: { action: 'unsuspend', help: 'remove `suspend` from its stack.yaml, and push that' },
    });
  holds.push(...listStored('stopped'), ...listStored('held'));
  if (rollback) {
    const { message, ...state } = rollback;
    const end = findRollbackEnd(facts, rollback);
    holds.push({ ...WHOLE_STACK, kind: 'rollback', reason: 'RolledBack', message, rollback: state, end });
  }
  if (startHold) {
    const { code, stakes, cure } = startHold;
    const end = { action: 'accept', help: cure } as const;
    holds.push({ ...WHOLE_STACK, kind: 'start-check', reason: FAULT_REASONS[code], message: stakes.join('; '), end });
  }
  for (const type of ['Verified', 'Ready'] as const) {
    const hold = describeConditionHold(facts, findCondition(conditions, type));
    if (hold && !holds.some(({ kind }) => kind === hold.kind)) holds.push(hold);
  }
  return holds;
}

function describeStoredHold({ stack, request }: SummaryFacts, hold: Hold): StackHold {
  const { kind, service, untilMs } = hold;
  const known = { kind, service, untilMs, message: withReason(kind, hold.reason) };
  const resume = `run \`windlass resume ${stack}\``;
  if (kind === 'suspended') return { ...known, reason: 'Suspended', end: { action: 'resume', help: resume } };
  if (kind === 'stopped')
    return { ...known, reason: 'Stopped', end: { action: 'start', help: `run \`windlass stack start ${stack}\`` } };
  const held = { ...known, reason: 'Held' } as const;
  if (request) return { ...held, end: followRequest(request) };
  // Resuming a stack that waits for its data would deploy it empty.
  if (hold.because === 'unrestored') {
    const help =
      'find an archive with `windlass backups list`, and bring the data back with `windlass request recover`';
    return { ...held, end: { action: 'recover', help } };
  }
  return { ...held, end: { action: 'resume', help: `check that the data is as it should be, then ${resume}` } };
}

function describeConditionHold(facts: SummaryFacts, condition: Condition | undefined): StackHold | null {
  const kind = condition?.status === 'False' && CONDITION_HOLDS[condition.reason];
  const problem = kind && findProblem(facts.stack, [condition], facts);
  if (!kind || !problem) return null;
  const end = kind === 'held' && facts.request ? followRequest(facts.request) : toNextStep(problem);
  return { ...WHOLE_STACK, kind, reason: condition.reason, message: condition.message, end };
}

/** Whether no rollback keeps out the change that waits. A dependency, a window or a check may still hold that change. */
export const isWaitingChangeNext = (waiting: WaitingChange | null, holds: readonly StackHold[]): boolean =>
  waiting?.state === 'valid' && holds.every(({ kind, end }) => kind !== 'rollback' || end.action === 'wait');

function findRollbackEnd(facts: SummaryFacts, { isHeld }: StandingRollback): NextStep {
  const { stack, conditions, failed, waiting, newest } = facts;
  const resume = `run \`windlass resume ${stack}\``;
  if (waiting?.state === 'valid') {
    // A rollback without a hold also keeps out the commits that were pushed before it.
    const ready = findCondition(conditions, 'Ready');
    const isKeptOut =
      isHeld || facts.isWaitingRejected || (ready?.reason === 'RolledBack' && ready.revision === newest);
    if (isKeptOut && waiting.closedWindow)
      return {
        action: 'resume',
        help: `${resume} to end the rollback; the change that waits also needs its deploy window: ${waiting.closedWindow}`,
      };
    return isKeptOut
      ? {
          action: 'resume',
          help: `${resume} to ${waiting.isRevert ? 'follow git, which has the running version again' : 'end the rollback, which keeps out the change that waits'}`,
        }
      : { action: 'wait', help: 'the change that waits ends the rollback when it is deployed' };
  }
  if (isHeld) return { action: 'fix', help: `fix the stack in git, then ${resume}` };
  return { action: 'fix', help: `${describeFix(failed?.causes)}, or ${resume} to try the same one again` };
}
