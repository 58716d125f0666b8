// Starts a node's jobs when their schedule says so, and resumes the running jobs whose Windlass process has exited.
// Each job has its own lane in the scheduler, so it does not queue behind another job.
import { Fault } from '../../core/fault.ts';
import { listRunningJobs } from '../../operations/guards/blocking-states.ts';
import { findBlocker } from '../../operations/guards/find-blocker.ts';
import { getJobStatus, updateJobPause } from '../../operations/jobs/job-schedule.ts';
import { isDeployWaiting, mustYieldTurn, renewRequestTurn } from '../../operations/jobs/job-turns.ts';
import { isFollowed, resumeJob, runJob } from '../../operations/jobs/run-job.ts';
import { listReplacements } from '../../operations/lifecycle/replaced-copies.ts';
import { listAwaitedData } from '../../operations/start-check/record-hold.ts';
import { type FinishedJob, toJobId } from '../../state/records/job.ts';
import type { NodeController } from '../node-controller.ts';
import type { DueRun, DueWork } from './due-loop.ts';

export interface JobParts {
  /** Whether the stack can be reached and is not being recovered. */
  readonly isAvailable: (stack: string) => boolean;
  readonly refresh: (trigger: string) => void;
}

const TRIGGER = 'job ended';

/**
 * Takes over the running jobs that no Windlass process watches. When a stack's last job has ended, it also wakes the
 * deploy or request that waited for that.
 */
export function followJobs({ scope, resync }: NodeController, { isAvailable, refresh }: JobParts): DueWork {
  const { deps, ctx, queue, revision, stop, abort, owns } = scope;
  /** Since when each stack has had a running job. */
  const busyStacks = new Map<string, number>();
  return {
    listMs: 1_000,
    async listDue() {
      const jobs = listRunningJobs(deps).filter(({ run }) => owns(run.stack));
      for (const { run } of jobs) if (!busyStacks.has(run.stack)) busyStacks.set(run.stack, run.startedAtMs);
      for (const [stack, sinceMs] of busyStacks) {
        if (jobs.some(({ run }) => run.stack === stack)) continue;
        busyStacks.delete(stack);
        if (renewRequestTurn(deps, stack, sinceMs)) refresh('request');
        if (isDeployWaiting(deps, stack)) queue.add(stack, TRIGGER);
        else if (!revision.isManaged(stack)) void resync.run(TRIGGER);
      }
      return jobs
        .filter((running) => !isFollowed(deps, running))
        .map((running) => ({
          ...describeRun(scope, running.run.stack, running.action.job.name, () =>
            resumeJob(ctx, running, { signal: abort, detach: stop }),
          ),
          mayStart: () => isAvailable(running.run.stack),
        }));
    },
  };
}

export function scheduleJobs({ scope }: NodeController, { isAvailable }: JobParts): DueWork {
  const { deps, ctx, revision, stop, abort, owns } = scope;
  /** Each start takes the stack's lease for a moment, so the starts of one stack wait for each other. */
  const lastStarts = new Map<string, Promise<void>>();
  /** The jobs that the start check has held. The hold has its own alert, and they stay due until it ends. */
  const held = new Set<string>();
  const waitsForData = (stack: string, job: string): boolean => {
    const id = toJobId(stack, job);
    if (held.has(id) && listAwaitedData(deps, stack).length === 0) held.delete(id);
    return held.has(id);
  };
  const isDue = (stack: string, name: string): boolean => {
    const applied = deps.store.applied(stack);
    const job = applied?.jobs?.find((candidate) => candidate.name === name);
    const status = applied && job && getJobStatus(deps, applied, job);
    return status?.isDue === true && !status.running && !waitsForData(stack, name);
  };
  const start = async (stack: string, name: string): Promise<FinishedJob | null> => {
    const previous = lastStarts.get(stack);
    const { promise, resolve: onStart } = Promise.withResolvers<void>();
    lastStarts.set(stack, promise);
    try {
      await previous;
      if (stop.aborted || !isDue(stack, name)) return null;
      return await runJob(ctx, stack, name, { trigger: 'schedule', signal: abort, detach: stop, onStart });
    } catch (error) {
      if (!(error instanceof Fault) || error.code !== 'DATA_LEFT_BEHIND') throw error;
      held.add(toJobId(stack, name));
      scope.reporter.log(`job ${name} waits: ${error.message}`, { stack, level: 'warning' });
      return null;
    } finally {
      onStart();
    }
  };
  const toRun = (stack: string, job: string): DueRun => ({
    ...describeRun(scope, stack, job, () => start(stack, job)),
    stack,
    mayStart: () =>
      isAvailable(stack) && findBlocker(deps, 'scheduled-job', { stack }) === null && !mustYieldTurn(deps, stack, job),
  });
  return {
    listMs: 1_000,
    async listDue() {
      const fleet = revision.snapshot?.fleet;
      if (!fleet) return [];
      const deployed = deps.store.allApplied().filter(({ jobs, stack }) => jobs && owns(stack));
      return deployed.flatMap((applied) => {
        const { stack, jobs = [] } = applied;
        const formerId = [...listReplacements(deps)].find(([, replacement]) => replacement === stack)?.[0];
        const names = jobs.filter(({ schedule }) => schedule).map(({ name }) => name);
        for (const name of names) updateJobPause(deps, fleet, applied, name, formerId);
        return names.filter((name) => isDue(stack, name)).map((name) => toRun(stack, name));
      });
    },
  };
}

function describeRun(
  { reporter }: NodeController['scope'],
  stack: string,
  job: string,
  work: () => Promise<FinishedJob | null>,
): Pick<DueRun, 'id' | 'lane' | 'run'> {
  return {
    id: `running job ${job} of ${stack}`,
    lane: `job ${toJobId(stack, job)}`,
    async run() {
      const result = await work();
      if (!result) return;
      const level = result.outcome === 'succeeded' ? 'info' : 'warning';
      reporter.log(`job ${job} ${result.outcome}${result.message && `: ${result.message}`}`, { stack, level });
    },
  };
}
