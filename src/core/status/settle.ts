// Turns the outcome of a reconcile into the stack's six conditions, a requeue time and at most one event.
//
// Ready, Reconciling and Stalled describe the newest verified revision, Verified the newest fetched one, and Healthy
// and Drifted the applied one. Ready is True only if the stack converged and settled at the newest verified revision.
import { FAULTS, type FaultCode } from '../fault.ts';
import type { Diagnostic } from '../spec/diagnostic.ts';
import type { Condition, ConditionType, Reason } from './condition.ts';
import type { StackEvent } from './event.ts';
import { FAULT_REASONS } from './fault-reason.ts';
import { HEAL_WINDOW_MS, PERSISTENT_HEALS } from './heal.ts';

export type Outcome =
  /** The running stack matches the desired state. */
  | { readonly kind: 'in-sync' }
  /** A new desired state was deployed and has settled. */
  | { readonly kind: 'deployed' }
  /** Drift was repaired and the stack settled. `healsInARow` counts the heals of the last hour, including this one. */
  | { readonly kind: 'healed'; readonly healsInARow: number; readonly changes: number }
  /** Drift was found but not repaired, because of the policy or because healing is in backoff until `healAtMs`. */
  | {
      readonly kind: 'drift-found';
      readonly policy: 'heal' | 'warn' | 'off';
      readonly changes: number;
      readonly healAtMs?: number;
    }
  /** A deploy or heal is starting. */
  | { readonly kind: 'progressing' }
  | { readonly kind: 'waiting'; readonly provider: string }
  | { readonly kind: 'outside-window'; readonly nextOpenMs: number }
  | { readonly kind: 'prune-guarded'; readonly message: string }
  | { readonly kind: 'superseded' }
  | HoldOutcome<'suspended'>
  | HoldOutcome<'stopped'>
  | HoldOutcome<'held'>
  | { readonly kind: 'invalid'; readonly diagnostics: readonly Diagnostic[] }
  | { readonly kind: 'failed'; readonly fault: FaultFacts }
  /** The stack could not be observed, so its state is unknown and nothing was done. */
  | { readonly kind: 'unknown'; readonly fault: FaultFacts };

interface HoldOutcome<Kind> {
  readonly kind: Kind;
  readonly reason: string;
  /** When the hold expires. If this is absent or 0, it lasts until the operator lifts it. */
  readonly untilMs?: number;
}

/** The fields of a Fault that the status rules read. */
export interface FaultFacts {
  readonly code: FaultCode;
  readonly message: string;
}

export type Verification =
  /** `trust.deploy` is `none`. */
  | { readonly kind: 'disabled' }
  | { readonly kind: 'ok'; readonly signer?: string | null }
  /** The newest fetched revision was rejected and is not deployed. */
  | {
      readonly kind: 'refused';
      readonly reason: 'NotVerified' | 'HistoryRewritten' | 'PolicyDrift';
      readonly message: string;
      readonly revision: string;
    };

export interface SettleInput {
  readonly nowMs: number;
  readonly previous: readonly Condition[];
  /** The newest verified revision, or '' if there is none yet. */
  readonly revision: string;
  /** The last deployed revision, or '' if the stack was never deployed. */
  readonly appliedRevision: string;
  /** Why the stack was rolled back to an older revision, or null if it was not. */
  readonly rolledBack: string | null;
  readonly verified: Verification;
  readonly outcome: Outcome;
  /** The stack's current health, or null if it was not checked. */
  readonly health: { readonly state: 'healthy' | 'waiting' | 'failed'; readonly detail: string } | null;
  /** The number of differences from the deployed state. Absent if drift was not checked. */
  readonly drift?: number;
  /** The number of consecutive failed attempts before this outcome. */
  readonly failures: number;
  /** The number of heals in the last hour. If it is given, persistent drift ends an hour after the last heal. */
  readonly recentHeals?: number;
}

/** When to reconcile again: `never` waits for a trigger, and `interval` waits for the periodic resync. */
export type ComeBack = 'never' | 'interval' | 'backoff' | { readonly afterMs: number };

