// Runs a job of the deployed revision outside any hook. The job has a lease of its own, so its stack can still be
// healed.

import { posix } from 'node:path';
import { listActionScripts } from '../../core/diff/job-fixes.ts';
import { Fault } from '../../core/fault.ts';
import type { ActionOf } from '../../core/hook/action.ts';
import { parseJobMount } from '../../core/hook/mount.ts';
import { isReplayJob } from '../../core/hook/replay-jobs.ts';
import { isWithin } from '../../core/paths.ts';
import { withJobsAsTest } from '../../core/render/hooks.ts';
import type { LoadedStack } from '../../core/spec/loaded.ts';
import { formatNameList } from '../../core/spec/suggest.ts';
import { stackNotDeployedFault } from '../../core/spec/unknown-stack.ts';
import type { Applied } from '../../core/state/applied.ts';
import { publishEvent } from '../../state/event-bus.ts';
import { isLocked } from '../../state/leases.ts';
import { type FinishedJob, type JobRecord, type JobResult, type RunningJob, toJobId } from '../../state/records/job.ts';
import { isTemporaryStack } from '../../state/synthetic-commits.ts';
import type { OperationContext } from '../context.ts';
import type { Dependencies } from '../dependencies.ts';
import { isHalfDeployed } from '../guards/unsettled-states.ts';
import { findCancellation, toCancelledFault } from '../guards/with-activity.ts';
import { withStackAccess } from '../guards/with-stack-run.ts';
import { renderPhaseActions } from '../hooks/due-phases.ts';
import { type FollowOptions, JobAttempts } from '../hooks/job-attempts.ts';
import { loadStackAtRevision } from '../hooks/load-revision.ts';
import { checkJobStart } from '../start-check/manual-start.ts';

export interface JobOptions extends FollowOptions {
  /** Who runs the job. With `schedule`, this run counts for all scheduled times that are due. */
  readonly trigger: string;
  /** Refuses a job without `manual: true`. */
  readonly onlyManual?: boolean;
  /** Called once the run is stored, and the stack's lease is free again. */
  readonly onStart?: () => void;
}

const CHECK_MS = 1_000;

const getId = ({ run, action }: RunningJob): string => toJobId(run.stack, action.job.name);

/** Whether a process watches the job, and will record its result. */
export const isFollowed = (deps: Dependencies, running: RunningJob): boolean => isLocked(deps, getId(running));

/**
 * A failed job is not retried once a deploy, a stop or a restore has come in between. That may be why the job failed,
 * and the job's old version must not start again.
 */
function mayRetry(deps: Dependencies, { run: { stack, digest, startedAtMs } }: RunningJob): boolean {
  const { store } = deps;
  const attempt = store.attempt(stack);
  if (isHalfDeployed(deps, stack) || (attempt?.lastFault === null && attempt.operation !== 'heal')) return false;
  const isHeld = store.holds(stack).some(({ kind, sinceMs }) => kind !== 'suspended' && sinceMs >= startedAtMs);
  return !isHeld && store.applied(stack)?.desired.digest === digest;
}

/**
 * Runs the job to its end. A failed job is returned as a result, not thrown. Throws LOCK_HELD if the job is already
 * running, or if other work blocks the stack.
 */
