// The ordered table that maps a reconcile's outcome to the Ready condition and a requeue time. The first match wins.

import { SUPERSEDED_MESSAGE } from '../async/superseded.ts';
import { isEngineUnaccepted } from '../engine-availability.ts';
import { FAULTS } from '../fault.ts';
import { type Diagnostic, summarizeDiagnostics } from '../spec/diagnostic.ts';
import { formatSince, nameActivity } from './activity.ts';
import type { Reason } from './condition.ts';
import { type ConditionValue, computeVerified, type RuleResult } from './derived-conditions.ts';
import { FAULT_REASONS } from './fault-reason.ts';
import { shortenRevision } from './format-condition.ts';
import { isCancelledRehearsal, isGateCode, isUnrepeatedMigration } from './limited-attempts.ts';
import type { FaultFacts, HoldOutcome, Outcome, Requeue, StatusFacts } from './outcome.ts';
import { describeFix, mayBeByCommit } from './run-cause.ts';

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
/** Health events normally trigger a reconcile. This delay is the fallback for a missed event. */
const HEALTH_RECHECK_MS = 5_000;
/**
 * How often a stack that waits for a backup, rehearsal or job is checked again. The end of that work normally triggers
 * a reconcile, but the stack may also begin to fail, which ends the wait.
 */
const ACTIVITY_RECHECK_MS = 10_000;

const UNREPEATED_MIGRATION = 'the migration ran and failed, and is not repeated because it may have changed data';
const HOOK_CURE = 'push a commit that fixes the action or the service that it needs,';

export const CONVERGED = ['in-sync', 'deployed', 'healed', 'drift-found'] as const;