export interface SettleEvent {
  readonly level: StackEvent['level'];
  readonly reason: string;
  readonly message: string;
}

export interface Settled {
  /** All six conditions, in the order of CONDITION_TYPES. */
  readonly conditions: readonly Condition[];
  readonly comeBack: ComeBack;
  /** Null if nothing changed that is worth a notification. */
  readonly event: SettleEvent | null;
}

interface ConditionValue {
  readonly status: Condition['status'];
  readonly reason: Reason;
  readonly message: string;
}

/**
 * The result of a status rule. A `reconciling` reason sets Reconciling to True, and `stalled` means that the operator
 * must act.
 */
interface RuleResult {
  readonly ready: ConditionValue;
  readonly reconciling: Reason | null;
  readonly stalled: boolean;
  readonly comeBack: ComeBack;
}

interface StatusFacts extends SettleInput {
  readonly ready: Condition | undefined;
  /** Whether a failure was reported and the stack has not recovered since. */
  readonly isFailing: boolean;
}

interface StatusRule {
  readonly description: string;
  readonly when: (facts: StatusFacts) => boolean;
  readonly result: (facts: StatusFacts) => RuleResult;
}

type OutcomeKind = Outcome['kind'];
type OutcomeOf<K extends OutcomeKind> = Extract<Outcome, { readonly kind: K }>;

/** Builds a rule for the given outcome kinds, and narrows the outcome's type for its callbacks. */
function ruleFor<K extends OutcomeKind>(
  kinds: readonly K[],
  row: {
    readonly description: string;
    readonly when?: (outcome: OutcomeOf<K>, facts: StatusFacts) => boolean;
    readonly result: (outcome: OutcomeOf<K>, facts: StatusFacts) => RuleResult;
  },
): StatusRule {
  const { description, when, result } = row;
  const matchesKind = (outcome: Outcome): outcome is OutcomeOf<K> =>
    (kinds as readonly OutcomeKind[]).includes(outcome.kind);
  return {
    description,
    when: (facts) => matchesKind(facts.outcome) && (when?.(facts.outcome, facts) ?? true),
    result: (facts) => result(facts.outcome as OutcomeOf<K>, facts),
  };
}

const MAX_MESSAGE_LENGTH = 2_000;
/** Health events normally trigger a reconcile. This delay is the fallback for a missed event. */
const HEALTH_RECHECK_MS = 5_000;

const CONVERGED = ['in-sync', 'deployed', 'healed', 'drift-found'] as const;

