// Counts the changes in a plan.

import type { Change } from '../../core/diff/change.ts';
import type { PlanOutline } from './plan-outline.ts';

const CHANGE_VERBS = [
  'create',
  'recreate',
  'start',
  'restart',
  'signal',
  'unpause',
  'rename',
  'reconnect',
  'update',
  'remove',
  'uninstall',
];

const toChangeVerb = (change: Change): string =>
  change.repair === 'remove-network'
    ? 'remove'
    : change.repair === 'connect' || change.repair === 'disconnect'
      ? 'reconnect'
      : change.repair;

/** Counts the plan's changes by verb, in display order. */
export function countChanges(view: PlanOutline): ReadonlyMap<string, number> {
  const counts = new Map<string, number>();
  const add = (verb: string, count: number): void => {
    if (count > 0) counts.set(verb, (counts.get(verb) ?? 0) + count);
  };
  for (const stack of view.work) for (const change of stack.diff.changes) add(toChangeVerb(change), 1);
  const postponed = view.handovers.filter(({ successor }) => !willDeploy(view, successor)).length;
  add('uninstall', view.prunePlan.guard === null ? view.prunePlan.removable.length - postponed : 0);
  return new Map([...counts].sort(([a], [b]) => CHANGE_VERBS.indexOf(a) - CHANGE_VERBS.indexOf(b)));
}

export const willDeploy = ({ work }: PlanOutline, stack: string): boolean => work.some(({ name }) => name === stack);

/** Returns true if the plan changes anything on the engine, as opposed to only recording deploys. */
export function hasChanges(view: PlanOutline): boolean {
  return countChanges(view).size > 0 || view.interrupted.size > 0;
}

export const hasWork = (view: PlanOutline): boolean => view.work.length > 0 || hasChanges(view);
