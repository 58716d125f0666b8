// Turns the outcome of a reconcile into the stack's six conditions, a requeue time and at most one event.
//
// Ready, Reconciling and Stalled describe the newest verified revision, Verified the newest fetched one, and Healthy
// and Drifted the applied one. Ready is True only if the stack converged and settled at the newest verified revision.
import type { Attempt } from '../state/applied.ts';
import type { Condition, ConditionType } from './condition.ts';
import {
  type ConditionValue,
  computeDrifted,
  computeHealthy,
  computeReconciling,
  computeStalled,
  computeVerified,
  type DriftFacts,
  type RuleResult,
} from './derived-conditions.ts';
import { shortenRevision, truncateMessage } from './format-condition.ts';
import type { Requeue, StatusFacts, StatusInput } from './outcome.ts';
import {
  findDriftEvent,
  hasUnresolvedFailure,
  isFailure,
  type StatusEvent,
  selectStatusEvent,
  WAITING_REASONS,
} from './status-events.ts';
import { STATUS_RULES } from './status-rules.ts';

export interface ComputedStatus {
  /** All six conditions, in the order of CONDITION_TYPES. */
  readonly conditions: readonly Condition[];
  readonly requeue: Requeue;
  /** Null if nothing changed that is worth a notification. */
  readonly event: StatusEvent | null;
}

export function computeStatus(input: StatusInput): ComputedStatus {
  const { outcome, previous } = input;
  const ready = previous.find((entry) => entry.type === 'Ready');
  const facts: StatusFacts = { ...input, ready, isFailing: hasUnresolvedFailure(previous) };
  const ruled = applyRules(facts);
  const result = withFailedRollback(facts, ruled);
  const driftFacts = { ...facts, outcome: input.heal ?? outcome };
  const conditions = [
    withSubject(facts, buildCondition(facts, 'Ready', result.ready, input.revision)),
    buildCondition(facts, 'Reconciling', computeReconciling(facts, result), input.revision),
    buildCondition(facts, 'Stalled', computeStalled(facts, result), input.revision),
    buildCondition(facts, 'Healthy', computeHealthy(facts, ruled), input.appliedRevision),
    buildCondition(facts, 'Drifted', computeDrifted(driftFacts), input.appliedRevision),
    buildCondition(facts, 'Verified', computeVerified(facts), getFetchedRevision(input)),
  ];
  const { requeue } = input.heal ? applyRules(driftFacts) : result;
  return { conditions, requeue, event: selectStatusEvent(facts, conditions) };
}

/** Computes only the condition Drifted and its event, by the same rules. */
export function computeDriftStatus(facts: DriftFacts): Pick<ComputedStatus, 'conditions' | 'event'> {
  const before = facts.previous.find(({ type }) => type === 'Drifted');
  const drifted = buildCondition(facts, 'Drifted', computeDrifted(facts), facts.appliedRevision);
  return {
    conditions: facts.previous.map((condition) => (condition === before ? drifted : condition)),
    event: findDriftEvent(facts, before, drifted),
  };
}

/** Shows a deploy in progress in place of an earlier result. `Retrying` still tells that a failure is unresolved. */
export function withDeployInProgress(
  previous: readonly Condition[],
  message: string,
  nowMs: number,
): readonly Condition[] {
  const values: Partial<Record<ConditionType, ConditionValue>> = {
    Ready: { status: 'Unknown', reason: 'Progressing', message },
    Reconciling: { status: 'True', reason: hasUnresolvedFailure(previous) ? 'Retrying' : 'Progressing', message },
    Stalled: { status: 'False', reason: 'Idle', message: '' },
  };
  return previous.map((condition) => {
    const { type, status, revision } = condition;
    const value = values[type];
    return value && value.status !== status ? buildCondition({ previous, nowMs }, type, value, revision) : condition;
  });
}

/**
 * The stored reason `Retrying` only carries an earlier failure along. Nothing is retried while the stack waits, nor by
 * the first attempt at a change.
 */
