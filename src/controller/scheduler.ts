// Starts all work that stacks schedule: image checks, backups, drills and jobs. core/status/schedule.ts says what is due.

import type { Log } from '../core/status/log-entry.ts';
import { BackupSchedule } from './backup-schedule.ts';
import { DrillSchedule } from './drill-schedule.ts';
import { runDueImageChecks } from './image-schedule.ts';
import { JobSchedule } from './job-schedule.ts';
import type { NodeController } from './node-controller.ts';
import type { Nodes } from './nodes.ts';
import type { ControllerScope } from './scope.ts';
import { poll } from './watch/poll.ts';

const CHECK_MS = 30_000;
/** A job is expected at its minute. */
const JOB_CHECK_MS = 1_000;

export class Scheduler {
  readonly backups: BackupSchedule;
  readonly drills: DrillSchedule;
  readonly jobs: ReadonlyMap<NodeController, JobSchedule>;
  readonly #scope: ControllerScope;

  constructor(scope: ControllerScope, nodes: Nodes, log: Log, refresh: (trigger: string) => void) {
    const { ctx, queue, reporter, revision } = scope;
    const shared = { ctx, log, emit: reporter.emit.bind(reporter), signal: AbortSignal.any([scope.stop, scope.abort]) };
    const isStackReachable = (stack: string): boolean => nodes.isStackReachable(stack);
    const offerTurn = async (stack: string) =>
      revision.snapshot !== null && this.backups.takeTurn(revision.snapshot, stack);
    this.#scope = scope;
    this.backups = new BackupSchedule({ ...shared, isStackReachable, hint: (stack) => queue.hint(stack, 'backup') });
    this.drills = new DrillSchedule({ ...shared, isReachable: (node) => nodes.isReachable(node) });
    this.jobs = new Map(
      nodes.all.map((node) => [node, new JobSchedule(node, { isStackReachable, offerTurn, refresh })]),
    );
  }

  /** Each kind of work has its own loop on each node, so that none waits for a slow one. Resolves at shutdown. */
  watch(): Promise<void> {
    const { deps, revision, stop } = this.#scope;
    for (const node of this.jobs.keys()) {
      const { scope } = node;
      void node.track(poll(deps.clock, CHECK_MS, scope.stop, () => runDueImageChecks(scope)));
      void node.track(
        poll(deps.clock, CHECK_MS, scope.stop, () => this.drills.runDue(revision.snapshot, [scope.node])),
      );
    }
    return poll(deps.clock, CHECK_MS, stop, () => this.backups.queueDue(revision.snapshot));
  }

  /** Call this after the first resync, so that the work which a downtime has left goes before the missed slots. */
  watchJobs(): void {
    for (const [node, jobs] of this.jobs) void node.track(runJobsUntilStopped(node, jobs));
  }
}

async function runJobsUntilStopped({ scope }: NodeController, jobs: JobSchedule): Promise<void> {
  const { deps, reporter, stop } = scope;
  while (!stop.aborted)
    try {
      await deps.clock.sleep(JOB_CHECK_MS, stop, true);
      jobs.followRunning();
      await jobs.startDue();
    } catch (error) {
      reporter.logInternalError('scheduling jobs', error);
      await deps.clock.sleep(CHECK_MS, stop, true).catch(() => {});
    }
  await jobs.idle();
}
