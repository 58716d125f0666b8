// Reads a stack's problems from its conditions.

import { getNodeName } from '../state/stack-id.ts';
import { type Condition, findCondition, type Reason } from '../status/condition.ts';
import { hasLoopedRecently } from '../status/crashes.ts';
import { type HealthRecord, OUTAGE_DELAY_MS } from '../status/judge-health.ts';
import { INVALID_REASONS } from '../status/next-step.ts';
import { REJECTION_REASONS } from '../status/rejection.ts';
import { isFailure } from '../status/status-events.ts';
import { clear, type Failing, type Finding, failing, type Problem } from './problem.ts';

const DOWN_STAGE = 'services down';
const DRIFT_DELAY_MS = 30_000;
/** How long a failure waits for its rollback, so that one message reports both. */
const ROLLBACK_DELAY_MS = 60_000;
/** A CLI process writes the `Deployed` event after the conditions, and the event must still find the problem open. */
export const EVENT_DELAY_MS = 500;

export const OUTAGE_REASONS: readonly Reason[] = ['EngineUnreachable', 'EngineChanged', 'EngineDuplicate'];
/** These concern a node or the source, and are reported once for all stacks. A failed removal has its own alert. */
const SHARED_REASONS: readonly Reason[] = [...OUTAGE_REASONS, 'PruneGuarded', 'UninstallFailed', ...REJECTION_REASONS];
const HEALTH_REASONS: readonly Reason[] = ['Unhealthy', 'CrashLoop', 'SettleTimeout'];

export interface StackFacts {
  readonly stack: string;
  readonly conditions: readonly Condition[];
  readonly health: HealthRecord;
  readonly nowMs: number;
  /** What Windlass last tried to do: nothing, repair the deployed revision, deploy another, or roll back. */
  readonly readActivity: () => Activity;
  /** Returns when someone asked for the present rollback, or undefined if it was automatic. */
  readonly readRollbackRequest: () => number | undefined;
  /** Returns what has ended a rollback since that time, if anything has. */
  readonly readRollbackEnd: (sinceMs: number) => string | undefined;
}

export interface Activity {
  readonly kind: 'idle' | 'repair' | 'deploy' | 'rollback';
  /** Whether the activity is still under way. If so, a failure in the Ready condition comes from an earlier attempt. */
  readonly isRunning: boolean;
}

export const describeStack = (stack: string, summary: string, revision = '') => ({
  stack,
  node: getNodeName(stack),
  title: `${stack}: ${summary}`,
  ...(revision === '' ? {} : { revision }),
});

/**
 * Tells whether a change to the stack is failing to get through, or has recovered. Services that the change has broken
 * count as part of this problem. Returns null if the conditions show neither.
 */
export function findStackFinding(
  { stack, conditions, health, readActivity, readRollbackRequest, readRollbackEnd }: StackFacts,
  open: Problem | undefined,
): Finding | null {
  const ready = findCondition(conditions, 'Ready');
  if (ready?.status === 'True' && open) {
    if (awaitsProof(open, health)) return null;
    const end = readRollbackEnd(open.sinceMs);
    const message = end ?? ready.message;
    return describeRecovery(stack, end ? 'rollback ended' : 'recovered', { ...ready, message }, open, EVENT_DELAY_MS);
  }
  if (!ready || !isFailure(ready) || SHARED_REASONS.includes(ready.reason)) return null;
  // A new stage is announced even to receivers who were told of the failed deploy or of an earlier rollback.
  if (ready.reason === 'RollbackFailed')
    return {
      ...describeFailure(stack, 'rollback failed', ready),
      stage: `failed rollback ${readRollbackRequest() ?? ready.revision}`,
    };
  if (ready.reason === 'RolledBack') {
    const finding = describeFailure(stack, 'rolled back', ready);
    const requestedAtMs = readRollbackRequest();
    // A new stage is announced even to receivers who were told of the failed deploy.
    if (requestedAtMs !== undefined)
      return { ...finding, content: { ...finding.content, level: 'warning' }, stage: `rollback ${requestedAtMs}` };
    // After a resume, Ready keeps the reason until the deploy has ended.
    if (open?.stages && readActivity().kind !== 'rollback') return null;
    // Those who know that the rollback failed need to hear that its retry has succeeded.
    if (open?.stages?.includes(`failed rollback ${ready.revision}`))
      return { ...finding, stage: `rollback ${ready.revision}` };
    // A failed deploy may have been announced already, as when its rollback takes long.
    return { ...finding, stage: 'automatic rollback' };
  }
  if (INVALID_REASONS.includes(ready.reason)) return describeFailure(stack, 'invalid configuration', ready);
  const { kind, isRunning } = readActivity();
  if (kind === 'repair' || ((kind === 'idle' || isRunning) && HEALTH_REASONS.includes(ready.reason))) return null;
  // For a moment after a repair has succeeded, Ready still shows its last failure.
  const delayMs = kind === 'rollback' ? ROLLBACK_DELAY_MS : kind === 'idle' ? EVENT_DELAY_MS : 0;
  const finding = describeFailure(stack, 'deploy failed', ready, delayMs);
  const healthy = findCondition(conditions, 'Healthy');
  const hasBrokenServices = healthy?.status === 'False' && healthy.reason !== 'Stopped' && !health.outage;
  return hasBrokenServices || HEALTH_REASONS.includes(ready.reason)
    ? { ...finding, stage: nameDownStage(open) }
    : finding;
}

