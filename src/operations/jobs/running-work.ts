// Lists all slow work that runs on a stack, jobs included, and ends it on an operator's request.
import { Fault, ignoreCodes } from '../../core/fault.ts';
import { type Activity, describeActivity, nameActivity } from '../../core/status/activity.ts';
import { listActivities } from '../../state/activities.ts';
import { toJobId } from '../../state/records/job.ts';
import type { OperationContext } from '../context.ts';
import type { Dependencies } from '../dependencies.ts';
import { listRunningJobs } from '../guards/blocking-states.ts';
import { ACTIVITY_POLL_MS, cancelActivity, findCancellation } from '../guards/with-activity.ts';
import { isFollowed, resumeJob } from './run-job.ts';

interface RunningWork {
  readonly id: string;
  readonly instance: string;
  readonly activity: Activity;
}

function listWork(deps: Dependencies, stack: string): readonly RunningWork[] {
  const recorded = listActivities(deps, stack)
    .filter(({ isWaiting }) => !isWaiting)
    .map(
      ({ id, instance, kind, trigger, sinceMs, isCancellable, isStoring }): RunningWork => ({
        id,
        instance,
        activity: { kind, trigger, sinceMs, isCancellable, ...(isStoring && { isStoring }) },
      }),
    );
  const jobs = listRunningJobs(deps, stack).map(
    ({ run: { id, trigger, startedAtMs }, action: { job } }): RunningWork => ({
      id: toJobId(stack, job.name),
      instance: id,
      activity: { kind: 'job', job: job.name, trigger, sinceMs: startedAtMs, isCancellable: true },
    }),
  );
  return [...recorded, ...jobs];
}

export const listRunningWork = (deps: Dependencies, stack: string): readonly Activity[] =>
  listWork(deps, stack).map((work) => ({ ...work.activity, ...(findCancellation(deps, work) && { isEnding: true }) }));

/**
 * Cancels the stack's running backups, rehearsals and jobs, and returns them once they have ended and cleaned up.
 * `requester` appears in the history. Throws LOCK_HELD if the only work is a backup on which a restore or a move
 * depends.
 */
export async function cancelRunningWork(
  ctx: OperationContext,
  stack: string,
  requester: string,
  { signal, note }: { readonly signal: AbortSignal; readonly note: (line: string) => void },
): Promise<readonly Activity[]> {
  const { deps } = ctx;
  const running = listWork(deps, stack);
  const cancelled = running.filter(({ activity }) => activity.isCancellable);
  if (running[0] && cancelled.length === 0) {
    const message = `${describeActivity(running[0].activity)}, but a restore or move of ${stack} depends on it`;
    throw new Fault('LOCK_HELD', `cannot cancel: ${message}`, { data: { stack, cure: 'wait until that has ended' } });
  }
  for (const work of cancelled) {
    cancelActivity(deps, work, { by: 'operator', message: `the ${work.activity.kind} was cancelled by ${requester}` });
    note(`cancelling ${nameActivity(work.activity)}`);
  }
  const isCancelled = (instance: string): boolean => cancelled.some((work) => work.instance === instance);
  while (listWork(deps, stack).some(({ instance }) => isCancelled(instance))) {
    // A job outlives the process that started it. Take over such a job to stop it, since no controller may be running.
    const orphan = listRunningJobs(deps, stack).find((job) => isCancelled(job.run.id) && !isFollowed(deps, job));
    if (orphan)
      await resumeJob(ctx, orphan, { signal: new AbortController().signal, detach: signal }).catch(
        ignoreCodes('LOCK_HELD'),
      );
    await deps.clock.sleep(ACTIVITY_POLL_MS, signal);
  }
  return cancelled.map(({ activity }) => activity);
}
