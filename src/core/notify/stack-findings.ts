// Reads a stack's problems from its conditions.

import { getNodeName } from '../state/stack-id.ts';
import type { Condition, ConditionType, Reason } from '../status/condition.ts';
import { REJECTION_REASONS } from '../status/rejection.ts';
import { isFailure } from '../status/status-events.ts';
import { clear, type Finding, failing, type Problem } from './problem.ts';

/** A container that is restarted at once is no news. */
const HEALTH_DELAY_MS = 10_000;
const DRIFT_DELAY_MS = 30_000;
/** How long a failure waits for its rollback, so that one message reports both. */
const ROLLBACK_DELAY_MS = 60_000;
/** A CLI process writes the `Deployed` event after the conditions, and the event must still find the problem open. */
export const EVENT_DELAY_MS = 500;

export const OUTAGE_REASONS: readonly Reason[] = ['EngineUnreachable', 'EngineChanged', 'EngineDuplicate'];
/** These concern a node or the source, and are reported once for all stacks. */
const SHARED_REASONS: readonly Reason[] = [...OUTAGE_REASONS, 'PruneGuarded', ...REJECTION_REASONS];
const INVALID_REASONS: readonly Reason[] = ['InvalidSpec', 'RenderFailed', 'DependencyCycle'];
const HEALTH_REASONS: readonly Reason[] = ['Unhealthy', 'CrashLoop', 'SettleTimeout'];
/** These failures come before any container is changed. */
const UNAPPLIED_REASONS: readonly Reason[] = ['ImageMissing', 'BuildFailed', 'VolumeChanged'];
/** Ready describes a change that waits, so only Healthy shows the state of the running services. */
const WAITING_REASONS: readonly Reason[] = ['OutsideWindow', 'DependencyNotReady', 'Held'];

export interface StackFacts {
  readonly stack: string;
  readonly conditions: readonly Condition[];
  /** When the stack's open problem began. */
  readonly failingSinceMs: number | undefined;
  /** What Windlass last tried to do: nothing, repair the deployed revision, deploy another, or roll back. */
  readonly readActivity: () => 'idle' | 'repair' | 'deploy' | 'rollback';
}

export const findCondition = (conditions: readonly Condition[], type: ConditionType): Condition | undefined =>
  conditions.find((condition) => condition.type === type);

export const describeStack = (stack: string, summary: string, revision = '') => ({
  stack,
  node: getNodeName(stack),
  title: `${stack}: ${summary}`,
  ...(revision === '' ? {} : { revision }),
});

/** Failed deploys and failing services are one problem, because each usually brings the other. */
export function findStackFinding(facts: StackFacts, open: Problem | undefined): Finding | null {
  const { stack, conditions } = facts;
  const ready = findCondition(conditions, 'Ready');
  if (!ready) return null;
  if (isFailure(ready)) return SHARED_REASONS.includes(ready.reason) ? null : describeFailure(facts, ready);
  const healthy = WAITING_REASONS.includes(ready.reason) ? findCondition(conditions, 'Healthy') : undefined;
  if (healthy?.status === 'False') return describeUnhealthy(stack, healthy);
  if (!open) return null;
  const isHealth = open.topic === 'health';
  const recovered = ready.status === 'True' ? ready : isHealth && healthy?.status === 'True' ? healthy : null;
  if (!recovered) return null;
  const { message, revision } = recovered;
  return clear(
    { ...describeStack(stack, 'recovered', revision), topic: open.topic, reason: 'Recovered', message },
    isHealth ? HEALTH_DELAY_MS : EVENT_DELAY_MS,
  );
}

function describeFailure({ stack, readActivity }: StackFacts, ready: Condition): Finding {
  const { reason, message, revision } = ready;
  const describe = (summary: string, delayMs = 0): Finding =>
    failing({ ...describeStack(stack, summary, revision), level: 'error', topic: 'deploy', reason, message }, delayMs);
  if (reason === 'RolledBack') return describe('rolled back');
  if (INVALID_REASONS.includes(reason)) return describe('invalid configuration');
  const activity = readActivity();
  if (activity === 'rollback') return describe('deploy failed', ROLLBACK_DELAY_MS);
  if (activity !== 'deploy' && HEALTH_REASONS.includes(reason)) return describeUnhealthy(stack, ready);
  return describe(activity === 'repair' ? 'repair failed' : 'deploy failed');
}

const describeUnhealthy = (stack: string, { reason, message, revision }: Condition): Finding =>
  failing(
    { ...describeStack(stack, 'unhealthy', revision), level: 'error', topic: 'health', reason, message },
    HEALTH_DELAY_MS,
  );

/**
 * A change that was rolled back or never applied leaves the previous version running, often for days. If that version
 * then fails, it is a new problem, which Ready does not show.
 */
export function findServicesFinding(facts: StackFacts, open: Problem | undefined): Finding | null {
  const { stack, conditions } = facts;
  const healthy = findCondition(conditions, 'Healthy');
  if (healthy?.status === 'True' && open) {
    const content = { ...describeStack(stack, 'healthy again', healthy.revision), reason: 'Recovered', message: '' };
    return clear({ ...content, topic: 'health' }, HEALTH_DELAY_MS);
  }
  if (healthy?.status !== 'False' || healthy.reason === 'Stopped') return null;
  if (open) return describeUnhealthy(stack, healthy);
  const ready = findCondition(conditions, 'Ready');
  if (!ready || healthy.sinceMs <= ready.sinceMs) return null;
  // An earlier deploy within the same problem may have broken the services, and that was reported.
  const isUntouched = UNAPPLIED_REASONS.includes(ready.reason) && ready.sinceMs <= (facts.failingSinceMs ?? 0);
  return ready.reason === 'RolledBack' || isUntouched ? describeUnhealthy(stack, healthy) : null;
}

export function findDriftFinding({ stack, conditions }: StackFacts, open: Problem | undefined): Finding | null {
  const drifted = findCondition(conditions, 'Drifted');
  if (!drifted || drifted.status === 'Unknown') return null;
  const { reason, message, revision } = drifted;
  if (drifted.status === 'False' || reason === 'DriftIgnored')
    return open
      ? clear({ ...describeStack(stack, 'drift ended', revision), topic: 'drift', reason: 'DriftEnded', message })
      : null;
  const content = { level: 'warning', topic: 'drift', reason, message } as const;
  if (reason === 'PersistentDrift')
    return failing({ ...describeStack(stack, 'drift keeps coming back', revision), ...content });
  // Only `drift: warn` leaves a drifted stack Ready. Other drift is about to be healed, or its repair has failed.
  if (findCondition(conditions, 'Ready')?.status !== 'True') return null;
  return failing(
    { ...describeStack(stack, 'drifted', revision), ...content, message: `${message}; run \`windlass diff ${stack}\`` },
    DRIFT_DELAY_MS,
  );
}
