// Decides which services stay scaled down between a `pre_deploy` hook and the deploy, so that their old version never
// sees the migrated data.
import { flattenActions, getDefinition, type HookAction } from './action.ts';
import type { HookState } from './run-state.ts';

/** Returns the services that are not scaled back now, with their original counts. */
export function listKeptStopped(state: HookState): Readonly<Record<string, number>> {
  if (!leadsToDeploy(state)) return {};
  return Object.fromEntries(
    Object.entries(state.captured)
      .filter(
        ([name, { aim, count, isReleased }]) => aim < count && !isReleased && state.services?.replaced.includes(name),
      )
      .map(([name, { count }]) => [name, count]),
  );
}

function leadsToDeploy({ ending, actions, records }: HookState): boolean {
  if (ending !== 'superseded') return ending !== 'failed' && ending !== 'cancelled';
  // A newer commit has superseded the hook. That does not undo a migration, so the services stay down if the last `job`
  // or `exec` action has succeeded, or if the sequence has halted.
  const last = flattenActions(actions).findLast((action) => getDefinition(action).mayMigrate);
  return records.some(({ id, result }) => result === 'halted' || (id === last?.id && result === 'done'));
}

/** Whether the actions would fail if the service were stopped from the start. */
export const needsRunningService = (actions: readonly HookAction[], service: string): boolean =>
  flattenActions(actions).some((action) => getDefinition(action).needsRunning(action, service));