export const SETTLE_RULES: readonly StatusRule[] = [
  ruleFor(['failed'], {
    description: 'a stack stalls, and is not retried, when a hook could not restore its replica counts',
    when: ({ fault }) => fault.code === 'RESTORE_FAILED',
    result: ({ fault }) => stall('RestoreFailed', fault.message, 'never'),
  }),
  ruleFor(['unknown'], {
    description: 'a stack that cannot be observed is Unknown, not failed or missing',
    result: ({ fault }) => progress({ status: 'Unknown', ...describeFault(fault) }, getReason(fault), 'backoff'),
  }),
  {
    description: 'a stack stalls while no revision has passed verification',
    when: ({ revision, verified }) => revision === '' && verified.kind === 'refused',
    result: (facts) => stall(computeVerified(facts).reason, computeVerified(facts).message, 'never'),
  },
  ruleFor(['suspended'], {
    description: 'a suspended stack is not checked, so its readiness is Unknown',
    result: (hold, { nowMs }) =>
      applyHold(hold, nowMs, { status: 'Unknown', reason: 'Suspended', message: 'suspended' }),
  }),
  ruleFor(['stopped'], {
    description: 'a manually stopped stack stays stopped',
    result: (hold, { nowMs }) =>
      applyHold(hold, nowMs, { status: 'False', reason: 'Stopped', message: 'stopped manually' }),
  }),
  ruleFor(['held'], {
    description: 'a held stack is not ready: it runs a restored version, or waits for its data',
    result: (hold, { nowMs }) => applyHold(hold, nowMs, { status: 'False', reason: 'Held', message: 'held' }),
  }),
  ruleFor(['invalid'], {
    description: 'an invalid declaration stalls the stack until a new revision arrives',
    result: ({ diagnostics }) => stall(classifyDiagnostics(diagnostics), summarizeDiagnostics(diagnostics), 'never'),
  }),
  ruleFor(['prune-guarded'], {
    description: 'a guarded prune stalls until the operator confirms it',
    result: ({ message }) => stall('PruneGuarded', message, 'interval'),
  }),
  ruleFor(['waiting'], {
    description: 'a stack waits for its dependency, which requeues it when ready',
    result: ({ provider }) => wait('DependencyNotReady', `waiting for stack ${provider}`, 'interval'),
  }),
  ruleFor(['failed'], {
    description: 'an error of the class `wait` is checked again at the next resync, without backoff',
    when: ({ fault }) => FAULTS[fault.code].retry === 'wait',
    result: ({ fault }) => wait(getReason(fault), fault.message, 'interval'),
  }),
  ruleFor(['outside-window'], {
    description: 'a change waits until its window opens',
    when: ({ nextOpenMs }) => nextOpenMs > 0,
    result: ({ nextOpenMs }, { nowMs }) =>
      wait('OutsideWindow', `waiting for the deploy window that opens at ${new Date(nextOpenMs).toISOString()}`, {
        afterMs: Math.max(0, nextOpenMs - nowMs),
      }),
  }),
  ruleFor(['outside-window'], {
    description: 'a change whose window never opens waits for a new revision',
    result: () => wait('OutsideWindow', 'no deploy window will open again', 'never'),
  }),
  ruleFor(['superseded'], {
    description: 'a superseded deploy is requeued immediately',
    result: (_, facts) =>
      progress(keepFailureOrUnknown(facts, 'Superseded', 'superseded by a newer revision'), 'Superseded', {
        afterMs: 0,
      }),
  }),
  ruleFor(['failed'], {
    description: 'a cancelled deploy or stale plan is retried from the current state',
    when: ({ fault }) => fault.code === 'CANCELLED' || fault.code === 'PLAN_STALE',
    result: ({ fault }, facts) =>
      progress(keepFailureOrUnknown(facts, 'Superseded', fault.message), 'Superseded', 'backoff'),
  }),
  ruleFor(['failed'], {
    description: 'a stack that another run has locked is progressing, not failed',
    when: ({ fault }) => fault.code === 'LOCK_HELD',
    result: ({ fault }, facts) =>
      progress(keepFailureOrUnknown(facts, 'Progressing', fault.message), 'Progressing', 'backoff'),
  }),
  ruleFor(['progressing'], {
    description: 'a running deploy is Unknown, but an earlier failure stays visible until the retry ends',
    result: (_, facts) =>
      progress(keepFailureOrUnknown(facts, 'Progressing', 'reconciliation in progress'), 'Progressing', 'interval'),
  }),
  ruleFor(['failed'], {
    description: 'an error that needs the operator stalls the stack, and is checked again at the next resync',
    when: ({ fault }) => FAULTS[fault.code].retry === 'person',
    result: ({ fault }) => stall(getReason(fault), fault.message, 'interval'),
  }),
  ruleFor(['failed'], {
    description: 'any other error is retried with backoff',
    result: ({ fault }) => progress({ status: 'False', ...describeFault(fault) }, 'Retrying', 'backoff'),
  }),
  ruleFor(CONVERGED, {
    description: 'a rolled back stack stalls, because it does not run the declared revision',
    when: (_, { rolledBack }) => rolledBack !== null,
    result: (_, { appliedRevision, rolledBack }) =>
      stall('RolledBack', `rolled back to ${shortenRevision(appliedRevision)}: ${rolledBack}`, 'interval'),
  }),
  ruleFor(['drift-found'], {
    description: 'recurring drift is healed after a backoff',
    when: ({ policy }) => policy === 'heal',
    result: ({ healAtMs }, { nowMs }) =>
      wait('DriftDetected', 'drift recurred; the next heal is delayed', {
        afterMs: Math.max(0, (healAtMs ?? nowMs) - nowMs),
      }),
  }),
  ruleFor(CONVERGED, {
    description: 'a converged stack whose services fail is not ready',
    when: (_, { health }) => health?.state === 'failed',
    result: (_, { health }) => ({
      ready: { status: 'False', reason: 'Unhealthy', message: health?.detail ?? '' },
      reconciling: null,
      stalled: false,
      comeBack: 'interval',
    }),
  }),
  ruleFor(CONVERGED, {
    description: 'a converged stack whose services are still starting is not ready yet',
    when: (_, { health }) => health?.state === 'waiting',
    result: (_, facts) =>
      progress(keepFailureOrUnknown(facts, 'Progressing', facts.health?.detail ?? ''), 'Progressing', {
        afterMs: HEALTH_RECHECK_MS,
      }),
  }),
  ruleFor(['in-sync', 'drift-found'], {
    description: 'an unchanged stack whose health was not checked is Unknown',
    when: (_, { health }) => health === null,
    result: () => ({
      ready: { status: 'Unknown', reason: 'Unknown', message: 'health was not checked' },
      reconciling: null,
      stalled: false,
      comeBack: 'interval',
    }),
  }),
  ruleFor(CONVERGED, {
    description:
      'a stack that converged and settled at the newest verified revision is ready, even with tolerated drift',
    result: (_, { revision }) => ({
      ready: { status: 'True', reason: 'Succeeded', message: `up to date with revision ${shortenRevision(revision)}` },
      reconciling: null,
      stalled: false,
      comeBack: 'interval',
    }),
  }),
];

