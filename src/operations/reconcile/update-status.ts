// Stores the conditions and the event that result from a reconcile, for both the controller and the CLI.

import type { Applied } from '../../core/state/applied.ts';
import { computeDriftStatus, computeStatus } from '../../core/status/compute-status.ts';
import { omitFleetFreezes } from '../../core/status/deploy-window.ts';
import type { StackEvent } from '../../core/status/event.ts';
import { isOutageCode } from '../../core/status/fault-reason.ts';
import { recentHeals } from '../../core/status/heal-backoff.ts';
import { summarizeHealth } from '../../core/status/health.ts';
import type { HealthSummary, Outcome, Requeue, RevisionVerification } from '../../core/status/outcome.ts';
import { formatCauses, isByValues } from '../../core/status/run-cause.ts';
import { hasUnresolvedFailure } from '../../core/status/status-events.ts';
import { CONVERGED } from '../../core/status/status-rules.ts';
import { describeUnplanned } from '../../core/storage/record.ts';
import { publishEvent } from '../../state/event-bus.ts';
import { nameRestoredVersions } from '../../state/restored-revisions.ts';
import type { Dependencies } from '../dependencies.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';
import { recordExternalNetworks } from '../runtime/external-networks.ts';
import { trackHold } from '../start-check/record-hold.ts';
import { describeCovered, recordCoveredData } from '../storage/covered-data.ts';
import { storeStorageUpdate } from '../storage/track-storage.ts';
import { listDataNotices, storeWatchUpdate } from '../storage/vanished-data.ts';
import { trackAddressedPorts } from './addressed-ports.ts';
import { findLastDeploy, recordAppliedInputs } from './deploy-causes.ts';
import { readHealthRecord, updateHealthRecord } from './health-record.ts';
import { findVersionCommit } from './list-versions.ts';
import { withoutStall } from './reset-one-shot-attempts.ts';
import { trackUnsetVariables } from './unset-variables.ts';
import { assessRunningStack } from './update-health.ts';
import { isRollback, isRollbackResumed, trackRevert } from './wanted-version.ts';

export interface StatusUpdate {
  readonly requeue: Requeue;
  readonly event: StackEvent | null;
}

export const readHealTimes = ({ state }: Dependencies, stack: string): readonly number[] =>
  state.stack.healTimes.get(stack) ?? [];

/**
 * The conditions describe the evaluated commit, because a newer one may have arrived since. For a rolled back stack
 * they describe the rejected commit. Without an evaluation they describe `newest`, the newest verified revision.
 */