/**
 * Services that a deploy has broken get no alert of their own, so they are announced even to receivers who were told of
 * a failed rehearsal or an invalid commit. After each rollback they are announced anew.
 */
function nameDownStage(open: Problem | undefined): string {
  const rollbacks = open?.stages?.filter((stage) => !stage.startsWith(DOWN_STAGE)) ?? [];
  return `${DOWN_STAGE} ${rollbacks.length}`;
}

/**
 * Tells whether the services of the deployed version are down, or have recovered, whatever becomes of a newer version.
 * A failed repair counts as part of this problem. Returns null if the conditions show neither.
 */
export function findServicesFinding(facts: StackFacts, open: Problem | undefined): Finding | null {
  const { stack, conditions } = facts;
  const [ready, healthy] = [findCondition(conditions, 'Ready'), findCondition(conditions, 'Healthy')];
  if (!ready || !healthy) return null;
  const activity = isFailure(ready) && !SHARED_REASONS.includes(ready.reason) ? facts.readActivity() : null;
  const isRepairing = activity?.kind === 'repair';
  if (isRepairing && !activity.isRunning && !HEALTH_REASONS.includes(ready.reason))
    return describeFailure(stack, 'repair failed', { ...ready, revision: healthy.revision });
  const { outage } = facts.health;
  if (outage && healthy.status === 'False') {
    const { reason, message, revision } = healthy;
    const content = { ...describeStack(stack, 'unhealthy', revision), level: 'error', topic: 'health' } as const;
    return failing({ ...content, reason, message }, outage.isCrashLoop ? 0 : OUTAGE_DELAY_MS);
  }
  if (!open) return null;
  // What was about to be reported has turned out to be a stop on purpose, or can no longer be seen.
  const isMoot = !open.notified && healthy.reason !== 'Progressing';
  // The services that a failed deploy has broken may stay down, and belong to its problem.
  const isJudged = healthy.reason === 'Progressing' || (healthy.status === 'False' && healthy.reason !== 'Stopped');
  const isOver = healthy.status === 'True' || (isJudged && !facts.health.unrecovered);
  if (!isMoot && (!isOver || isRepairing || awaitsProof(open, facts.health))) return null;
  const summary = ready.status === 'True' ? 'recovered' : healthy.status === 'True' ? 'healthy again' : 'outage ended';
  return describeRecovery(stack, summary, healthy, open, OUTAGE_DELAY_MS);
}

/** A failure that was reported is not over while a service may be between two crashes. */
const awaitsProof = ({ notified }: Problem, { isOnProbation }: HealthRecord): boolean =>
  isOnProbation === true && notified !== undefined;

const describeFailure = (
  stack: string,
  summary: string,
  { reason, message, revision }: Condition,
  delayMs = 0,
): Failing =>
  failing({ ...describeStack(stack, summary, revision), level: 'error', topic: 'deploy', reason, message }, delayMs);

const describeRecovery = (
  stack: string,
  summary: string,
  { message, revision }: Condition,
  { topic }: Problem,
  delayMs: number,
): Finding => clear({ ...describeStack(stack, summary, revision), topic, reason: 'Recovered', message }, delayMs);

export function findDriftFinding(
  { stack, conditions, health, nowMs }: StackFacts,
  open: Problem | undefined,
): Finding | null {
  const drifted = findCondition(conditions, 'Drifted');
  if (!drifted || drifted.status === 'Unknown') return null;
  const { reason, message, revision } = drifted;
  if (drifted.status === 'False' || reason === 'DriftIgnored')
    return open
      ? clear({ ...describeStack(stack, 'drift ended', revision), topic: 'drift', reason: 'DriftEnded', message })
      : null;
  const content = { level: 'warning', topic: 'drift', reason, message } as const;
  // Healing a service in a crash loop looks like drift that keeps coming back, but the crash loop has been reported
  // already.
  if (reason === 'PersistentDrift' && hasLoopedRecently(health.crashes ?? [], nowMs)) return null;
  if (reason === 'PersistentDrift')
    return failing({ ...describeStack(stack, 'drift keeps coming back', revision), ...content });
  // Only `drift: warn` leaves a drifted stack Ready. Other drift is about to be healed, or its repair has failed.
  if (findCondition(conditions, 'Ready')?.status !== 'True') return null;
  return failing(
    { ...describeStack(stack, 'drifted', revision), ...content, message: `${message}; run \`windlass diff ${stack}\`` },
    DRIFT_DELAY_MS,
  );
}
