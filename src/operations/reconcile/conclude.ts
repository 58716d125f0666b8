// Turns the result of a deploy or heal into the outcome to report and the work that follows.
import type { Fault } from '../../core/fault.ts';
import { readHoldFacts } from '../../core/start-check/stake.ts';
import { recentHeals } from '../../core/status/heal-backoff.ts';
import { getAttemptLimit, hasLimitedAttempts, isGateCode } from '../../core/status/limited-attempts.ts';
import type { Outcome } from '../../core/status/outcome.ts';
import { getHoldOutcome } from './decide.ts';
import type { Policy } from './policy.ts';
import type { StackFacts } from './stack-facts.ts';

export interface Conclusion {
  /** Null after a cancellation, which leaves the status as it is. */
  readonly outcome: Outcome | null;
  /** Whether to try an automatic rollback. */
  readonly rollBack: boolean;
  /** Whether to heal the applied revision if the stack is not rolled back. */
  readonly healApplied: boolean;
  /** The heal times to store, or null if they are unchanged. */
  readonly healTimes: readonly number[] | null;
}

const NO_FOLLOW_UP: Omit<Conclusion, 'outcome'> = { rollBack: false, healApplied: false, healTimes: null };

/** `facts` describe the stack before the deploy, except for `hold`: a hold that was set since supersedes the deploy. */
export function conclude(facts: StackFacts, fault: Fault | null, policy: Policy): Conclusion {
  if (fault === null) return concludeSuccess(facts, policy);
  const { why } = fault.data;
  const superseded: Outcome = { kind: 'superseded', ...(typeof why === 'string' && { why }) };
  if (fault.data['outcome'] === 'superseded')
    return { ...NO_FOLLOW_UP, outcome: facts.hold ? getHoldOutcome(facts.hold) : superseded };
  if (fault.code === 'CANCELLED') return { ...NO_FOLLOW_UP, outcome: null };
  const failures = facts.oneShotFailures + 1;
  const isLastAttempt = hasLimitedAttempts(fault) && failures >= getAttemptLimit(fault, facts.oneShotAttempts);
  return {
    outcome: { kind: 'failed', fault, ...(isLastAttempt ? { gaveUpAfter: failures } : {}) },
    // Another process holding the lease is no reason to reject the revision. An update that its rehearsal or the start
    // check has stopped leaves nothing to undo.
    rollBack:
      facts.onFailure !== 'hold' &&
      !facts.isDrift &&
      // Undoing a failed rollback would bring back the release that was rejected.
      !facts.isRollback &&
      !['LOCK_HELD', 'UPGRADE_REQUIRED'].includes(fault.code) &&
      fault.data['cause'] !== 'ARCHIVE_NO_SPACE' &&
      readHoldFacts(fault) === null &&
      !isGateCode(fault.code),
    healApplied: policy.healsWhileBlocked && !facts.isDrift,
    // A partial heal has no retry with a backoff. The engine events of its failure would repeat it without a pause.
    healTimes: facts.isPartialHeal ? countHeal(facts, policy) : null,
  };
}

const countHeal = ({ healTimes, nowMs }: StackFacts, policy: Policy): readonly number[] | null =>
  policy.obeysHealBackoff ? recentHeals([...healTimes, nowMs], nowMs) : null;

function concludeSuccess(facts: StackFacts, policy: Policy): Conclusion {
  const { changes } = facts;
  if (facts.dropsUpdate) return { ...NO_FOLLOW_UP, outcome: { kind: 'in-sync' } };
  if (!facts.isDrift || facts.isRevert || changes === 0) return { ...NO_FOLLOW_UP, outcome: { kind: 'deployed' } };
  const healTimes = facts.isOwnDrift ? null : countHeal(facts, policy);
  return { ...NO_FOLLOW_UP, outcome: { kind: 'healed', healsInARow: healTimes?.length ?? 1, changes }, healTimes };
}
