// Shows why a deploy is waiting. A task that Swarm cannot place may wait for the whole timeout, and the status is
// otherwise only updated when the deploy ends.

import { withDeployInProgress } from '../../core/status/compute-status.ts';
import { type Condition, findCondition } from '../../core/status/condition.ts';
import type { HealthProblem } from '../../core/status/health.ts';
import { isVersionFailure } from '../../core/status/next-step.ts';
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
 * Returns the conditions without the error that the running deploy retries or replaces, or null if there is none. The
 * stored conditions keep that error until the deploy ends, so that its alert and events are not repeated.
 */
export function dropRetriedFailure(
  deps: Dependencies,
  stack: string,
  conditions: readonly Condition[],
): readonly Condition[] | null {
  const ready = findCondition(conditions, 'Ready');
  const attempt = isFailure(ready) ? deps.store.attempt(stack) : null;
  if (!ready || !attempt || attempt.lastFault !== null || !isLocked(deps, stack)) return null;
  const { count, operation, revision } = attempt;
  // A heal of the deployed revision is no retry of the newer one that the status is about.
  const isRetry = revision === ready.revision || (operation === 'rollback' && ready.reason === 'RollbackFailed');
  const isReplacement = isVersionFailure(ready.reason)
    ? operation === 'rollback' || operation === 'update'
    : operation === 'rollback' && ready.reason === 'RolledBack';
  if (!(count > 1 ? isRetry : isReplacement)) return null;
  const work = count > 1 ? `attempt ${count}` : `the ${operation}`;
  return withDeployInProgress(conditions, `${work} is in progress`, deps.clock.nowMs());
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
