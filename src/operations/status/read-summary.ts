// Gathers the facts for a stack's summary from the stored state and from git.

import { ignoreFault } from '../../core/fault.ts';
import { isDeclared } from '../../core/preview/changed-stacks.ts';
import { STAKE_CODES } from '../../core/start-check/stake.ts';
import type { CommitSummary } from '../../core/state/revision.ts';
import { getNodeName, isPseudoStack } from '../../core/state/stack-id.ts';
import { type Condition, findCondition } from '../../core/status/condition.ts';
import { describeClosedWindow, selectWindows } from '../../core/status/deploy-window.ts';
import { shortenRevision } from '../../core/status/format-condition.ts';
import { INVALID_REASONS } from '../../core/status/next-step.ts';
import { mayBeByCommit } from '../../core/status/run-cause.ts';
import { HOLD_REASONS } from '../../core/status/status-events.ts';
import { type BriefSummary, type StatusSummary, summarizeStatus } from '../../core/status/summary.ts';
import type { RunningVersion, StandingRollback, SummaryFacts, WaitingChange } from '../../core/status/summary-facts.ts';
import { listChangingRuns } from '../../state/live-runs.ts';
import { getRequester } from '../../state/records/rollback.ts';
import { findRestoredVersion, nameRestoredVersions } from '../../state/restored-revisions.ts';
import type { OperationContext } from '../context.ts';
import type { Dependencies } from '../dependencies.ts';
import { isUnexpired } from '../guards/active-holds.ts';
import { describeStackWait } from '../guards/blocking-states.ts';
import { listVisibleHolds } from '../reconcile/current-hold.ts';
import { findVersionCommit } from '../reconcile/list-versions.ts';
import { withNodeTimeout } from '../reconcile/node-data.ts';
import type { Comparison } from '../reconcile/stack-versions.ts';
import { findWantedVersion, readRollback } from '../reconcile/wanted-version.ts';
import { readCurrentFleet } from '../source/current-fleet.ts';
import type { FleetSnapshot } from '../source/fleet-reader.ts';
import { findLastChange, formatImageChanges } from '../source/last-change.ts';
import { readStartHold } from '../start-check/read-hold.ts';
import { findFailedDeploy, findFirstRun, selectFailingVersions } from './failing-versions.ts';

/** The status as it is shown, which knows more than the stored one. */
type ShownStatus = Pick<SummaryFacts, 'conditions' | 'holds' | 'request'>;

/** These keep a deploy from starting without showing that its version is bad, so that its change still waits. */
const HOLD_CODES: readonly string[] = [...STAKE_CODES, 'REHEARSAL_INCONCLUSIVE'];

/** Uses only the stored state. */
export function readBriefSummary(deps: Dependencies, stack: string, shown?: ShownStatus): BriefSummary {
  const { running, holds, sync, problem } = summarizeStatus(readStoredFacts(deps, stack, shown));
  return { running, holds, sync, problem };
}

