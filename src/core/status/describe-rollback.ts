// Warns that a rollback does not undo the newest push, for the CLI and the dashboard.

import type { CommitSummary } from '../state/revision.ts';
import { shortenRevision } from './format-condition.ts';
import type { WaitingChange } from './summary-facts.ts';

interface RollbackFacts {
  readonly from: CommitSummary;
  readonly isUndeployed: boolean;
  readonly waiting?: WaitingChange | undefined;
  readonly leavesHealthy?: boolean | undefined;
}

/** Returns null if no change waits, or if the rollback undoes a deploy that has failed. */
export function describeUndeployedPush({ from, isUndeployed, waiting, leavesHealthy }: RollbackFacts): string | null {
  if (!waiting || isUndeployed) return null;
  const push = `commit ${shortenRevision(waiting.commit.id)} ${waiting.state === 'invalid' ? 'is invalid, and was' : 'was'} never deployed`;
  const running = `${shortenRevision(from.id)} still runs${leavesHealthy ? ' and is healthy' : ''}`;
  return `${push}; ${running}, and this rollback replaces it with another version`;
}
