// Says what a resume has ended and what it has left in place, for the CLI and the dashboard.

import type { Hold } from '../state/applied.ts';

/** What one `resume` does. */
export interface ResumeEffect {
  readonly lifted: readonly Hold[];
  readonly endsRollback: boolean;
  /** What then still keeps the stack from following git. `declared` is a suspension in its stack.yaml. */
  readonly remains?: keyof typeof REMAINING;
}

export const REMAINING = {
  declared: 'stays suspended until `suspend` is removed from its stack.yaml',
  held: 'stays held to protect its data; another resume on the host ends that hold',
  rollback: 'stays rolled back; another resume ends the rollback',
} as const;

export function describeResume(stack: string, { lifted, endsRollback, remains }: ResumeEffect): string {
  const ended = lifted.map(({ kind }) => kind).join(', ');
  if (remains)
    return `${stack} ${ended && remains !== 'declared' ? `is no longer ${ended}, but ` : ''}${REMAINING[remains]}`;
  if (ended) return `${stack} is no longer ${ended}`;
  return endsRollback ? `${stack} is no longer rolled back, and follows git` : `${stack} follows git`;
}