export async function runJob(
  parent: OperationContext,
  name: string,
  job: string,
  options: JobOptions,
): Promise<FinishedJob> {
  const ctx = parent.forStack(name);
  const { deps } = ctx;
  const { store, state, clock } = deps;
  const applied = requireDeployed(deps, name);
  const { revision, desired } = applied;
  const { stack, snapshot } = await loadStackAtRevision(ctx, revision, name);
  assertRunnable(stack, job, options);
  const action = renderPhaseActions(withJobsAsTest(stack, [job]), snapshot, 'test').actions[0] as ActionOf<'job'>;
  const id = toJobId(name, job);
  const assertIdle = (): void => {
    const cure = `wait for it; \`windlass job log ${name} ${job}\` shows its output`;
    if (state.stack.jobs.get(id)?.running)
      throw new Fault('LOCK_HELD', `job ${job} of ${name} is already running`, { data: { stack: name, cure } });
  };
  assertIdle();
  return withStackAccess(deps, [], { leases: [id], signal: options.signal, exclusive: true }, async (signal) => {
    const { trigger } = options;
    const startedAtMs = clock.nowMs();
    const subject = { id: clock.id(), stack: name, operation: 'job', job, trigger, revision, digest: desired.digest };
    const running: RunningJob = {
      run: { ...subject, startedAtMs, endedAtMs: 0, outcome: 'running', message: '', changes: [] },
      action,
      scripts: listActionScripts(action, listMountedFiles(stack, job)),
      attempt: 1,
      deadlineMs: startedAtMs + action.timeoutMs,
    };
    const operation = trigger === 'schedule' ? 'scheduled-job' : 'job';
    // Other work looks for jobs under the stack's lease, so either it sees this record or the job does not start.
    await withStackAccess(deps, [{ operation, stack: name, desired }], { signal, outermost: true }, async () => {
      assertIdle();
      if (options.onlyManual) assertNotHalfDeployed(deps, name, `job ${job}`);
      if (store.applied(name)?.atMs !== applied.atMs)
        throw new Fault('LOCK_HELD', `stack ${name} was deployed while job ${job} was prepared`, {
          data: { cure: 'run the job again' },
        });
      const { job: spec } = action;
      if (spec.context === 'container' && (spec.service !== null || spec.volumes?.length))
        await checkJobStart(ctx, applied, spec.volumes?.length ? null : spec.service);
      updateRecord(deps, id, { running, ...(trigger === 'schedule' && { slotMs: startedAtMs }) });
    });
    options.onStart?.();
    state.runResults.save(running.run);
    state.stack.jobLogs.delete(id);
    return followJob(ctx, running, 'start', { ...options, signal });
  });
}

/**
 * Takes over a job whose Windlass process has exited. Returns null if another process has recorded its end meanwhile.
 */
export function resumeJob(
  parent: OperationContext,
  job: RunningJob,
  options: FollowOptions,
): Promise<FinishedJob | null> {
  const ctx = parent.forStack(job.run.stack);
  return withStackAccess(
    ctx.deps,
    [],
    { leases: [getId(job)], signal: options.signal, exclusive: true },
    async (signal) => {
      const running = ctx.deps.state.stack.jobs.get(getId(job))?.running;
      return running ? followJob(ctx, running, 'reattach', { ...options, signal }) : null;
    },
  );
}

function requireDeployed({ store, state }: Dependencies, stack: string): Applied {
  const applied = store.applied(stack);
  if (!applied) throw stackNotDeployedFault(stack);
  if (isTemporaryStack(state, applied))
    throw new Fault('USAGE', `stack ${stack} is the temporary copy of a drill, rehearsal or restore`);
  return applied;
}

export function assertNotHalfDeployed(deps: Dependencies, stack: string, subject: string): void {
  if (isHalfDeployed(deps, stack))
    throw new Fault('LOCK_HELD', `${subject} cannot run: a deploy of ${stack} has stopped halfway`, {
      data: { stack, cure: "fix or roll back that deploy, or run the job on the controller's host" },
    });
}

export function assertJobExists({ name, jobs }: LoadedStack, job: string): void {
  if (Object.hasOwn(jobs, job)) return;
  const names = Object.keys(jobs);
  const cure = `${names.length > 0 ? `use one of ${formatNameList(names)}, or ` : ''}commit ${job}.job.yaml and deploy the stack`;
  throw new Fault('NOT_FOUND', `the deployed revision of ${name} has no job ${job}`, { data: { cure } });
}

function assertRunnable(stack: LoadedStack, job: string, { onlyManual }: JobOptions): void {
  assertJobExists(stack, job);
  if (isReplayJob(stack, job))
    throw new Fault('USAGE', `job ${job} replays a dump, which replaces the data of ${stack.name}`, {
      data: { cure: 'only a signed restore runs it; see `windlass request restore --help`' },
    });
  if (onlyManual && stack.jobs[job]?.manual !== true)
    throw new Fault('USAGE', `job ${job} cannot be started through the API`, {
      data: { cure: `add \`manual: true\` to ${job}.job.yaml, or run the job on the controller's host` },
    });
}

/**
 * Lists the files from git that the job itself mounts. Those that its service mounts are left out, because every
 * release changes them.
 */
