// Adds to a message what changed and what the health check printed, so that its reader need not look them up.

import { waitAtMost } from '../../core/async/race.ts';
import { ignoreFault } from '../../core/fault.ts';
import type { Draft, Problem } from '../../core/notify/problem.ts';
import type { Dispatch } from '../../core/notify/track-problems.ts';
import { type CommitSummary, formatCommit, formatRestored } from '../../core/state/revision.ts';
import type { Reason } from '../../core/status/condition.ts';
import type { RunRecord } from '../../core/status/event.ts';
import { shortenRevision } from '../../core/status/format-condition.ts';
import { isServiceFailure } from '../../core/status/next-step.ts';
import {
  formatCauses,
  isByValues,
  listOutsideCauses,
  mayBeByCommit,
  type RunCause,
} from '../../core/status/run-cause.ts';
import type { StatusSummary } from '../../core/status/summary.ts';
import type { Dependencies } from '../../operations/dependencies.ts';
import { findLastDeploy } from '../../operations/reconcile/deploy-causes.ts';
import { readHealthRecord } from '../../operations/reconcile/health-record.ts';
import { findLastChange, formatImageChanges, listImageChanges } from '../../operations/source/last-change.ts';
import { readSummary } from '../../operations/status/read-summary.ts';
import { listChangingRuns } from '../../state/live-runs.ts';
import { findRestoredVersion, nameRestoredVersions } from '../../state/restored-revisions.ts';
import type { ControllerScope } from '../scope.ts';

const COMMIT_TIMEOUT_MS = 5_000;

/** The events that a commit causes without a deploy. */
const COMMIT_REASONS: readonly string[] = ['HoldEnded', 'RollbackEnded', 'RetentionTightened'];

/** What is known about the change behind a message. */
interface Origin {
  readonly causes?: readonly RunCause[] | undefined;
  readonly commit?: CommitSummary | null;
  /** Whether `commit` has caused what the message reports. Otherwise it is only the stack's last change. */
  readonly isCause?: boolean;
  /** The stack's summary, for a message about a failure or an outage. */
  readonly summary?: StatusSummary;
}

/**
 * Adds to each message what changed its stack, and the health check's output. If the search for a commit does not end
 * in time, the message names the commit that it had reached, or none. `problems` are those from before the messages.
 */
export async function addCauses(
  scope: ControllerScope,
  dispatches: readonly Dispatch[],
  problems: ReadonlyMap<string, Problem>,
): Promise<readonly Dispatch[]> {
  const { deps } = scope;
  const origins = new Map<Dispatch, Origin>();
  const searches = dispatches
    .filter(({ draft }) => draft.revision !== undefined)
    .map((item) =>
      findOrigin(scope, item.draft, problems.get(item.problem ?? ''), (found) => origins.set(item, found)),
    );
  if (searches.length > 0) await waitAtMost(deps.clock, COMMIT_TIMEOUT_MS, Promise.allSettled(searches));
  return dispatches.map((item) => ({ ...item, draft: addCause(deps, item.draft, origins.get(item) ?? {}) }));
}

/** Returns the deploy that a message reports, or for an outage the one that made the running version. */
function findReportedDeploy(deps: Dependencies, draft: Draft, problem: Problem | undefined): RunRecord | undefined {
  const { stack, topic, status, reason, revision } = draft;
  if (stack === undefined) return undefined;
  const run = findLastDeploy(deps, stack);
  const hasSucceeded = run?.outcome === 'succeeded';
  // A rolled back stack gets new values at its old commit, and their failure is reported as an outage.
  if (isByValues(run?.causes) && (topic === 'health' || topic === 'drift')) return run;
  if (topic === 'health') return status === 'firing' && hasSucceeded ? run : undefined;
  if (topic !== 'deploy' || !run) return undefined;
  const followsFailure = isServiceFailure(reason as Reason) || reason === 'RolledBack' || reason === 'RollbackFailed';
  const isSameFailure = run.revision === revision || (followsFailure && isByValues(run.causes));
  if (status === 'firing') return !hasSucceeded && isSameFailure ? run : undefined;
  const endsProblem = problem !== undefined && run.endedAtMs >= problem.sinceMs;
  return hasSucceeded && (reason === 'Deployed' || endsProblem) ? run : undefined;
}