export function settle(input: SettleInput): Settled {
  const { outcome, previous } = input;
  const ready = previous.find((entry) => entry.type === 'Ready');
  const facts: StatusFacts = { ...input, ready, isFailing: hasUnresolvedFailure(previous) };
  const rule = SETTLE_RULES.find((candidate) => candidate.when(facts));
  if (rule === undefined) throw new Error(`no status rule matches the outcome ${outcome.kind}`);
  const result = rule.result(facts);
  const conditions = [
    buildCondition(facts, 'Ready', result.ready, input.revision),
    buildCondition(facts, 'Reconciling', computeReconciling(facts, result), input.revision),
    buildCondition(facts, 'Stalled', computeStalled(facts, result), input.revision),
    buildCondition(facts, 'Healthy', computeHealthy(facts, result), input.appliedRevision),
    buildCondition(facts, 'Drifted', computeDrifted(facts, result), input.appliedRevision),
    buildCondition(facts, 'Verified', computeVerified(facts), getFetchedRevision(input)),
  ];
  return { conditions, comeBack: result.comeBack, event: selectStatusEvent(facts, conditions) };
}

/** The reason `Retrying` carries an earlier failure through reconciles that end without a result. */
function computeReconciling(facts: StatusFacts, { reconciling, ready }: RuleResult): ConditionValue {
  if (reconciling === null) return { status: 'False', reason: 'Idle', message: '' };
  const isRetry = facts.isFailing || reconciling === 'Retrying';
  const message =
    facts.failures > 0 && isRetry ? `retrying automatically; failed attempts: ${facts.failures}` : ready.message;
  return { status: 'True', reason: isRetry ? 'Retrying' : reconciling, message };
}

function computeStalled(facts: StatusFacts, { stalled, ready }: RuleResult): ConditionValue {
  const before = facts.previous.find((entry) => entry.type === 'Stalled');
  // A stall persists while Ready is carried over or the stack cannot be observed: the operator still has to act.
  const isUndecided = facts.outcome.kind === 'unknown' || (!stalled && ready === facts.ready);
  if (isUndecided && before?.status === 'True') return before;
  return stalled
    ? { status: 'True', reason: ready.reason, message: ready.message }
    : { status: 'False', reason: 'Idle', message: '' };
}

