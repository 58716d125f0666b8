// The data that several parts of the stack page share.
import type { HookRunSummary } from '../../../../src/app/hooks/runs.ts';
import type { Refusals } from '../../../../src/app/serving/refusals.ts';
import type { StackStatus } from '../../../../src/app/stacks/details.ts';
import type { StackOverview } from '../../../../src/app/stacks/overview.ts';
import type { StackServices } from '../../../../src/app/stacks/services.ts';
import { stackPath } from '../../api/client.ts';
import { useApi } from '../../api/queries.ts';
import type { Actions } from './use-actions.ts';

export interface TabProps {
  readonly stack: string;
  readonly status: StackStatus;
  readonly item: string | undefined;
  readonly actions: Actions;
}

/** Containers, runs and hooks change without an event. */
export const POLL_MS = 5_000;

/** It includes the status of other stacks, so a change of any stack reloads it. */
export const useOverview = (stack: string) => useApi<StackOverview>(stackPath(stack, 'overview'));

export const useServices = (stack: string) =>
  useApi<StackServices>(stackPath(stack, 'services'), { live: stack, pollMs: POLL_MS });

export const useRefusals = (stack: string) =>
  useApi<Refusals>(stackPath(stack, 'refusals'), { live: stack, pollMs: POLL_MS });

export const useHookRuns = (stack: string) =>
  useApi<readonly HookRunSummary[]>(stackPath(stack, 'hook-runs'), { live: stack, pollMs: POLL_MS });
