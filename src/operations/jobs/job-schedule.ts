// Decides when a job is due or paused, and reports its status from the stored state.
import type { LoadedFleet } from '../../core/spec/loaded.ts';
import type { Applied, AppliedJob } from '../../core/state/applied.ts';
import { describeSchedule, findLastMs, judgeSchedule, type ScheduleStatus } from '../../core/status/schedule.ts';
import { isLocked } from '../../state/leases.ts';
import { type FinishedJob, type JobPause, type JobRecord, toJobId } from '../../state/records/job.ts';
import { isTemporaryStack } from '../../state/synthetic-commits.ts';
import type { Dependencies } from '../dependencies.ts';
import { isUnexpired } from '../guards/active-holds.ts';

export interface JobStatus extends ScheduleStatus {
  readonly name: string;
  readonly manual: boolean;
  /** The first of these states that applies. `pending` means that no run has succeeded or failed yet. */
  readonly state: 'paused' | 'overdue' | 'failing' | 'pending' | 'ok';
  /** Why the schedule starts no runs, or null. */
  readonly pausedBy: 'suspended' | 'stopped' | 'held' | 'undeclared' | null;
  readonly isDue: boolean;
  /** The scheduled time that was missed, or null. */
  readonly overdueSinceMs: number | null;
  readonly running: { readonly trigger: string; readonly startedAtMs: number } | null;
  readonly last: FinishedJob | null;
  readonly failing: NonNullable<JobRecord['failing']> | null;
  readonly succeededAtMs: number | null;
}

/**
 * Lists the deployed jobs with `manual` or `schedule`, and any other that is running. It works without a controller.
 */
export function listJobStatuses(deps: Dependencies, stack: string): readonly JobStatus[] {
  const applied = deps.store.applied(stack);
  if (!applied?.hooks) return [];
  const { jobs = [] } = applied;
  const others = deps.state.stack.jobs
    .list(toJobId(stack, ''))
    .flatMap(({ running }) => running?.run.job ?? [])
    .filter((name) => !jobs.some((job) => job.name === name))
    .map((name) => ({ name, manual: false, sinceMs: 0 }));
  return [...jobs, ...others].map((job) => getJobStatus(deps, applied, job));
}

export function getJobStatus(
  deps: Dependencies,
  applied: Applied,
  { name, manual, schedule, sinceMs }: AppliedJob,
): JobStatus {
  const { jobs, jobPauses } = deps.state.stack;
  const id = toJobId(applied.stack, name);
  const nowMs = deps.clock.nowMs();
  const { slotMs = 0, running, last = null, failing = null, succeededAtMs = null } = jobs.get(id) ?? {};
  const pause = jobPauses.get(id);
  const pausedBy = schedule ? (findStoredPause(deps, applied) ?? pause?.reason ?? null) : null;
  const storedMs = [sinceMs, slotMs, pause?.skipsUntilMs];
  const active = pausedBy === null ? schedule : undefined;
  // A scheduled run is not overdue while it waits for the previous run, or for a deploy or backup.
  const isUnderWay = (): boolean =>
    (running && nowMs < running.deadlineMs && isLocked(deps, id)) || isLocked(deps, applied.stack);
  const durationMs = last ? last.endedAtMs - last.startedAtMs : 0;
  const { isDue, overdueSinceMs } = active
    ? judgeSchedule(active, nowMs, { lastMs: findLastMs(active, storedMs, nowMs), durationMs, isUnderWay })
    : { isDue: false, overdueSinceMs: null };
  const result = failing ? 'failing' : succeededAtMs === null ? 'pending' : 'ok';
  return {
    name,
    manual,
    state: pausedBy ? 'paused' : overdueSinceMs === null ? result : 'overdue',
    ...describeSchedule(schedule, nowMs),
    ...(pausedBy && { nextMs: null }),
    isDue,
    running: running ? { trigger: running.run.trigger, startedAtMs: running.run.startedAtMs } : null,
    ...{ pausedBy, overdueSinceMs, last, failing, succeededAtMs },
  };
}

/**
 * Returns why the stored state pauses the stack's schedules, or null. The hold after a finished restore pauses none,
 * because it only keeps git's changes out while the stack is live.
 */
function findStoredPause({ store, state, clock }: Dependencies, applied: Applied): JobStatus['pausedBy'] {
  if (isTemporaryStack(state, applied)) return 'undeclared';
  const holds = store.holds(applied.stack).filter((hold) => isUnexpired(hold, clock.nowMs()));
  return holds.find(({ service, because }) => service === '' && because !== 'restored')?.kind ?? null;
}

/**
 * Stores whether git pauses the job's schedule. For a stack that has moved to another node, `declaredAs` is its former
 * ID.
 */
export function updateJobPause(
  { state, clock }: Dependencies,
  fleet: LoadedFleet,
  applied: Applied,
  job: string,
  declaredAs = applied.stack,
): void {
  const id = toJobId(applied.stack, job);
  const stored = state.stack.jobPauses.get(id);
  const declared = fleet.stacks.get(applied.stack) ?? fleet.stacks.get(declaredAs);
  // A restored or cloned stack runs the jobs of its archive, but git may leave their schedules out for this stack.
  const isFromArchive = state.archive.syntheticCommits.get(applied.revision) !== null;
  let reason: JobPause['reason'] = null;
  if (!declared && (fleet.broken.has(applied.stack) || fleet.diagnostics.some(({ severity }) => severity === 'error')))
    // The stack's declaration cannot be read, so its pause stays as it is.
    reason = stored ? stored.reason : isFromArchive ? 'undeclared' : null;
  else if (!declared || (isFromArchive && !declared.jobs[job]?.schedule)) reason = 'undeclared';
  else if (declared.suspend && isUnexpired(declared.suspend, clock.nowMs())) reason = 'suspended';
  if (reason === stored?.reason) return;
  const skipsUntilMs = stored?.reason === 'undeclared' ? clock.nowMs() : (stored?.skipsUntilMs ?? 0);
  state.stack.jobPauses.put(id, { reason, skipsUntilMs });
}

/**
 * Drops the scheduled runs that are due. A controller that was restored from its own backup calls this, because it does
 * not know which runs have taken place since.
 */
export function skipMissedSlots({ store, state, clock }: Dependencies): void {
  const { jobPauses } = state.stack;
  for (const { stack, jobs = [] } of store.allApplied())
    for (const id of jobs.map(({ name }) => toJobId(stack, name)))
      jobPauses.put(id, { reason: jobPauses.get(id)?.reason ?? null, skipsUntilMs: clock.nowMs() });
}
