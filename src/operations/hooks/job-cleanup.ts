// Garbage-collects this controller's hook job containers.
import { removeExpiredJobs } from '../../hooks/expired-jobs.ts';
import type { OperationContext } from '../context.ts';
import { getStacksDir } from '../stack-paths.ts';

/** Removes the finished job containers whose TTL has expired. */
export const removeExpiredHookJobs = ({ deps }: OperationContext, signal: AbortSignal): Promise<readonly string[]> =>
  removeExpiredJobs(deps, getStacksDir(deps.settings.stateDir), signal);
