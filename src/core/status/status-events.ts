// Decides which changes of a stack's conditions produce an event. A reconcile produces at most one.
import type { Condition, ConditionType, Reason } from './condition.ts';
import type { EventReason, StackEvent } from './event.ts';
import { truncateMessage } from './format-condition.ts';
import type { StatusFacts } from './outcome.ts';

export interface StatusEvent {
  readonly level: StackEvent['level'];
  readonly reason: EventReason;
  readonly message: string;
}

export const HOLD_REASONS: ReadonlySet<Reason> = new Set<Reason>(['Suspended', 'Stopped', 'Held']);
export const WAITING_REASONS = new Set<Reason>([...HOLD_REASONS, 'OutsideWindow', 'WaitingForJob', 'WaitingForBackup']);
/** The benign reasons that produce an event when they first apply. */
const ANNOUNCED_REASONS: ReadonlySet<Reason> = new Set([...WAITING_REASONS, 'DependencyNotReady']);
/** The reasons for which a stack is not ready although nothing has failed. */
const BENIGN_REASONS: ReadonlySet<Reason> = new Set([
  ...ANNOUNCED_REASONS,
  'Progressing',
  'Superseded',
  'BackingUp',
  'DriftDetected',
]);

export function isFailure(ready: Pick<Condition, 'status' | 'reason'> | undefined): boolean {
  return ready?.status === 'False' && !BENIGN_REASONS.has(ready.reason);
}

export function hasUnresolvedFailure(previous: readonly Condition[]): boolean {
  const reconciling = previous.find((entry) => entry.type === 'Reconciling');
  return isFailure(previous.find((entry) => entry.type === 'Ready')) || reconciling?.reason === 'Retrying';
}

/**
 * Returns the most severe change, with the others appended to its message, so that a reconcile sends one notification.
 */
export function selectStatusEvent(facts: StatusFacts, conditions: readonly Condition[]): StatusEvent | null {
  const current = (type: ConditionType) => conditions.find((entry) => entry.type === type)!;
  const before = (type: ConditionType) => facts.previous.find((entry) => entry.type === type);
  const events = [
    findVerifiedEvent(before('Verified'), current('Verified')),
    findReadyEvent(facts, current('Ready'), current('Stalled')),
    findDriftEvent(facts, before('Drifted'), current('Drifted')),
  ].filter((event) => event !== null);
  const rankSeverity = (event: StatusEvent) => ['info', 'warning', 'error'].indexOf(event.level);
  const [first, ...others] = events.sort((a, b) => rankSeverity(b) - rankSeverity(a));
  if (first === undefined) return null;
  const messages = [
    first.message,
    ...others.map((event) => (event.message === '' ? event.reason : `${event.reason}: ${event.message}`)),
  ];
  return { ...first, message: truncateMessage(messages.filter((message) => message !== '').join('; ')) };
}

function findReadyEvent(facts: StatusFacts, current: Condition, stalled: Condition): StatusEvent | null {
  const { outcome, ready: before, isFailing } = facts;
  if (isFailure(current)) {
    const isRequested = facts.isManualRollback && current.reason === 'RolledBack';
    const event = {
      level: stalled.status === 'True' && !isRequested ? 'error' : 'warning',
      reason: current.reason,
      message: current.message,
    } as const;
    if (!isFailing) return event;
    // A failure that replaces an earlier one is only logged as info, unless it now needs the operator.
    const wasStalled = facts.previous.find((entry) => entry.type === 'Stalled')?.status === 'True';
    if (stalled.status === 'True' && !wasStalled) return event;
    const hasNewReason = before?.status === 'False' && before.reason !== current.reason;
    const hasNewSubject = before?.subject !== undefined && before.subject !== current.subject;
    // Report that a newer revision fails too. A revision that did not change this stack fails with the same message,
    // and needs no event.
    const isNewer = before?.revision !== current.revision && before?.message !== current.message;
    const wasTried = before?.reason === 'Progressing';
    return hasNewReason || hasNewSubject || isNewer || wasTried ? { ...event, level: 'info' } : null;
  }
  // The controller reports an engine or source outage once for the whole fleet.
  if (outcome.kind === 'unknown') {
    const isFleetWide = current.reason === 'EngineUnreachable' || current.reason === 'SourceUnreachable';
    if (isFleetWide || before?.reason === current.reason) return null;
    return { level: 'warning', reason: current.reason, message: current.message };
  }
  if (outcome.kind === 'deployed') return { level: 'info', reason: 'Deployed', message: current.message };
  if (current.status === 'True') {
    if (isFailing)
      return facts.defersRecovery ? null : { level: 'info', reason: 'Recovered', message: current.message };
    if (before !== undefined && HOLD_REASONS.has(before.reason))
      return { level: 'info', reason: 'Resumed', message: current.message };
    // An outage that was reported for this stack, unlike one of the engine or source, also gets a recovery event.
    const wasOutage = before?.status === 'Unknown' && !BENIGN_REASONS.has(before.reason) && before.reason !== 'Unknown';
    if (wasOutage && before.reason !== 'EngineUnreachable' && before.reason !== 'SourceUnreachable')
      return { level: 'info', reason: 'Recovered', message: current.message };
    return null;
  }
  if (ANNOUNCED_REASONS.has(current.reason) && before?.reason !== current.reason)
    return { level: 'info', reason: current.reason, message: current.message };
  return null;
}

export function findDriftEvent(
  facts: Pick<StatusFacts, 'heal' | 'outcome'>,
  before: Condition | undefined,
  current: Condition,
): StatusEvent | null {
  const outcome = facts.heal ?? facts.outcome;
  if (current.status === 'Unknown') return null;
  if (current.reason === 'PersistentDrift')
    return before?.reason === 'PersistentDrift'
      ? null
      : { level: 'warning', reason: current.reason, message: current.message };
  if (outcome.kind === 'healed') {
    const message = outcome.undone ? `${current.message}: ${outcome.undone}` : current.message;
    return { level: 'info', reason: 'DriftHealed', message };
  }
  if (outcome.kind === 'drift-found' && outcome.policy === 'warn')
    return before?.reason === 'DriftDetected'
      ? null
      : { level: 'warning', reason: current.reason, message: current.message };
  const hasEnded =
    current.status === 'False' && (before?.reason === 'DriftDetected' || before?.reason === 'PersistentDrift');
  // A deploy that ends drift has its own event.
  if (hasEnded && outcome.kind === 'in-sync')
    return { level: 'info', reason: 'DriftEnded', message: 'the containers match the deployed version again' };
  return null;
}

function findVerifiedEvent(before: Condition | undefined, current: Condition): StatusEvent | null {
  if (current.status === 'False') {
    // Each rejected commit is reported exactly once.
    const isReported =
      before?.status === 'False' && before.reason === current.reason && before.revision === current.revision;
    return isReported ? null : { level: 'warning', reason: current.reason, message: current.message };
  }
  if (current.status === 'True' && before?.status === 'False')
    return { level: 'info', reason: 'Verified', message: current.message };
  return null;
}
