// Computes the five conditions other than Ready from the facts and the result of the matching status rule.
import type { Condition, Reason } from './condition.ts';
import { shortenRevision } from './format-condition.ts';
import { HEAL_WINDOW_MS, PERSISTENT_HEALS } from './heal-backoff.ts';
import { isServiceFailure } from './next-step.ts';
import type { HealthSummary, Requeue, StatusFacts } from './outcome.ts';

export interface ConditionValue {
  readonly status: Condition['status'];
  readonly reason: Reason;
  readonly message: string;
}

/**
 * The result of a status rule. A `reconciling` reason sets Reconciling to True, and `stalled` means that the operator
 * must act.
 */
export interface RuleResult {
  readonly ready: ConditionValue;
  readonly reconciling: Reason | null;
  readonly stalled: boolean;
  readonly requeue: Requeue;
}

/** The reason `Retrying` carries an earlier failure through reconciles that end without a result. */
export function computeReconciling(facts: StatusFacts, { reconciling, ready }: RuleResult): ConditionValue {
  if (reconciling === null) return { status: 'False', reason: 'Idle', message: '' };
  const isRetry = facts.isFailing || reconciling === 'Retrying';
  // The attempts are counted in the stack's attempt record. `failures` starts again with every commit.
  const message = facts.failures > 0 && isRetry ? 'retrying automatically' : ready.message;
  return { status: 'True', reason: isRetry ? 'Retrying' : reconciling, message };
}

export function computeStalled(facts: StatusFacts, { stalled, ready }: RuleResult): ConditionValue {
  const before = facts.previous.find((entry) => entry.type === 'Stalled');
  // Stalled stays True while the previous Ready condition is kept or the stack cannot be observed, because the operator
  // still has to act.
  const isUndecided = facts.outcome.kind === 'unknown' || (!stalled && ready === facts.ready);
  if (isUndecided && before?.status === 'True') return before;
  return stalled
    ? { status: 'True', reason: ready.reason, message: ready.message }
    : { status: 'False', reason: 'Idle', message: '' };
}

export const SETTLED: ConditionValue = { status: 'True', reason: 'Settled', message: '' };

export function describeHealth(
  { state, detail, reason }: HealthSummary,
  failure: Reason = 'Unhealthy',
): ConditionValue {
  if (state === 'healthy') return SETTLED;
  if (state === 'failed') return { status: 'False', reason: reason ?? failure, message: detail };
  return { status: 'Unknown', reason: reason ?? 'Progressing', message: detail };
}

export function computeHealthy(
  { outcome, health, appliedRevision, previous }: StatusFacts,
  { ready }: RuleResult,
): ConditionValue {
  // An unavailable vault or git source does not make the health unknown, because the services can still be observed.
  const isUnobserved = outcome.kind === 'unknown' && ready.reason !== 'Unknown' && ready.reason !== 'SourceUnreachable';
  if (isUnobserved) return { status: 'Unknown', reason: ready.reason, message: ready.message };
  if (outcome.kind === 'stopped') return { status: 'False', reason: 'Stopped', message: ready.message };
  if (health) return describeHealth(health, isServiceFailure(ready.reason) ? ready.reason : 'Unhealthy');
  // The deploy's settle step has already checked the health.
  if (outcome.kind === 'deployed' || outcome.kind === 'healed') return SETTLED;
  const before = previous.find(({ type }) => type === 'Healthy');
  if (before && appliedRevision !== '') return before;
  const message = appliedRevision === '' ? 'nothing is deployed yet' : 'health was not checked';
  return { status: 'Unknown', reason: 'Unknown', message };
}

export type DriftFacts = Pick<
  StatusFacts,
  'outcome' | 'nowMs' | 'appliedRevision' | 'previous' | 'drift' | 'recentHeals'
>;