export function updateStackStatus(
  deps: Dependencies,
  stack: string,
  result: {
    readonly evaluated: EvaluatedStack | null;
    readonly newest: string;
    /** The verification result of the newest commit. */
    readonly verified: RevisionVerification;
    readonly outcome: Outcome;
    readonly failures: number;
    readonly heal?: Outcome | undefined;
    /** Set for the deploy within a restore, which may still be undone. The restore announces its own end. */
    readonly isUnannounced?: boolean;
  },
): StatusUpdate {
  const { store, clock } = deps;
  const { evaluated } = result;
  const outcome = withWaitingChange(evaluated, withRenewedAttempts(deps, stack, result.outcome));
  const nowMs = clock.nowMs();
  const revision = evaluated?.rolledBackFrom?.revision ?? evaluated?.snapshot.revision.commit ?? result.newest;
  if (evaluated) storeStorageUpdate(deps, evaluated);
  if (evaluated) storeWatchUpdate(deps, evaluated);
  if (evaluated) recordCoveredData(deps, stack, evaluated.index);
  const isConverged = CONVERGED.some((kind) => kind === outcome.kind);
  if (evaluated && isConverged && !evaluated.rolledBackFrom) storeWindows(deps, evaluated);
  if (evaluated) trackRevert(deps, evaluated, isConverged);
  if (evaluated) recordExternalNetworks(deps, evaluated);
  if (evaluated) trackUnsetVariables(deps, evaluated);
  if (evaluated) trackAddressedPorts(deps, evaluated);
  // The stack now follows git again, which ends what `stack scale` had set.
  if (isConverged) updateHealthRecord(deps, stack, { replicas: undefined });
  const applied = store.applied(stack);
  if (evaluated) recordAppliedInputs(deps, evaluated, applied);
  const previous = store.conditions(stack);
  const health = evaluated && readHealth(deps, evaluated, applied, result.newest);
  trackHold(deps, stack, { evaluated, outcome, isDown: applied !== null && health?.state !== 'healthy' });
  const wasFailing = hasUnresolvedFailure(previous);
  const defersRecovery = wasFailing && readHealthRecord(deps, stack).isOnProbation === true;
  // A stall would put off the delayed heal that starts the container on its disk.
  const awaitsHeal = outcome.kind === 'drift-found' && outcome.policy === 'heal';
  const covered = evaluated && !awaitsHeal ? describeCovered(evaluated) : null;
  const status = computeStatus({
    stack,
    nowMs,
    previous,
    defersRecovery,
    revision,
    appliedRevision: applied?.revision ?? '',
    appliedCommit: applied && evaluated?.rolledBackFrom ? findVersionCommit(deps, stack, applied.revision) : undefined,
    rolledBack: evaluated?.rolledBackFrom?.reason ?? null,
    isManualRollback: evaluated?.rolledBackFrom?.isManual,
    causes: outcome.kind === 'failed' && outcome.gaveUpAfter ? findLastDeploy(deps, stack)?.causes : undefined,
    rollbackTarget:
      evaluated && isRollback(evaluated)
        ? findVersionCommit(deps, stack, evaluated.snapshot.revision.commit)
        : undefined,
    lostData: covered ?? describeUnplanned(stack, listDataNotices(deps, stack)),
    verified: result.verified,
    // While the vault or the engine is unavailable, the stack's state is unknown, not failed.
    outcome: outcome.kind === 'failed' && isOutageCode(outcome.fault.code) ? { ...outcome, kind: 'unknown' } : outcome,
    heal: result.heal,
    health,
    ...(evaluated?.diff.situation === 'drift' ? { drift: evaluated.diff.changes.length } : {}),
    failures: result.failures,
    recentHeals: recentHeals(readHealTimes(deps, stack), nowMs).length,
  });
  // A reconcile that began before a resume still sees the rollback, and `windlass wait` would end on that stall.
  const endedStalls = isRollbackResumed(deps, stack) ? (['RolledBack', 'RollbackFailed'] as const) : [];
  const nameArchives = <T extends { readonly message: string }>(item: T): T => ({
    ...item,
    message: nameRestoredVersions(deps.state, item.message),
  });
  store.putConditions(stack, withoutStall(status.conditions.map(nameArchives), endedStalls, nowMs));
  const isReady = status.conditions.some((condition) => condition.type === 'Ready' && condition.status === 'True');
  if (wasFailing)
    updateHealthRecord(deps, stack, {
      owesRecovery: (defersRecovery && isReady && outcome.kind !== 'deployed') || undefined,
    });
  if (
    !status.event ||
    result.isUnannounced ||
    (status.event.reason === 'Suspended' && isSuspensionAnnounced(deps, stack)) ||
    (status.event.reason === 'RehearsalFailed' && isVerdictAnnounced(deps, stack))
  )
    return { requeue: status.requeue, event: null };
  const event = nameArchives(status.event);
  const message =
    outcome.kind === 'failed' && !outcome.gaveUpAfter ? withValues(deps, stack, event.message) : event.message;
  return { requeue: status.requeue, event: publishEvent(deps, { ...event, message, stack, revision }) };
}

/** `windlass suspend` announces a suspension itself while an invalid commit hides it from the conditions. */
function isSuspensionAnnounced({ store }: Dependencies, stack: string): boolean {
  const hold = store.holds(stack).find(({ kind }) => kind === 'suspended');
  const events = store.events({ stack, limit: 100 });
  return hold !== undefined && events.some(({ reason, atMs }) => reason === 'Suspended' && atMs >= hold.sinceMs);
}

/** An unrelated commit takes a held update through the gate again, which reuses the result of the last rehearsal. */
function isVerdictAnnounced({ store }: Dependencies, stack: string): boolean {
  const [rehearsal] = store.runs({ stack, operations: ['rehearsal'], limit: 1 });
  const sinceMs = Math.max(rehearsal?.endedAtMs ?? 0, store.attempt(stack)?.startedAtMs ?? Infinity);
  return store
    .events({ stack, limit: 100 })
    .some(({ reason, atMs }) => reason === 'RehearsalFailed' && atMs >= sinceMs);
}