function listMountedFiles({ layout, jobs, files }: LoadedStack, job: string): LoadedStack['files'] {
  const directory = layout.kind === 'app' ? layout.app.directory : layout.directory;
  const sources = (jobs[job]?.volumes ?? []).flatMap((text) => parseJobMount(text)?.source ?? []);
  const paths = sources
    .filter((source) => source.startsWith('.'))
    .map((source) => posix.resolve('/', directory, source).slice(1));
  return files.filter(({ path }) => paths.some((mounted) => isWithin(path, mounted)));
}

function updateRecord({ state }: Dependencies, id: string, change: JobRecord): void {
  state.stack.jobs.put(id, { ...state.stack.jobs.get(id), ...change });
}

async function followJob(
  ctx: OperationContext,
  first: RunningJob,
  how: 'start' | 'reattach',
  options: FollowOptions,
): Promise<FinishedJob> {
  const { deps } = ctx;
  const { state, clock } = deps;
  const { run, action } = first;
  const id = getId(first);
  const [cancelled, ended] = [new AbortController(), new AbortController()];
  const signal = AbortSignal.any([options.signal, cancelled.signal]);
  const attempts = new JobAttempts(ctx, requireDeployed(deps, run.stack), first, { ...options, signal });
  let savedLog = '';
  const saveLog = (): void => {
    const text = attempts.log.text();
    if (text !== savedLog) state.stack.jobLogs.put(id, text);
    savedLog = text;
  };
  const supervise = async (): Promise<void> => {
    for (;;) {
      await clock.sleep(CHECK_MS, ended.signal, true);
      const cancellation = findCancellation(deps, { id, instance: run.id });
      if (cancellation) cancelled.abort(toCancelledFault(cancellation));
      saveLog();
    }
  };
  // Errors are ignored here. If the state cannot be written, the run fails when its result is stored.
  supervise().catch(() => {});
  try {
    let running = first;
    let result = running.result ?? (await attempts[how](running));
    while (!running.result && result.outcome === 'failed' && running.attempt <= action.retries) {
      if (!(await attempts.waitForRetry(running, result)) || !mayRetry(deps, running)) break;
      running = { ...running, attempt: running.attempt + 1, deadlineMs: clock.nowMs() + action.timeoutMs };
      updateRecord(deps, id, { running });
      result = await attempts.start(running);
    }
    // A stack that was abandoned meanwhile must get no new records.
    requireDeployed(deps, run.stack);
    saveLog();
    updateRecord(deps, id, { running: { ...running, result } });
    await attempts.applyDeletePolicy(running, result);
    return recordResult(deps, running, result);
  } finally {
    ended.abort();
  }
}

/**
 * Writes the history and the events first, and the job's own record last. After a crash in between, the job still
 * counts as running, so these writes are repeated instead of lost.
 */
function recordResult(deps: Dependencies, running: RunningJob, result: JobResult): FinishedJob {
  const { state, clock } = deps;
  const { stack, job, trigger, revision, startedAtMs } = running.run;
  const { outcome, message } = result;
  const last = { ...result, trigger, revision, startedAtMs, endedAtMs: clock.nowMs() };
  const { failing } = state.stack.jobs.get(getId(running)) ?? {};
  const hasFailed = outcome === 'failed' || outcome === 'interrupted';
  state.runResults.save({ ...running.run, outcome, message, endedAtMs: last.endedAtMs });
  if (hasFailed && !failing)
    publishEvent(deps, { stack, level: 'error', reason: 'JobFailed', message: `job ${job}: ${message}`, revision });
  if (outcome === 'succeeded' && failing)
    publishEvent(deps, { stack, level: 'info', reason: 'JobRecovered', message: `job ${job} succeeded`, revision });
  updateRecord(deps, getId(running), {
    running: undefined,
    last,
    ...(hasFailed && { failing: { sinceMs: failing?.sinceMs ?? last.endedAtMs, message } }),
    ...(outcome === 'succeeded' && { failing: undefined, succeededAtMs: last.endedAtMs }),
  });
  if (state.activity.cancellations.get(getId(running))) state.activity.cancellations.delete(getId(running));
  return last;
}