/** If git cannot be read, the summary names no commits. */
export async function readSummary(ctx: OperationContext, stack: string, shown?: ShownStatus): Promise<StatusSummary> {
  const { deps } = ctx;
  const facts = readStoredFacts(deps, stack, shown);
  const applied = deps.store.applied(stack);
  const failing = selectFailure(deps, facts);
  const stalledWork = describeStackWait(deps, stack);
  // The status is needed most while git, a disk or the node hangs.
  const limit = <T>(work: Promise<T>) => withNodeTimeout(getNodeName(stack), work).catch(ignoreFault);
  const snapshot = isPseudoStack(stack) ? null : await limit(readCurrentFleet(ctx));
  // Only an older commit knows the files of a stack that has left git.
  const hasLeft = snapshot && applied && !isDeclared(snapshot.fleet, stack);
  const declaring = hasLeft ? await limit(ctx.versions.readFleet(applied.revision)) : snapshot;
  const findCommit = (revision: string): Promise<CommitSummary | null> =>
    limit(findLastChange(ctx, declaring?.fleet, stack, revision));

  const commit = applied && (await findCommit(applied.revision));
  const running = facts.running && { ...facts.running, ...(commit && { commit }) };
  const failedCommit = failing && (await findCommit(failing.revision));
  const failed = failing && {
    state: failing.state,
    commit: mayBeByCommit(failing.causes) ? failedCommit : null,
    ...(failing.images.length > 0 && { images: failing.images }),
    ...(failing.causes && { causes: failing.causes }),
  };
  const suspension = snapshot?.fleet.stacks.get(stack)?.suspend;
  const dormancy = snapshot?.fleet.suspensions?.get(stack);
  const declared = suspension ?? (dormancy === undefined ? undefined : { reason: dormancy, untilMs: 0 });
  const declaredSuspension = declared && isUnexpired(declared, deps.clock.nowMs()) ? declared : undefined;
  const mayWait = snapshot && (!running?.upToDateWith || facts.holds.length > 0 || declaredSuspension);
  const change = mayWait ? await findCommit(snapshot.revision.commit) : null;
  const isNew = snapshot && change && change.id !== (failedCommit ?? commit)?.id;
  const judged = isNew ? await judgeChange(ctx, facts, snapshot, change, failing?.revision ?? applied?.revision) : null;
  // A restore ends a failed deploy, so that its change waits again.
  const failedDeploy = judged?.state === 'valid' && running?.restored ? findFailedDeploy(deps, stack) : undefined;
  const hasFailed = failedDeploy && (await findCommit(failedDeploy.revision))?.id === change?.id;
  const waiting: WaitingChange | null = judged && { ...judged, ...(hasFailed && { hasFailed }) };
  const isSameAsGit = Boolean(snapshot && change && !judged && !failing && isDeclared(snapshot.fleet, stack));
  const newest = snapshot?.revision.commit;
  const wanted = facts.rollback && waiting && newest ? await limit(findWantedVersion(ctx, stack, newest)) : null;
  const isWaitingRejected = wanted?.decidedBy === 'rollback';
  const read = { running, failed, waiting, declaredSuspension, stalledWork, newest, isWaitingRejected, isSameAsGit };
  return summarizeStatus({ ...facts, ...read });
}

/** Stores how a stack that does not follow git compares with it, so that the brief summary agrees with the full one. */
export async function storeSync(ctx: OperationContext, stack: string): Promise<void> {
  const { store } = ctx.deps;
  const isKeptBack = ({ type, reason }: Condition): boolean =>
    type === 'Ready' && (HOLD_REASONS.has(reason) || reason === 'RolledBack');
  if (!store.conditions(stack).some(isKeptBack) || !store.applied(stack)) return;
  const summary = await readSummary(ctx, stack);
  const sync = summary.sync === 'drifted' ? 'unknown' : summary.sync;
  const conditions = store.conditions(stack);
  const ready = conditions.find(isKeptBack);
  if (!ready || ready.sync === sync) return;
  store.putConditions(stack, conditions.with(conditions.indexOf(ready), { ...ready, sync }));
}

function selectFailure(deps: Dependencies, { stack, attempt, running, lastFailure, startHold }: SummaryFacts) {
  const [state, good, version] = selectFailingVersions(deps, stack) ?? [];
  const isHeld = attempt?.lastFault ? HOLD_CODES.includes(attempt.lastFault.code) : startHold !== null;
  const isInterrupted = !attempt?.lastFault || attempt.lastFault.code === 'CANCELLED';
  const hasFailed = !isHeld && (!isInterrupted || lastFailure !== undefined);
  const failing = version ?? (!running && attempt?.operation !== 'restore' ? attempt : null);
  if (!failing || ((state ?? 'undeployed') === 'undeployed' && !hasFailed)) return null;
  const causes = findFirstRun(deps, stack, failing)?.causes;
  const images = formatImageChanges(good?.images ?? {}, version?.images ?? {});
  return { state: state ?? 'undeployed', revision: failing.revision, causes, images };
}