export const STATUS_RULES: readonly StatusRule[] = [
  ruleFor(['failed'], {
    description: 'a stack stalls, and is not retried, when a hook could not restore its replica counts',
    when: ({ fault }) => fault.code === 'RESTORE_FAILED',
    result: ({ fault }) => stall('RestoreFailed', fault.message, 'never'),
  }),
  ruleFor(['unknown'], {
    description: "a stack stalls until the operator accepts the engine at its node's address, or the right one returns",
    when: ({ fault }) => isEngineUnaccepted(fault.code),
    result: ({ fault }) => stall(getReason(fault), fault.message, 'backoff'),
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
  ruleFor(['backing-up'], {
    description: 'a stack whose services a backup has quiesced is not ready, but has neither failed nor drifted',
    result: (_, facts) =>
      progress(keepFailureOrUnknown(facts, 'BackingUp', 'a backup has stopped or paused services'), 'BackingUp', {
        afterMs: ACTIVITY_RECHECK_MS,
      }),
  }),
  ruleFor(['invalid'], {
    description: 'a stack waits for the first fetch of a submodule',
    when: ({ diagnostics }) => diagnostics.some(({ code }) => code === 'SUBMODULE_PENDING'),
    result: () => wait('DependencyNotReady', 'waiting for the fetch of a submodule', 'interval'),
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
    description: 'a copy keeps its revision while an earlier copy fails at the new one',
    when: ({ earlierCopy }) => Boolean(earlierCopy?.failure),
    result: ({ provider, earlierCopy }) =>
      wait('DependencyNotReady', `the rollout stopped at stack ${provider}: ${earlierCopy?.failure}`, 'interval'),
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
    result: ({ nextOpenMs, isLowerBound }, { nowMs }) =>
      wait(
        'OutsideWindow',
        `waiting for the deploy window that opens at ${new Date(nextOpenMs).toISOString()}${isLowerBound ? ' or later' : ''}`,
        {
          afterMs: Math.max(0, nextOpenMs - nowMs),
        },
      ),
  }),
  ruleFor(['outside-window'], {
    description: 'a change whose window never opens waits for a new revision',
    result: () => wait('OutsideWindow', 'no deploy window will open again', 'never'),
  }),
  ruleFor(['waiting-for-activity'], {
    description:
      'a change waits until a running job, backup or rehearsal has ended, and an earlier failure stays visible',
    result: ({ activity }, facts) => {
      const { kind, sinceMs } = activity;
      const message = `waiting for ${nameActivity(activity)}, which has been running ${formatSince(sinceMs)}`;
      const requeue = { afterMs: ACTIVITY_RECHECK_MS };
      if (kind === 'job') return wait('WaitingForJob', message, requeue);
      const reason = kind === 'backup' ? 'WaitingForBackup' : 'Progressing';
      const ready = keepFailureOrUnknown(facts, reason, message);
      return ready === facts.ready || kind !== 'backup'
        ? progress(ready, reason, requeue)
        : wait(reason, message, requeue);
    },
  }),
  ruleFor(['superseded'], {
    description: 'a superseded deploy is requeued immediately',
    result: ({ why = SUPERSEDED_MESSAGE }, facts) =>
      progress(keepFailureOrUnknown(facts, 'Superseded', why), 'Superseded', {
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
    when: ({ fault }) => FAULTS[fault.code].retry === 'manual',
    result: ({ fault }) => stall(getReason(fault), fault.message, 'interval'),
  }),
  ruleFor(['failed'], {
    description: 'a cancelled rehearsal stalls the stack until a commit or a manual reconcile',
    when: ({ fault }) => isCancelledRehearsal(fault),
    result: ({ fault }, { stack }) =>
      stall(
        getReason(fault),
        `${fault.message}; push a commit or run \`windlass reconcile ${stack}\` to try again`,
        'interval',
      ),
  }),
  ruleFor(['failed'], {
    description: 'a rehearsal that has not passed stalls the stack, which keeps running its deployed version',
    when: ({ fault, gaveUpAfter }) => gaveUpAfter !== undefined && isGateCode(fault.code),
    result: ({ fault }) => stall(getReason(fault), fault.message, 'interval'),
  }),
  ruleFor(['failed'], {
    description:
      'a one-shot or pre phase that has used its attempts stalls the stack until a commit or a manual reconcile',
    when: ({ gaveUpAfter }) => gaveUpAfter !== undefined,
    result: ({ fault, gaveUpAfter }, { stack, causes }) =>
      stall(
        getReason(fault),
        `${isUnrepeatedMigration(fault) ? UNREPEATED_MIGRATION : `gave up after attempt ${gaveUpAfter}`}; ${fault.code === 'HOOK_FAILED' && mayBeByCommit(causes) ? HOOK_CURE : describeFix(causes)} or run \`windlass reconcile ${stack}\`: ${fault.message}`,
        'interval',
      ),
  }),
  ruleFor(['failed'], {
    description: 'any other error is retried with backoff',
    result: ({ fault }) => progress({ status: 'False', ...describeFault(fault) }, 'Retrying', 'backoff'),
  }),
  ruleFor(CONVERGED, {
    description: 'a stack that lost its storage stalls until the data is back or the loss is acknowledged',
    when: (_, { lostData }) => Boolean(lostData),
    result: (_, { lostData }) => stall('VolumeChanged', lostData ?? '', 'interval'),
  }),
  ruleFor(CONVERGED, {
    description: 'a rolled back stack stalls, because it does not run the declared revision',
    when: (_, { rolledBack }) => rolledBack !== null,
    result: (_, { appliedRevision, appliedCommit = appliedRevision, rolledBack }) =>
      stall('RolledBack', `rolled back to ${shortenRevision(appliedCommit)}: ${rolledBack}`, 'interval'),
  }),
  ruleFor(['drift-found'], {
    description: 'recurring drift is healed after a backoff, and a deliberate stop after its grace period',
    when: ({ policy }) => policy === 'heal',
    result: (outcome, { nowMs }) => {
      const atMs = outcome.healAtMs ?? nowMs;
      return wait('DriftDetected', describeDelayedHeal(outcome, atMs), { afterMs: Math.max(0, atMs - nowMs) });
    },
  }),
  ruleFor(CONVERGED, {
    description: 'a converged stack whose services fail is not ready',
    when: (_, { health }) => health?.state === 'failed',
    result: (_, { health }) => ({
      ready: {
        status: 'False',
        reason: health?.reason === 'CrashLoop' ? 'CrashLoop' : 'Unhealthy',
        message: health?.detail ?? '',
      },
      reconciling: null,
      stalled: false,
      requeue: 'interval',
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
      requeue: 'interval',
    }),
  }),
  ruleFor(CONVERGED, {
    description:
      'a stack that converged and settled at the newest verified revision is ready, even with tolerated drift',
    result: (_, { revision }) => ({
      ready: { status: 'True', reason: 'Succeeded', message: `up to date with revision ${shortenRevision(revision)}` },
      reconciling: null,
      stalled: false,
      requeue: 'interval',
    }),
  }),
];

function describeDelayedHeal({ stopped, awaitsUp, tools }: OutcomeOf<'drift-found'>, atMs: number): string {
  if (!stopped) return 'drift recurred; the next heal is delayed';
  const [services, time] = [stopped.join(', '), new Date(atMs).toISOString()];
  if (awaitsUp)
    return `Docker Compose was run from another folder, and may still be running; the heal of ${services} waits until ${time} at most`;
  if (!tools) return `stopped or paused: ${services}; because of \`healStoppedAfter\`, the heal waits until ${time}`;
  return tools.length > 0
    ? `the heal of ${services} waits for the end of ${tools.join(', ')}, which can write to the same data, until ${time} at most`
    : `the heal of ${services} waits until the engine lists the containers that can write to the same data`;
}

function stall(reason: Reason, message: string, requeue: Requeue): RuleResult {
  return { ready: { status: 'False', reason, message }, reconciling: null, stalled: true, requeue };
}

function progress(ready: ConditionValue, reconciling: Reason, requeue: Requeue): RuleResult {
  return { ready, reconciling, stalled: false, requeue };
}

function wait(reason: Reason, message: string, requeue: Requeue): RuleResult {
  return progress({ status: 'False', reason, message }, reason, requeue);
}

function applyHold(hold: HoldOutcome<OutcomeKind>, nowMs: number, ready: ConditionValue): RuleResult {
  const untilMs = hold.untilMs ?? 0;
  const message = hold.reason === '' ? ready.message : `${ready.message}: ${hold.reason}`;
  const requeue = untilMs > nowMs ? { afterMs: untilMs - nowMs } : 'never';
  return { ready: { ...ready, message }, reconciling: null, stalled: false, requeue };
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
