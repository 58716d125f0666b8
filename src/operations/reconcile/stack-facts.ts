// Collects the plain facts about an evaluated stack that `decide` and `conclude` work from.

import type { Cause } from '../../core/diff/change.ts';
import { findExternalContainer } from '../../core/diff/namespaces.ts';
import type { LoadedStack } from '../../core/spec/loaded.ts';
import { countOneShotFailures, type Hold } from '../../core/state/applied.ts';
import { formatStackId, getNodeName } from '../../core/state/stack-id.ts';
import { type DeployWindow, selectWindows } from '../../core/status/deploy-window.ts';
import { getLimitedFault } from '../../core/status/limited-attempts.ts';
import type { FaultFacts, UnreadyDependency } from '../../core/status/outcome.ts';
import { getHaltFault } from '../../core/swarm/halted-updates.ts';
import { findContinuationTime } from '../../core/swarm/paused-updates.ts';
import { listChangingRuns } from '../../state/live-runs.ts';
import type { Dependencies } from '../dependencies.ts';
import { determineDeployOperation, hasChangedPrePhase } from '../hooks/due-phases.ts';
import { digestDeployHooks } from '../hooks/hooks-digest.ts';
import { isAttemptOf } from '../images/stack-images.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';
import { dropsUpdate, needsWork } from './needs-work.ts';
import { readHealTimes } from './update-status.ts';
import { isRollback } from './wanted-version.ts';

export interface StackFacts extends Pick<LoadedStack, 'drift' | 'onFailure' | 'oneShotAttempts'> {
  readonly nowMs: number;
  readonly hold: Hold | null;
  readonly needsWork: boolean;
  /** Whether the changes repair the applied state, as opposed to deploying a new one. */
  readonly isDrift: boolean;
  /** Whether that drift is the work of an unfinished deploy, which git or a rollback has taken back. */
  readonly isRevert?: boolean;
  /** Whether the deploy only ends an update that has changed no container. */
  readonly dropsUpdate?: boolean;
  /** Whether the deploy carries out a manual or automatic rollback. */
  readonly isRollback?: boolean;
  /** Whether only some of the drift is repaired, without the steps and the stored attempt of a deploy. */
  readonly isPartialHeal?: boolean;
  /** Whether the drift is what Windlass's own unsuccessful deploy has left. */
  readonly isOwnDrift?: boolean;
  readonly changes: number;
  /** Whether an earlier deploy or heal failed or was interrupted. */
  readonly hasAttempt: boolean;
  /** Whether an interrupted deploy of this desired state keeps services stopped. */
  readonly keepsServicesStopped?: boolean;
  /** The times of earlier heals, oldest first. They are only loaded for a stack that has drifted. */
  readonly healTimes: readonly number[];
  /** How often a one-shot or the pre phase has failed at this revision. */
  readonly oneShotFailures: number;
  /** The error of the last attempt, if a one-shot or the pre phase caused it. */
  readonly oneShotFault: FaultFacts | null;
  /** The error of the last attempt, if Swarm rolled back or paused its update and the stack has not recovered. */
  readonly haltFault?: FaultFacts | null;
  readonly unreadyDependency: UnreadyDependency | null;
  /** The windows of the stack, the fleet and the settings that apply. A rollback has none. */
  readonly windows: readonly DeployWindow[];
  /** The windows of each removed stack that this deploy replaces. */
  readonly predecessorWindows?: readonly (readonly DeployWindow[])[];
}