/** Returns null if git's version is the one at `known`, as after a revert. */
async function judgeChange(
  ctx: OperationContext,
  { stack, conditions, running, rollback }: SummaryFacts,
  { fleet, revision }: FleetSnapshot,
  commit: CommitSummary,
  known: string | undefined,
): Promise<WaitingChange | null> {
  if (!isDeclared(fleet, stack)) return running && !running.restored ? { state: 'removal', commit } : null;
  const ready = findCondition(conditions, 'Ready');
  const isRefused = ready?.revision === revision.commit && INVALID_REASONS.includes(ready.reason);
  const unverified = { state: isRefused || fleet.broken.has(stack) ? 'invalid' : 'valid', commit } as const;
  if (known === undefined || ready?.reason === 'EngineUnreachable') return unverified;
  const compareWith = (other: string): Promise<Comparison | null> =>
    withNodeTimeout(getNodeName(stack), ctx.versions.compare(stack, other, revision.commit)).catch(ignoreFault);
  const comparison = await compareWith(known);
  if (comparison === 'same') return null;
  if (comparison === 'broken') return { state: 'invalid', commit };
  if (rollback?.isDone && (await compareWith(rollback.to)) === 'same') return { ...unverified, isRevert: true };
  const { settings, clock } = ctx.deps;
  const windows = unverified.state === 'valid' && fleet.stacks.get(stack)?.windows;
  const closedWindow = windows && describeClosedWindow(selectWindows(windows, settings.windows), clock.nowMs());
  return { ...unverified, ...(closedWindow && { closedWindow }) };
}

function readStoredFacts(deps: Dependencies, stack: string, shown: ShownStatus | undefined): SummaryFacts {
  const { store } = deps;
  const stored = store.conditions(stack);
  const { conditions, holds, request } = shown ?? { conditions: stored, holds: listVisibleHolds(deps, stack) };
  const attempt = store.attempt(stack);
  const hasBeenTried = attempt && (attempt.lastFault !== null || attempt.count > 1);
  const [failure] = hasBeenTried ? listChangingRuns(store, { stack, outcome: 'failed', limit: 1 }) : [];
  return {
    stack,
    conditions,
    storedReady: findCondition(stored, 'Ready'),
    attempt,
    lastFailure:
      failure && failure.digest === attempt?.digest
        ? { message: failure.message, sinceMs: failure.endedAtMs }
        : undefined,
    holds,
    request,
    rollback: readStandingRollback(deps, stack),
    startHold: readStartHold(deps, stack),
    hasArchive: deps.state.stack.lastBackups.get(stack) !== null,
    running: readRunningVersion(deps, stack, conditions),
    failed: null,
    waiting: null,
  };
}

function readRunningVersion(
  { store, state }: Dependencies,
  stack: string,
  conditions: SummaryFacts['conditions'],
): RunningVersion | null {
  const { revision, commitId } = store.applied(stack) ?? {};
  if (revision === undefined) return null;
  const restored = findRestoredVersion(state, revision);
  const ready = findCondition(conditions, 'Ready');
  const changedBy = store.attempt(stack)?.changedBy;
  const isUpToDate = ready?.status === 'True' && ready.revision !== '' && !findRestoredVersion(state, ready.revision);
  return {
    revision,
    ...(commitId && { commitId }),
    ...(restored && { restored }),
    ...(isUpToDate && { upToDateWith: ready.revision }),
    ...((changedBy === 'update' || changedBy === 'rollback') && { isPartlyReplaced: true }),
  };
}

function readStandingRollback(deps: Dependencies, stack: string): StandingRollback | null {
  const rollback = readRollback(deps, stack);
  if (!rollback || rollback.isReverted) return null;
  const { instead: to, isHeld = false, reason, digest } = rollback;
  const attempt = deps.store.attempt(stack);
  // The record stays until the deploy of a fix has succeeded, but it no longer keeps anything out.
  const isNewer = attempt?.operation === 'update' && attempt.startedAtMs >= (rollback.request?.atMs ?? 0);
  if (!isHeld && isNewer && attempt.revision !== to && attempt.digest !== digest) return null;
  const isUnfinished = attempt !== null && attempt.operation !== 'heal' && attempt.revision !== to;
  const isDone = deps.store.applied(stack)?.revision === to && attempt?.operation !== 'rollback' && !isUnfinished;
  const requester = getRequester(rollback);
  const commitId = findVersionCommit(deps, stack, to);
  const restored = findRestoredVersion(deps.state, commitId);
  const text = `${isDone ? 'rolled' : 'to be rolled'} back to ${shortenRevision(commitId)}: ${reason}`;
  const hold = isHeld ? '; no commit ends this rollback' : '';
  return {
    to,
    ...(commitId !== to && { commitId }),
    ...(restored && { restored }),
    isHeld,
    isDone,
    message: nameRestoredVersions(deps.state, `${text}${requester ? ` by ${requester}` : ''}${hold}`),
  };
}
