// Garbage-collects this controller's hook job containers.
import { sweepJobs } from '../../hooks/expired-jobs.ts';
import { homeOf } from '../resolve/paths.ts';
import type { Workbench } from '../workbench.ts';

/** Removes the finished job containers whose TTL has expired. */
export const sweepHookJobs = ({ house: deps }: Workbench, signal: AbortSignal): Promise<readonly string[]> =>
  sweepJobs(deps, homeOf(deps.settings.stateDir), signal);
