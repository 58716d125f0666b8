// Names a request in a heading, and the section that shows its account.
import type { RequestSummary } from './summary.ts';

/** A request that puts a stack under another name reads as `Restore of shop to shop2`. */
export function formatRequestTitle(
  { kind, stacks, targets = [] }: Pick<RequestSummary, 'kind' | 'stacks' | 'targets'>,
  formatName: (name: string) => string = String,
): string {
  if (kind === null) return 'Request';
  const join = (names: readonly string[]): string => names.map((name) => formatName(name)).join(', ');
  if (targets.length === 0) return `${kind} of ${join(stacks)}`;
  const sources = stacks.filter((stack) => !targets.includes(stack));
  if (sources.length === 0 || kind === 'Recover') return `${kind} of ${join(targets)}`;
  return `${kind} of ${join(sources)} to ${join(targets)}`;
}

export function getAccountTitle({ isFinished, state }: Pick<RequestSummary, 'isFinished' | 'state'>): string {
  if (!isFinished) return 'What it does';
  return state === 'succeeded' ? 'The plan that ran' : 'The plan that did not finish';
}