/** Calls `keep` with each result that is better than the one before. */
async function findOrigin(
  scope: ControllerScope,
  draft: Draft,
  problem: Problem | undefined,
  keep: (origin: Origin) => void,
): Promise<void> {
  const { stack, topic, reason, status } = draft;
  let origin: Origin = {};
  await findChange(scope, draft, problem, (found) => {
    origin = found;
    keep(found);
  });
  if (stack === undefined || status !== 'firing' || (topic !== 'deploy' && topic !== 'health')) return;
  const summary = await readSummary(scope.ctx, stack);
  // The stack may have moved on since the message was drafted.
  if (summary.problem?.reason !== reason) return;
  const { failed, waiting } = summary;
  // The revision of the message is git's newest, which may be a fix that waits behind a rollback.
  const isRejected = failed?.state === 'rolled-back' || failed?.state === 'rollback-due';
  const isPassed = topic === 'deploy' && waiting?.state === 'valid' && isRejected;
  keep({ ...origin, ...(isPassed && { commit: failed.commit, isCause: true }), summary });
}

async function findChange(
  { deps, ctx, revision: active }: ControllerScope,
  draft: Draft,
  problem: Problem | undefined,
  keep: (origin: Origin) => void,
): Promise<void> {
  const { stack = '', revision = '', topic, reason, status } = draft;
  const run = findReportedDeploy(deps, draft, problem);
  const causes = run?.causes;
  keep({ causes });
  if (causes?.length && listOutsideCauses(causes).length === causes.length) return;
  const commit = await findLastChange(ctx, active.snapshot?.fleet, stack, revision, (commit) =>
    keep({ causes, commit }),
  );
  keep({ causes, commit });
  if (!commit || commit.restored) return;
  const isByDeploy = topic === 'deploy' && run !== undefined && mayBeByCommit(causes);
  if (isByDeploy || stack === '' || COMMIT_REASONS.includes(reason)) return keep({ causes, commit, isCause: true });
  if (topic !== 'deploy') return;
  // Without a deploy, as when the stack is invalid, only a commit that has never been applied can be the cause.
  const applied = deps.store.applied(stack)?.revision;
  const isApplied = applied !== undefined && (await deps.source.descends(applied, commit.id).catch(ignoreFault));
  keep(isApplied && status === 'firing' ? { causes } : { causes, commit, isCause: !isApplied });
}

function addCause(deps: Dependencies, draft: Draft, { causes, commit, isCause, summary }: Origin): Draft {
  const { waiting, nextStep } = summary ?? {};
  const healthCheck = findHealthCheck(deps, draft);
  const restored = findRestoredVersion(deps.state, draft.revision);
  const values = listOutsideCauses(causes).filter(({ kind }) => kind !== 'image');
  // The health check's output comes last, because a receiver's length limit cuts off the end of a message.
  const lines = [
    nameRestoredVersions(deps.state, draft.message),
    values.length > 0 && `${draft.topic === 'deploy' ? 'changed' : 'last change'}: ${formatCauses(values)}`,
    ...listImages(deps, draft).map((change) => `image ${change}`),
    restored ? `restored from ${formatRestored(restored)}` : commit && describeCommit(commit, isCause),
    commit?.url,
    waiting && waiting.commit.id !== commit?.id && `waiting: ${describeCommit(waiting.commit, true)}`,
    // The message of a hold has its cure already.
    nextStep && nextStep.action !== 'accept' && `next: ${nextStep.help}`,
    healthCheck && `the health check printed:\n${healthCheck}`,
  ];
  const message = lines.filter(Boolean).join('\n');
  return { ...draft, message, ...(restored && { restored }), ...(commit && { commit }), ...(causes && { causes }) };
}

/** An author is named only for a commit that is the cause. */
const describeCommit = (commit: CommitSummary, isCause = false): string =>
  isCause
    ? `commit ${shortenRevision(commit.id)}: ${formatCommit(commit)}`
    : `last changed in commit ${shortenRevision(commit.id)}: ${commit.subject}`;

function listImages(deps: Dependencies, { stack, topic, reason, status }: Draft): readonly string[] {
  if (stack === undefined || status === 'resolved') return [];
  if (topic === 'health' || reason === 'Deployed') return listImageChanges(deps, stack);
  const updates = topic === 'deploy' ? deps.store.attempt(stack)?.imageUpdates : undefined;
  return formatImageChanges(deps.store.applied(stack)?.images ?? {}, updates ?? {});
}

function findHealthCheck(deps: Dependencies, { stack, topic, reason, status }: Draft): string | undefined {
  if (stack === undefined || status !== 'firing') return undefined;
  if (topic === 'health') return readHealthRecord(deps, stack).outage?.healthCheck;
  if (topic !== 'deploy' || !['Unhealthy', 'RolledBack', 'RollbackFailed'].includes(reason)) return undefined;
  // A rollback or a retry may have followed the run that failed.
  return listChangingRuns(deps.store, { stack, limit: 2 }).find(({ outcome }) => outcome === 'failed')?.healthCheck;
}
