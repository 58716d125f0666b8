// Adds to a message what changed and what the health check printed, so that its reader need not look them up.

import { waitAtMost } from '../../core/async/race.ts';
import type { Draft } from '../../core/notify/problem.ts';
import { type CommitSummary, formatCommit } from '../../core/state/revision.ts';
import { shortenRevision } from '../../core/status/format-condition.ts';
import type { Dependencies } from '../../operations/dependencies.ts';
import { readHealthRecord } from '../../operations/reconcile/health-record.ts';
import { findLastChange, formatImageChanges, listImageChanges } from '../../operations/source/last-change.ts';
import { listChangingRuns } from '../../state/live-runs.ts';
import type { ControllerScope } from '../scope.ts';

const COMMIT_TIMEOUT_MS = 5_000;

/**
 * Adds to each message the commit that last changed its stack, the changed images and the health check's output. If the
 * search for that commit does not end in time, the message names the commit that it had reached, or none.
 */
export async function addCauses<T extends { readonly draft: Draft }>(
  { deps, ctx, revision: active }: ControllerScope,
  items: readonly T[],
): Promise<readonly T[]> {
  const commits = new Map<Draft, CommitSummary | null>();
  const read = async (draft: Draft): Promise<void> => {
    const { stack = '', revision = '' } = draft;
    const keep = (commit: CommitSummary | null): void => void commits.set(draft, commit);
    keep(await findLastChange(ctx, active.snapshot?.fleet, stack, revision, keep));
  };
  const drafts = items.map(({ draft }) => draft).filter(({ revision }) => revision !== undefined);
  if (drafts.length > 0) await waitAtMost(deps.clock, COMMIT_TIMEOUT_MS, Promise.allSettled(drafts.map(read)));
  return items.map((item) => ({ ...item, draft: addCause(deps, item.draft, commits.get(item.draft)) }));
}

function addCause(deps: Dependencies, draft: Draft, commit: CommitSummary | null | undefined): Draft {
  const healthCheck = findHealthCheck(deps, draft);
  // The health check's output comes last, because a receiver's length limit cuts off the end of a message.
  const lines = [
    draft.message,
    ...listImages(deps, draft).map((change) => `image ${change}`),
    commit && `commit ${shortenRevision(commit.id)}: ${formatCommit(commit)}`,
    commit?.url,
    healthCheck && `the health check printed:\n${healthCheck}`,
  ];
  return { ...draft, message: lines.filter(Boolean).join('\n'), ...(commit ? { commit } : {}) };
}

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
