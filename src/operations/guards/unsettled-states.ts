// Detects the states in which unfinished work makes it unsafe to run an unattended job on a stack.
import type { OpenPhase } from '../../core/hook/open-phase.ts';
import { isCleanupDue } from '../../core/hook/run-state.ts';
import { isStartOwed } from '../../state/stops.ts';
import type { Dependencies } from '../dependencies.ts';

/**
 * Whether an unfinished deploy has changed the stack or completed hooks, so that a job of the deployed version could
 * meet the data or the files of a newer one.
 */
export function isHalfDeployed({ store }: Dependencies, stack: string): boolean {
  const attempt = store.attempt(stack);
  if (attempt === null || attempt.operation === 'heal') return false;
  return attempt.touched === true || attempt.completedPhases.length > 0;
}

/** Whether an interrupted or superseded deploy has started containers whose time to become healthy still runs. */
export function mayStillMigrate(deps: Dependencies, stack: string, timeoutMs: number): boolean {
  const attempt = deps.store.attempt(stack);
  if (!attempt?.touched || attempt.lastFault || attempt.operation === 'heal') return false;
  const changedAtMs = Object.values(deps.state.stack.health.get(stack)?.unproven ?? {}).map(({ sinceMs }) => sinceMs);
  return Math.abs(deps.clock.nowMs() - Math.max(attempt.startedAtMs, ...changedAtMs)) < timeoutMs;
}

/** Whether the post hooks that an operation still owes should run now, and no running request will run them. */
export const isPhaseDue = ({ state, clock }: Dependencies, { request, retryAtMs }: OpenPhase): boolean =>
  retryAtMs <= clock.nowMs() && (request === undefined || state.request.intents.get(request) === null);

/** Whether hooks have yet to end, or services that a backup or restart has stopped have yet to start. */
export function hasUnfinishedWork(deps: Dependencies, stack: string): boolean {
  const { hookJournal, stack: records } = deps.state;
  return (
    isStartOwed(deps, stack) ||
    records.openPhases.list(`${stack}/`).some((phase) => isPhaseDue(deps, phase)) ||
    hookJournal
      .all()
      .some((state) => state.run.stack === stack && (state.ended?.outcome !== 'restoreFailed' || isCleanupDue(state)))
  );
}
