// Says what a resume has ended and what it has left in place, for the CLI and the dashboard.

import type { Hold } from '../state/applied.ts';
import type { CommitSummary } from '../state/revision.ts';
import { shortenRevision } from './format-condition.ts';

/** What one `resume` does. */
export interface ResumeEffect {
  readonly lifted: readonly Hold[];
  readonly endsRollback: boolean;
  /** What then still keeps the stack from following git. `declared` is a suspension in its stack.yaml. */
  readonly remains?: keyof typeof REMAINING;
  /** The change that waits, if its deploy is next and will end the rollback that remains. */
  readonly deploys?: CommitSummary;
}

export const REMAINING = {
  declared: 'stays suspended until `suspend` is removed from its stack.yaml',
  held: 'stays held to protect its data; another resume on the host ends that hold',
  rollback: 'stays rolled back; another resume ends the rollback',
} as const;

export const describeNextDeploy = ({ id }: CommitSummary): string =>
  `the waiting commit ${shortenRevision(id)} is next, and its deploy will end the rollback`;

export function describeResume(stack: string, { lifted, endsRollback, remains, deploys }: ResumeEffect): string {
  const ended = lifted.map(({ kind }) => kind).join(', ');
  if (deploys) return `${stack} ${ended ? `is no longer ${ended}` : 'follows git'}; ${describeNextDeploy(deploys)}`;
  if (remains)
    return `${stack} ${ended && remains !== 'declared' ? `is no longer ${ended}, but ` : ''}${REMAINING[remains]}`;
  if (ended) return `${stack} is no longer ${ended}`;
  return endsRollback ? `${stack} is no longer rolled back, and follows git` : `${stack} follows git`;
}
