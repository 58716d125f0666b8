// Decides what other work does about a stack's running jobs: it goes ahead regardless, stops them, or waits for them
// and goes before their next scheduled run.

import { isActionFixed } from '../../core/diff/job-fixes.ts';
import { renderHooks, withJobsAsTest } from '../../core/render/hooks.ts';
import { formatSince } from '../../core/status/activity.ts';
import { toJobId } from '../../state/records/job.ts';
import type { OperationContext } from '../context.ts';
import type { Dependencies } from '../dependencies.ts';
import { BLOCKING_STATES, listRunningJobs } from '../guards/blocking-states.ts';
import { cancelActivity } from '../guards/with-activity.ts';
import { type EvaluatedStack, getDeployKind } from '../resolve/evaluated-stack.ts';
import { endTurn, reserveTurn } from './job-turns.ts';
import { isFollowed, resumeJob } from './run-job.ts';

const POLL_MS = 1_000;

/** Whether the deploy goes ahead while jobs run. Heals, rollbacks and the deploys of a failing stack do. */
export const overtakesJobs = ({ store }: Dependencies, evaluated: EvaluatedStack): boolean =>
  getDeployKind(evaluated) === 'heal' ||
  evaluated.attempt !== null ||
  evaluated.rolledBackFrom !== null ||
  evaluated.health.state === 'failed' ||
  store
    .conditions(evaluated.name)
    .some(({ type, status, reason }) => type === 'Healthy' && status === 'False' && reason !== 'Stopped');

/** Cancels the running jobs that the new commit changes, because a job that hangs must not hold up its own fix. */
export function stopCorrectedJobs(
  deps: Dependencies,
  { stack, snapshot, rolledBackFrom, attempt }: EvaluatedStack,
): void {
  // Cancel nothing for a rollback, whose jobs come from an older commit. Nor for a repeated deploy of the same commit,
  // because one that keeps failing would cancel every run.
  if (rolledBackFrom || attempt?.revision === snapshot.revision.commit) return;
  for (const { run, action, scripts } of listRunningJobs(deps, stack.name)) {
    const kept = Object.keys(stack.jobs).filter((name) => name === action.job.name);
    const { actions } = renderHooks(withJobsAsTest(stack, kept), snapshot.fleet.stacks, 'test');
    if (isActionFixed(action, { files: scripts }, { actions, files: stack.files }))
      cancelActivity(
        deps,
        { id: toJobId(stack.name, action.job.name), instance: run.id },
        { by: 'remedy', message: 'a newer commit changes the job' },
      );
  }
}

/**
 * Waits until none of the stacks runs a job, and returns a function that lets scheduled runs start again. It takes over
 * the jobs whose Windlass process has exited, because there may be no controller to do that.
 */
export async function waitForJobs(
  ctx: OperationContext,
  stacks: readonly string[],
  { signal, note }: { readonly signal: AbortSignal; readonly note?: ((line: string) => void) | undefined },
): Promise<() => void> {
  const { deps } = ctx;
  const endTurns = (): void => {
    for (const stack of stacks) endTurn(deps, stack, 'command');
  };
  const announced = new Set<string>();
  for (;;) {
    for (const stack of stacks) reserveTurn(deps, stack, 'command');
    const running = listRunningJobs(deps).find(({ run }) => stacks.includes(run.stack));
    if (!running) return endTurns;
    const { id, stack, job, startedAtMs } = running.run;
    if (!announced.has(id))
      note?.(`waiting for job ${job} of ${stack}, which has been running ${formatSince(startedAtMs)}`);
    announced.add(id);
    if (isFollowed(deps, running)) await deps.clock.sleep(POLL_MS, signal);
    else await resumeJob(ctx, running, { signal: new AbortController().signal, detach: signal });
  }
}

/** Returns why a running job keeps a request from starting, or null. Call it under the leases of the stacks. */
export function findJobBeforeRequest(deps: Dependencies, stacks: readonly string[]): string | null {
  const [reason = null] = stacks.flatMap((stack) => BLOCKING_STATES.job(deps, { stack })?.reason ?? []);
  for (const stack of stacks)
    if (reason === null) endTurn(deps, stack, 'request');
    else reserveTurn(deps, stack, 'request');
  return reason;
}