const HEALTH_REASONS: ReadonlySet<Reason> = new Set(['Unhealthy', 'CrashLoop', 'OneShotFailed', 'SettleTimeout']);

function computeHealthy({ outcome, health, appliedRevision }: StatusFacts, { ready }: RuleResult): ConditionValue {
  if (outcome.kind === 'unknown') return { status: 'Unknown', reason: ready.reason, message: ready.message };
  if (outcome.kind === 'stopped') return { status: 'False', reason: 'Stopped', message: ready.message };
  if (health?.state === 'healthy') return { status: 'True', reason: 'Settled', message: '' };
  if (health?.state === 'failed')
    return {
      status: 'False',
      reason: HEALTH_REASONS.has(ready.reason) ? ready.reason : 'Unhealthy',
      message: health.detail,
    };
  if (health?.state === 'waiting') return { status: 'Unknown', reason: 'Progressing', message: health.detail };
  // The deploy's settle step has already checked the health.
  if (outcome.kind === 'deployed' || outcome.kind === 'healed')
    return { status: 'True', reason: 'Settled', message: '' };
  const message = appliedRevision === '' ? 'nothing is deployed yet' : 'health was not checked';
  return { status: 'Unknown', reason: 'Unknown', message };
}

function computeDrifted(facts: StatusFacts, { ready }: RuleResult): ConditionValue {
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
      return { status: 'Unknown', reason: before?.reason ?? 'Unknown', message: ready.message };
    default:
      if (outcome.kind === 'failed' && facts.drift !== undefined && facts.drift > 0)
        return { status: 'True', reason: 'DriftDetected', message: `${formatChangeCount(facts.drift)} not healed` };
      if (before !== undefined) return before;
      return {
        status: 'Unknown',
        reason: 'Unknown',
        message: appliedRevision === '' ? 'nothing is deployed yet' : 'drift was not checked',
      };
  }

  function reportPersistentDrift(): ConditionValue {
    const message = `drift recurred ${PERSISTENT_HEALS} times within an hour: something other than Windlass is changing the stack`;
    const keptMessage = before?.reason === 'PersistentDrift' ? before.message : message;
    return { status: 'True', reason: 'PersistentDrift', message: keptMessage };
  }

  /** Persistent drift ends only after an hour without a heal, not when the stack is briefly in sync between heals. */
  function isStillPersistent({ recentHeals }: StatusFacts, drifted: Condition | undefined): boolean {
    if (drifted?.reason !== 'PersistentDrift') return false;
    return recentHeals === undefined ? nowMs - drifted.sinceMs < HEAL_WINDOW_MS : recentHeals > 0;
  }
}

function computeVerified({ verified, revision }: StatusFacts): ConditionValue {
  switch (verified.kind) {
    case 'disabled':
      return { status: 'Unknown', reason: 'VerifyDisabled', message: 'deploys need no signature (trust.deploy: none)' };
    case 'ok':
      return { status: 'True', reason: 'Verified', message: verified.signer ? `signed by ${verified.signer}` : '' };
    case 'refused': {
      const suffix = revision === '' ? '' : `; ${shortenRevision(revision)} keeps running`;
      return { status: 'False', reason: verified.reason, message: `${verified.message}${suffix}` };
    }
  }
}

function getFetchedRevision({ verified, revision }: SettleInput): string {
  return verified.kind === 'refused' ? verified.revision : revision;
}

/** The reasons for which a stack is not ready although nothing has failed. */
const BENIGN_REASONS: ReadonlySet<Reason> = new Set<Reason>([
  'Suspended',
  'Stopped',
  'Held',
  'OutsideWindow',
  'DependencyNotReady',
  'Progressing',
  'Superseded',
  'DriftDetected',
]);
/** The benign reasons that produce an event when they first apply. */
const ANNOUNCED_REASONS: ReadonlySet<Reason> = new Set<Reason>([
  'Suspended',
  'Stopped',
  'Held',
  'OutsideWindow',
  'DependencyNotReady',
]);
const HOLD_REASONS: ReadonlySet<Reason> = new Set<Reason>(['Suspended', 'Stopped', 'Held']);