export function collectStackFacts(
  deps: Dependencies,
  evaluated: EvaluatedStack,
  hold: Hold | null,
  unreadyDependency: UnreadyDependency | null = null,
): StackFacts {
  const { stack, diff, attempt, snapshot, resolved } = evaluated;
  const isDrift = diff.situation === 'drift';
  const isRejoin = isDrift && followsOtherDeploy(deps, evaluated);
  const hasRecovered = diff.changes.length === 0 && evaluated.health.state === 'healthy';
  const canContinue = findContinuationTime(evaluated, attempt) <= evaluated.index.observed.atMs;
  const isUnfixed = attempt !== null && isAttemptOf(attempt, evaluated) && !hasChangedPrePhase(evaluated, attempt);
  // A commit that leaves the stack as it is does not run its failed migration again.
  const awaitsMigrationFix =
    attempt?.unrepeatedHooks !== undefined &&
    !stack.repeatsMigrations &&
    attempt.unrepeatedHooks === digestDeployHooks(evaluated);
  return {
    nowMs: deps.clock.nowMs(),
    hold,
    needsWork: needsWork(evaluated),
    isDrift,
    isRevert: isDrift && attempt !== null && determineDeployOperation(evaluated, attempt) !== 'heal',
    isRollback: isRollback(evaluated),
    dropsUpdate: dropsUpdate(evaluated),
    isOwnDrift: isDrift && isLeftByDeploy(deps, evaluated),
    changes: diff.changes.length,
    hasAttempt: evaluated.attempt !== null,
    keepsServicesStopped: isUnfixed && attempt.stopped !== undefined && attempt.lastFault === null,
    drift: isRejoin ? 'heal' : stack.drift,
    onFailure: stack.onFailure,
    oneShotAttempts: stack.oneShotAttempts,
    oneShotFailures: countOneShotFailures(
      isAttemptOf(attempt, evaluated) ? attempt : null,
      awaitsMigrationFix ? attempt.revision : snapshot.revision.commit,
      resolved.desired.digest,
    ),
    oneShotFault: getLimitedFault(attempt),
    haltFault: isUnfixed && !hasRecovered && !canContinue ? getHaltFault(attempt) : null,
    healTimes: isDrift && !isRejoin ? readHealTimes(deps, evaluated.name) : [],
    unreadyDependency: isRollback(evaluated) ? null : unreadyDependency,
    windows: listDeployWindows(deps, evaluated),
  };
}

/** A rollback waits for no window. */
export function listDeployWindows({ settings }: Dependencies, evaluated: EvaluatedStack): readonly DeployWindow[] {
  const { stack, rolledBackFrom } = evaluated;
  if (isRollback(evaluated)) return [];
  return selectWindows(rolledBackFrom?.windows ?? stack.windows, settings.windows);
}

/**
 * Whether the stack's last run is a deploy that did not succeed, and each container to repair stopped during it,
 * and not by hand. Once a heal has followed that deploy, further drift counts as usual.
 */
export function isLeftByDeploy({ store }: Dependencies, { name, diff, index, resolved }: EvaluatedStack): boolean {
  const [run] = listChangingRuns(store, { stack: name, limit: 1 });
  if (run?.operation !== 'deploy' && run?.operation !== 'rollback') return false;
  if (run.outcome === 'succeeded' || run.outcome === 'running' || run.hasChangedNothing) return false;
  const containers = index.containers.get(resolved.desired.project) ?? [];
  return diff.changes.every(({ id }) => {
    const container = containers.find((other) => other.id === id);
    const finishedMs = Date.parse(container?.detail?.finishedAt ?? '');
    return !container?.stoppedByHand && finishedMs >= run.startedAtMs && finishedMs <= run.endedAtMs;
  });
}

const REJOIN_CAUSES: ReadonlySet<Cause> = new Set(['stranger-replaced', 'shared-mounts-changed', 'namespace-lost']);
const KNOCK_ON_CAUSES: ReadonlySet<Cause> = new Set(['parent-recreated', 'dependency-anew']);

/**
 * Whether the stack only has to rejoin containers that Windlass itself replaced or restarted. That completes the other
 * stack's deploy, so neither the `drift` setting nor the heal backoff may prevent it.
 */
function followsOtherDeploy({ store }: Dependencies, { name, diff, index, resolved }: EvaluatedStack): boolean {
  const isStartedByDeploy = (containerName: string): boolean => {
    const container = findExternalContainer(index, containerName);
    if (!container || container.project === '' || container.project === resolved.desired.project) return false;
    const owner = formatStackId(container.project, getNodeName(name));
    if (store.attempt(owner)?.lastFault === null) return true;
    const startedAtMs = container.detail ? Date.parse(container.detail.startedAt) : container.createdAtMs;
    return startedAtMs <= (store.applied(owner)?.atMs ?? 0);
  };
  const isOwnService = (detail: string): boolean => resolved.desired.services.some((spec) => spec.name === detail);
  const causes = diff.changes.filter(
    ({ cause, detail }) => !KNOCK_ON_CAUSES.has(cause) && !(cause === 'namespace-lost' && isOwnService(detail)),
  );
  return (
    causes.length > 0 && causes.every(({ cause, detail }) => REJOIN_CAUSES.has(cause) && isStartedByDeploy(detail))
  );
}
