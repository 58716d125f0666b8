// Shows why a deploy is waiting. A task that Swarm cannot place may wait for the whole timeout, and the status is
// otherwise only updated when the deploy ends.

import { withDeployInProgress } from '../../core/status/compute-status.ts';
import { type Condition, findCondition } from '../../core/status/condition.ts';
import type { HealthProblem } from '../../core/status/health.ts';
import { isFailure } from '../../core/status/status-events.ts';
import { isLocked } from '../../state/leases.ts';
import type { Dependencies } from '../dependencies.ts';

/** Returns a function to call with the problems of each observation. It reports only those of Swarm tasks. */
export function createWaitReporter(
  { store }: Dependencies,
  stack: string,
  note: (line: string) => void,
): (problems: readonly HealthProblem[]) => void {
  const noted = new Set<string>();
  let shown = '';
  return (problems) => {
    const messages = problems.filter(({ taskId }) => taskId !== undefined).map(({ message }) => message);
    const message = messages.join('; ');
    if (message === '' || message === shown) return;
    shown = message;
    for (const line of messages) {
      if (!noted.has(line)) note(line);
      noted.add(line);
    }
    showMessage(store, stack, message, ({ reason }) => reason === 'Progressing');
  };
}

/** Returns a function that says why a newer commit waits, and how to end that if the job hangs. */
export function createJobReporter(
  { store }: Dependencies,
  stack: string,
  note: (line: string) => void,
): (job: string, cure: string) => void {
  let shown = '';
  return (job, cure) => {
    const message = `a newer commit waits for ${job}, which may be changing data; if it hangs, ${cure}`;
    if (message === shown) return;
    shown = message;
    note(message);
    showMessage(store, stack, message, ({ type, reason }) => type === 'Reconciling' || reason === 'Progressing');
  };
}

/** Replaces the message of a deploy that is in progress. */
export const showProgress = ({ store }: Dependencies, stack: string, message: string): void =>
  showMessage(store, stack, message, ({ reason }) => reason === 'Progressing');

/**
 * Returns the conditions without the error of the attempt before the running one, or null if no retry runs. The stored
 * conditions keep that error until the retry ends, so that its alert and events are not repeated.
 */
export function dropRetriedFailure(
  deps: Dependencies,
  stack: string,
  conditions: readonly Condition[],
): readonly Condition[] | null {
  const ready = findCondition(conditions, 'Ready');
  const attempt = isFailure(ready) ? deps.store.attempt(stack) : null;
  if (!attempt || attempt.lastFault !== null || attempt.count === 1) return null;
  // A heal of the deployed revision is no retry of the newer one that the status is about.
  const isRollback = attempt.operation === 'rollback' && ready?.reason === 'RollbackFailed';
  if ((attempt.revision !== ready?.revision && !isRollback) || !isLocked(deps, stack)) return null;
  return withDeployInProgress(conditions, `attempt ${attempt.count} is in progress`, deps.clock.nowMs());
}

function showMessage(
  store: Dependencies['store'],
  stack: string,
  message: string,
  isSelected: (condition: Condition) => boolean,
): void {
  const conditions = store.conditions(stack);
  store.putConditions(
    stack,
    conditions.map((condition) => (isSelected(condition) ? { ...condition, message } : condition)),
  );
}