function isFailure(ready: Condition | undefined): boolean {
  return ready?.status === 'False' && !BENIGN_REASONS.has(ready.reason);
}

function hasUnresolvedFailure(previous: readonly Condition[]): boolean {
  const reconciling = previous.find((entry) => entry.type === 'Reconciling');
  return isFailure(previous.find((entry) => entry.type === 'Ready')) || reconciling?.reason === 'Retrying';
}

/**
 * Returns the most severe change, with the others appended to its message, so that a reconcile sends one notification.
 */
function selectStatusEvent(facts: StatusFacts, conditions: readonly Condition[]): SettleEvent | null {
  const current = (type: ConditionType) => conditions.find((entry) => entry.type === type)!;
  const before = (type: ConditionType) => facts.previous.find((entry) => entry.type === type);
  const events = [
    findVerifiedEvent(before('Verified'), current('Verified')),
    findReadyEvent(facts, current('Ready'), current('Stalled')),
    findDriftEvent(facts, before('Drifted'), current('Drifted')),
  ].filter((event) => event !== null);
  const rankSeverity = (event: SettleEvent) => ['info', 'warning', 'error'].indexOf(event.level);
  const [first, ...others] = events.sort((a, b) => rankSeverity(b) - rankSeverity(a));
  if (first === undefined) return null;
  const messages = [
    first.message,
    ...others.map((event) => (event.message === '' ? event.reason : `${event.reason}: ${event.message}`)),
  ];
  return { ...first, message: truncateMessage(messages.filter((message) => message !== '').join('; ')) };
}

