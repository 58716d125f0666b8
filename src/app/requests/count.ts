// Counts the requests that wait for someone, from the stored state alone, so that every page can ask often.
import { isTerminal } from '../../core/request/lifecycle.ts';
import type { OperationContext } from '../../operations/context.ts';
import { listOpenPullRequests } from '../../operations/pull-requests/follow.ts';

export interface RequestCounts {
  /** The requests that lack approvals, or whose pull request is not merged yet. */
  readonly waiting: number;
}

export function countRequests({ deps }: OperationContext): RequestCounts {
  const snapshots = deps.trust?.ledger?.snapshots() ?? [];
  const unmerged = listOpenPullRequests(deps).flatMap(({ requests = [] }) => requests.map(({ summary }) => summary.id));
  const waiting = new Set(unmerged);
  for (const { id, state } of snapshots)
    if (state === 'awaitingApprovals') waiting.add(id);
    else if (isTerminal(state)) waiting.delete(id);
  return { waiting: waiting.size };
}
