// Starts a node's due jobs, follows those whose process has exited, and wakes the work that waited for them.
import { asFault } from '../core/fault.ts';
import { listRunningJobs } from '../operations/guards/blocking-states.ts';
import { findBlocker } from '../operations/guards/find-blocker.ts';
import { describeUnfinishedWork } from '../operations/hooks/unfinished-work.ts';
import { getJobStatus, updateJobPause } from '../operations/jobs/job-schedule.ts';
import { isFollowed, isHalfDeployed, resumeJob, runJob } from '../operations/jobs/run-job.ts';
import { isTurnReserved, renewRequestTurn } from '../operations/jobs/wait-for-jobs.ts';
import { listReplacements } from '../operations/lifecycle/replaced-copies.ts';
import { isLocked } from '../state/leases.ts';
import { type FinishedJob, toJobId } from '../state/records/job.ts';
import type { NodeController } from './node-controller.ts';

export interface JobScheduleParts {
  readonly isStackReachable: (stack: string) => boolean;
  /** Returns whether a backup goes before the stack's next slot. */
  readonly offerTurn: (stack: string) => Promise<boolean>;
  readonly refresh: (trigger: string) => void;
}

/** The delay after a job could not be prepared, followed or stopped. */
const RETRY_MS = 30_000;
const TRIGGER = 'job ended';

export class JobSchedule {
  readonly #node: NodeController;
  readonly #parts: JobScheduleParts;
  /** By job ID. */
  readonly #following = new Map<string, Promise<void>>();
  readonly #retryTimes = new Map<string, number>();
  /** Since when each stack has had a running job. */
  readonly #busyStacks = new Map<string, number>();

  constructor(node: NodeController, parts: JobScheduleParts) {
    this.#node = node;
    this.#parts = parts;
  }

  async idle(): Promise<void> {
    await Promise.all(this.#following.values());
  }

  followRunning(): void {
    const { deps, ctx, queue, revision, stop, abort, owns } = this.#node.scope;
    const jobs = listRunningJobs(deps).filter(({ run }) => owns(run.stack));
    for (const running of jobs) {
      const { stack, startedAtMs } = running.run;
      if (!this.#busyStacks.has(stack)) this.#busyStacks.set(stack, startedAtMs);
      if (!isFollowed(deps, running))
        this.#follow(stack, running.action.job.name, () => resumeJob(ctx, running, { signal: abort, detach: stop }));
    }
    for (const [stack, sinceMs] of this.#busyStacks) {
      if (jobs.some(({ run }) => run.stack === stack)) continue;
      this.#busyStacks.delete(stack);
      if (renewRequestTurn(deps, stack, sinceMs)) this.#parts.refresh('request');
      if (this.#isDeployWaiting(stack)) queue.add(stack, TRIGGER);
      else if (!revision.isManaged(stack)) void this.#node.resync.run(TRIGGER);
    }
  }

  /** Does not wait for the jobs. */
  async startDue(): Promise<void> {
    const { deps, ctx, revision, stop, abort, owns } = this.#node.scope;
    const fleet = revision.snapshot?.fleet;
    if (!fleet) return;
    for (const applied of deps.store.allApplied().filter(({ jobs, stack }) => jobs && owns(stack))) {
      const { stack, jobs = [] } = applied;
      const formerId = [...listReplacements(deps)].find(([, replacement]) => replacement === stack)?.[0];
      const due = jobs.filter((job) => {
        if (job.schedule) updateJobPause(deps, fleet, applied, job.name, formerId);
        const { isDue, running } = getJobStatus(deps, applied, job);
        return isDue && !running;
      });
      if (due.length === 0 || this.#hasOtherWork(stack) || (await this.#parts.offerTurn(stack))) continue;
      for (const { name } of due) {
        if (deps.store.applied(stack)?.atMs !== applied.atMs) break;
        // Each start takes the stack's lease for a moment.
        const { promise, resolve: onStart } = Promise.withResolvers<void>();
        const options = { trigger: 'schedule', signal: abort, detach: stop, onStart };
        if (this.#follow(stack, name, () => runJob(ctx, stack, name, options).finally(onStart))) await promise;
      }
    }
  }

  #isDeployWaiting(stack: string): boolean {
    return this.#node.scope.deps.store.conditions(stack).some(({ reason }) => reason === 'WaitingForJob');
  }

  #hasOtherWork(stack: string): boolean {
    const { deps, ctx, queue } = this.#node.scope;
    return (
      isHalfDeployed(deps, stack) ||
      queue.isBusy(stack) ||
      isLocked(deps, stack) ||
      isTurnReserved(deps, stack) ||
      this.#isDeployWaiting(stack) ||
      findBlocker(deps, 'job', { stack }) !== null ||
      describeUnfinishedWork(ctx, stack).length > 0
    );
  }

  /** Returns whether `work` was called. */
  #follow(stack: string, job: string, work: () => Promise<FinishedJob | null>): boolean {
    const { deps, reporter, stop } = this.#node.scope;
    const id = toJobId(stack, job);
    const isDelayed = (this.#retryTimes.get(id) ?? 0) > deps.clock.nowMs();
    if (stop.aborted || isDelayed || this.#following.has(id) || !this.#parts.isStackReachable(stack)) return false;
    const logResult = (result: FinishedJob | null): void => {
      const level = result?.outcome === 'succeeded' ? 'info' : 'warning';
      if (result)
        reporter.log(`job ${job} ${result.outcome}${result.message && `: ${result.message}`}`, { stack, level });
    };
    const delay = (error: unknown): void => {
      if (asFault(error, 'JOB_FAILED').code === 'LOCK_HELD') return;
      this.#retryTimes.set(id, deps.clock.nowMs() + RETRY_MS);
      reporter.logInternalError(`running job ${job} of ${stack}`, error);
    };
    this.#following.set(
      id,
      work()
        .then(logResult, delay)
        .finally(() => this.#following.delete(id)),
    );
    return true;
  }
}
