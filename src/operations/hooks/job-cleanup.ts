// Garbage-collects this controller's hook job containers.
import { findContainerJob, flattenActions } from '../../core/hook/action.ts';
import type { HookState } from '../../core/hook/run-state.ts';
import { removeExpiredJobs } from '../../hooks/expired-jobs.ts';
import type { OperationContext } from '../context.ts';
import { getStacksDir } from '../stack-paths.ts';

const awaitsExpiringJob = ({ actions, current, ended }: HookState): boolean =>
  !ended &&
  flattenActions(actions).some(
    (action) => action.id === current?.id && typeof findContainerJob(action)?.ttlMs === 'number',
  );

/** Removes the finished job containers whose TTL has expired, unless a hook has yet to read the result of one. */
export async function removeExpiredHookJobs(
  { deps }: OperationContext,
  signal: AbortSignal,
): Promise<readonly string[]> {
  if (deps.state.hookJournal.all().some(awaitsExpiringJob)) return [];
  return removeExpiredJobs(deps, getStacksDir(deps.settings.stateDir), signal);
}