function findReadyEvent(facts: StatusFacts, current: Condition, stalled: Condition): SettleEvent | null {
  const { outcome, ready: before, isFailing } = facts;
  if (isFailure(current)) {
    const event = {
      level: stalled.status === 'True' ? 'error' : 'warning',
      reason: current.reason,
      message: current.message,
    } as const;
    if (!isFailing) return event;
    // A failure that replaces an earlier one is only logged as info, unless it now needs the operator.
    const wasStalled = facts.previous.find((entry) => entry.type === 'Stalled')?.status === 'True';
    if (stalled.status === 'True' && !wasStalled) return event;
    const hasNewReason = before?.status === 'False' && before.reason !== current.reason;
    // Report that a newer revision fails too. One that left this stack alone fails identically and needs no event.
    const isNewer = before?.revision !== current.revision && before?.message !== current.message;
    const wasTried = before?.reason === 'Progressing';
    return hasNewReason || isNewer || wasTried ? { ...event, level: 'info' } : null;
  }
  // The controller reports an engine or source outage once for the whole fleet.
  if (outcome.kind === 'unknown') {
    const isFleetWide = current.reason === 'EngineUnreachable' || current.reason === 'SourceUnreachable';
    if (isFleetWide || before?.reason === current.reason) return null;
    return { level: 'warning', reason: current.reason, message: current.message };
  }
  if (outcome.kind === 'deployed') return { level: 'info', reason: 'Deployed', message: current.message };
  if (current.status === 'True') {
    if (isFailing) return { level: 'info', reason: 'Recovered', message: current.message };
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

function findDriftEvent(facts: StatusFacts, before: Condition | undefined, current: Condition): SettleEvent | null {
  const { outcome } = facts;
  if (current.status === 'Unknown') return null;
  if (current.reason === 'PersistentDrift')
    return before?.reason === 'PersistentDrift'
      ? null
      : { level: 'warning', reason: current.reason, message: current.message };
  if (outcome.kind === 'healed') return { level: 'info', reason: 'DriftHealed', message: current.message };
  if (outcome.kind === 'drift-found' && outcome.policy === 'warn')
    return before?.reason === 'DriftDetected'
      ? null
      : { level: 'warning', reason: current.reason, message: current.message };
  const hasEnded =
    current.status === 'False' && (before?.reason === 'DriftDetected' || before?.reason === 'PersistentDrift');
  // A deploy that ends drift has its own event.
  if (hasEnded && outcome.kind === 'in-sync')
    return { level: 'info', reason: 'DriftEnded', message: 'the stack is in sync again' };
  return null;
}

function findVerifiedEvent(before: Condition | undefined, current: Condition): SettleEvent | null {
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

function buildCondition(facts: StatusFacts, type: ConditionType, value: ConditionValue, revision: string): Condition {
  const before = facts.previous.find((entry) => entry.type === type);
  const isSame = before?.status === value.status && before.reason === value.reason;
  return {
    type,
    status: value.status,
    reason: value.reason,
    message: truncateMessage(value.message),
    revision,
    sinceMs: isSame ? before.sinceMs : facts.nowMs,
  };
}

function stall(reason: Reason, message: string, requeue: ComeBack): RuleResult {
  return { ready: { status: 'False', reason, message }, reconciling: null, stalled: true, comeBack: requeue };
}

function progress(ready: ConditionValue, reconciling: Reason, requeue: ComeBack): RuleResult {
  return { ready, reconciling, stalled: false, comeBack: requeue };
}

function wait(reason: Reason, message: string, requeue: ComeBack): RuleResult {
  return progress({ status: 'False', reason, message }, reason, requeue);
}

function applyHold(hold: HoldOutcome<OutcomeKind>, nowMs: number, ready: ConditionValue): RuleResult {
  const untilMs = hold.untilMs ?? 0;
  const message = hold.reason === '' ? ready.message : `${ready.message}: ${hold.reason}`;
  const requeue = untilMs > nowMs ? { afterMs: untilMs - nowMs } : 'never';
  return { ready: { ...ready, message }, reconciling: null, stalled: false, comeBack: requeue };
}

/** Keeps a failure at the same revision until there is a new result. Otherwise Ready is Unknown. */
function keepFailureOrUnknown(
  { ready, isFailing, revision }: StatusFacts,
  reason: Reason,
  message: string,
): ConditionValue {
  if (isFailing && ready !== undefined && ready.revision === revision && ready.status !== 'True') return ready;
  return { status: 'Unknown', reason, message };
}

function getReason(fault: FaultFacts): Reason {
  return FAULT_REASONS[fault.code];
}

function describeFault(fault: FaultFacts): { readonly reason: Reason; readonly message: string } {
  return { reason: getReason(fault), message: fault.message };
}

function classifyDiagnostics(diagnostics: readonly Diagnostic[]): Reason {
  if (diagnostics.some((diagnostic) => /CYCLE/.test(diagnostic.code))) return 'DependencyCycle';
  if (diagnostics.some((diagnostic) => /^(RENDER|TEMPLATE)/.test(diagnostic.code))) return 'RenderFailed';
  return 'InvalidSpec';
}

/** Formats the first error with its position, followed by the number of further errors. */
function summarizeDiagnostics(diagnostics: readonly Diagnostic[]): string {
  const errors = diagnostics.filter((diagnostic) => diagnostic.severity === 'error');
  const [first, ...others] = errors.length > 0 ? errors : diagnostics;
  if (first === undefined) return 'the declaration is not valid';
  const { place } = first;
  const position =
    place === undefined ? '' : `${place.file}${place.line > 0 ? `:${place.line}:${place.column}` : ''}: `;
  return `${position}${first.summary}${others.length > 0 ? ` (and ${others.length} more)` : ''}`;
}

function shortenRevision(revision: string): string {
  return revision === '' ? 'no revision' : revision.slice(0, 7);
}

function formatChangeCount(changes: number): string {
  return changes === 1 ? '1 change' : `${changes} changes`;
}

function truncateMessage(message: string): string {
  return message.length <= MAX_MESSAGE_LENGTH ? message : `${message.slice(0, MAX_MESSAGE_LENGTH - 1)}…`;
}