export function withoutIdleRetry(attempt: Attempt | null, conditions: readonly Condition[]): readonly Condition[] {
  const ready = conditions.find(({ type }) => type === 'Ready');
  const isWaiting = ready && (WAITING_REASONS.has(ready.reason) || ready.reason === 'DependencyNotReady');
  const isFirst = attempt?.count === 1 && attempt.lastFault === null && attempt.operation !== 'heal';
  if (!isWaiting && !isFirst) return conditions;
  const { reason, message } = isWaiting
    ? ready
    : ({ reason: 'Progressing', message: 'reconciliation in progress' } as const);
  return conditions.map((condition) =>
    condition.reason === 'Retrying' ? { ...condition, reason, message } : condition,
  );
}

/** Each new commit makes Ready unknown for a moment, but a service that has failed all along fails since its start. */
export function withOutageStart(conditions: readonly Condition[]): readonly Condition[] {
  const healthy = conditions.find(({ type, status }) => type === 'Healthy' && status === 'False');
  return conditions.map((condition) =>
    condition.type === 'Ready' && isFailure(condition) && condition.reason === healthy?.reason
      ? { ...condition, sinceMs: Math.min(condition.sinceMs, healthy.sinceMs) }
      : condition,
  );
}

function applyRules(facts: StatusFacts): RuleResult {
  const rule = STATUS_RULES.find((candidate) => candidate.when(facts));
  if (rule === undefined) throw new Error(`no status rule matches the outcome ${facts.outcome.kind}`);
  return rule.result(facts);
}

/**
 * Gives a failed rollback its own reason. It fails and is retried like a deploy, but the operator must be able to tell
 * them apart.
 */
function withFailedRollback(facts: StatusFacts, result: RuleResult): RuleResult {
  const { outcome, rollbackTarget, rolledBack, isManualRollback } = facts;
  const { status, reason, message } = result.ready;
  if (!rollbackTarget || outcome.kind !== 'failed' || result.ready === facts.ready) return result;
  // The reason `RestoreFailed` tells that a hook has left services scaled down, which matters more.
  if (!isFailure({ status, reason }) || reason === 'RestoreFailed') return result;
  const cause = isManualRollback || !rolledBack ? '' : `; the deploy before it had failed: ${rolledBack}`;
  const text = `the rollback to ${shortenRevision(rollbackTarget)} failed: ${message}${cause}`;
  return { ...result, ready: { status, reason: 'RollbackFailed', message: text } };
}

/** The failure of another hook action or service is a new one, with its own age, even if its reason is the same. */
function withSubject({ outcome, ready: before, nowMs }: StatusFacts, ready: Condition): Condition {
  if (!isFailure(ready)) return ready;
  const { phase, action, service } = (outcome.kind === 'failed' && outcome.fault.data) || {};
  const named = (phase ? [phase, action] : [service]).filter((part) => typeof part === 'string').join(' ');
  const earlier = before?.reason === ready.reason ? before.subject : undefined;
  const subject = named || earlier;
  if (!subject) return ready;
  return { ...ready, subject, sinceMs: earlier && earlier !== subject ? nowMs : ready.sinceMs };
}

function getFetchedRevision({ verified, revision }: StatusInput): string {
  return verified.kind === 'refused' ? verified.revision : revision;
}

export function buildCondition(
  facts: Pick<StatusFacts, 'previous' | 'nowMs'>,
  type: ConditionType,
  value: ConditionValue,
  revision: string,
): Condition {
  const before = facts.previous.find((entry) => entry.type === type);
  const isSame = before?.status === value.status && before.reason === value.reason;
  return {
    type,
    status: value.status,
    reason: value.reason,
    message: truncateMessage(value.message),
    revision,
    ...(isSame && before.revision === revision && before.sync && { sync: before.sync }),
    sinceMs: isSame ? before.sinceMs : facts.nowMs,
  };
}