/** Names the host files and secrets whose change the stack is failing to deploy. */
function withValues(deps: Dependencies, stack: string, message: string): string {
  const { causes = [], digest } = findLastDeploy(deps, stack) ?? {};
  const isFailing =
    digest === deps.store.attempt(stack)?.digest && digest !== deps.store.applied(stack)?.desired.digest;
  return isFailing && isByValues(causes) ? `${message}; changed: ${formatCauses(causes)}` : message;
}

/** Stores the condition Drifted and the event that result from a partial heal. `heal` is its plan. */
export function updateDriftStatus(deps: Dependencies, heal: EvaluatedStack, outcome: Outcome): StackEvent | null {
  const { store, clock } = deps;
  const { name: stack, applied, snapshot, diff } = heal;
  const nowMs = clock.nowMs();
  const previous = store.conditions(stack);
  const { conditions, event } = computeDriftStatus({
    nowMs,
    previous,
    outcome,
    appliedRevision: applied?.revision ?? '',
    drift: diff.changes.length,
    recentHeals: recentHeals(readHealTimes(deps, stack), nowMs).length,
  });
  store.putConditions(stack, conditions);
  const revision = previous.find(({ type }) => type === 'Ready')?.revision ?? snapshot.revision.commit;
  return event && publishEvent(deps, { ...event, stack, revision });
}

/** Adds to the reason for a suspension or stop that it keeps a rollback or an update waiting. */
function withWaitingChange(evaluated: EvaluatedStack | null, outcome: Outcome): Outcome {
  if ((outcome.kind !== 'suspended' && outcome.kind !== 'stopped') || !evaluated?.applied) return outcome;
  const isRollingBack = isRollback(evaluated);
  if (!isRollingBack && evaluated.applied.desired.digest === evaluated.resolved.desired.digest) return outcome;
  const waiting = `${isRollingBack ? 'a rollback' : 'an update'} waits until this hold ends`;
  return { ...outcome, reason: [outcome.reason, waiting].filter(Boolean).join('; ') };
}

/** Stores the stack's deploy windows for its later removal, by which time its declaration is gone. */
function storeWindows({ state }: Dependencies, { name, snapshot }: EvaluatedStack): void {
  const windows = omitFleetFreezes(snapshot.fleet.stacks.get(name)?.windows ?? []);
  if (JSON.stringify(windows) !== JSON.stringify(state.stack.windows.get(name) ?? []))
    state.stack.windows.put(name, windows);
}

/** Only a deploy that settles shows that a crash loop is over, because its containers look well between two crashes. */
function judgeFirstDeploy({ store }: Dependencies, { name, health }: EvaluatedStack): HealthSummary {
  const summary = summarizeHealth(health);
  const fault = store.attempt(name)?.lastFault;
  if (summary.state !== 'healthy') return summary;
  if (fault === null) return { state: 'waiting', detail: 'the first deploy has not settled yet' };
  if (fault?.code === 'SERVICE_CRASHED') return { state: 'failed', reason: 'CrashLoop', detail: fault.message };
  return { state: 'waiting', reason: 'Unknown', detail: 'no deploy has succeeded yet' };
}

function readHealth(
  deps: Dependencies,
  evaluated: EvaluatedStack,
  applied: Applied | null,
  newest: string,
): HealthSummary | null {
  const { stack, snapshot, index } = evaluated;
  if (!applied) return judgeFirstDeploy(deps, evaluated);
  return assessRunningStack(
    deps,
    applied,
    index,
    snapshot.revision.commit === newest ? stack.healStoppedAfterMs : undefined,
  );
}

/**
 * Drops `gaveUpAfter` from a failure if the operator has asked for new attempts during the reconcile. Otherwise
 * `windlass wait` would take the old stall for the result of those attempts.
 */
function withRenewedAttempts({ store }: Dependencies, stack: string, outcome: Outcome): Outcome {
  if (outcome.kind !== 'failed' || outcome.gaveUpAfter === undefined) return outcome;
  const { gaveUpAfter: _attempts, ...retried } = outcome;
  return store.attempt(stack)?.oneShotFailures === 0 ? retried : outcome;
}