export function computeDrifted(facts: DriftFacts): ConditionValue {
  const { outcome, nowMs, appliedRevision } = facts;
  const before = facts.previous.find((entry) => entry.type === 'Drifted');
  switch (outcome.kind) {
    case 'healed':
      if (outcome.healsInARow >= PERSISTENT_HEALS || isStillPersistent(facts, before)) return reportPersistentDrift();
      return { status: 'False', reason: 'DriftHealed', message: `${formatChangeCount(outcome.changes)} healed` };
    case 'drift-found':
      if (outcome.policy === 'off')
        return {
          status: 'True',
          reason: 'DriftIgnored',
          message: `${formatChangeCount(outcome.changes)} ignored (drift: off)`,
        };
      if (isStillPersistent(facts, before)) return reportPersistentDrift();
      return {
        status: 'True',
        reason: 'DriftDetected',
        message:
          outcome.policy === 'heal'
            ? `${formatChangeCount(outcome.changes)} waiting to be healed`
            : formatChangeCount(outcome.changes),
      };
    case 'deployed':
      return { status: 'False', reason: 'InSync', message: '' };
    case 'in-sync':
      if (isStillPersistent(facts, before)) return reportPersistentDrift();
      // Keep the time of the last heal visible until the next deploy.
      if (before?.status === 'False' && before.reason === 'DriftHealed') return before;
      return { status: 'False', reason: 'InSync', message: '' };
    case 'unknown':
      // Keep the last known reason, so that the drift event is not repeated when the engine recovers.
      return { status: 'Unknown', reason: before?.reason ?? 'Unknown', message: outcome.fault.message };
    default:
      if (outcome.kind === 'failed' && facts.drift !== undefined && facts.drift > 0)
        return { status: 'True', reason: 'DriftDetected', message: `${formatChangeCount(facts.drift)} not healed` };
      // Nothing looks for drift during these holds, so its absence is no longer known.
      if (before?.status === 'False' && (outcome.kind === 'suspended' || outcome.kind === 'stopped'))
        return { status: 'Unknown', reason: 'Unknown', message: 'drift was not checked' };
      if (before !== undefined) return before;
      return {
        status: 'Unknown',
        reason: 'Unknown',
        message: appliedRevision === '' ? 'nothing is deployed yet' : 'drift was not checked',
      };
  }

  function reportPersistentDrift(): ConditionValue {
    // A service that keeps exiting is healed as often as one that another tool changes, so the message blames nobody.
    const last = outcome.kind === 'healed' && outcome.undone ? `; the last heal: ${outcome.undone}` : '';
    const message = `drift recurred ${PERSISTENT_HEALS} times within an hour${last}`;
    const keptMessage = before?.reason === 'PersistentDrift' && last === '' ? before.message : message;
    return { status: 'True', reason: 'PersistentDrift', message: keptMessage };
  }

  /** Persistent drift ends only after an hour without a heal, not when the stack is briefly in sync between heals. */
  function isStillPersistent({ recentHeals }: DriftFacts, drifted: Condition | undefined): boolean {
    if (drifted?.reason !== 'PersistentDrift') return false;
    return recentHeals === undefined ? nowMs - drifted.sinceMs < HEAL_WINDOW_MS : recentHeals > 0;
  }
}

export function computeVerified({ verified, revision }: StatusFacts): ConditionValue {
  switch (verified.kind) {
    case 'disabled':
      return { status: 'Unknown', reason: 'VerifyDisabled', message: 'deploys need no signature (trust.deploy: none)' };
    case 'ok':
      return { status: 'True', reason: 'Verified', message: verified.signer ? `signed by ${verified.signer}` : '' };
    case 'refused': {
      const suffix = revision === '' ? '' : `; the last accepted revision is ${shortenRevision(revision)}`;
      return { status: 'False', reason: verified.reason, message: `${verified.message}${suffix}` };
    }
  }
}

function formatChangeCount(changes: number): string {
  return changes === 1 ? '1 change' : `${changes} changes`;
}
