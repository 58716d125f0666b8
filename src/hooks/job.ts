// Runs one attempt of a container, exec or HTTP job, and stops its work on a timeout, cancellation or error.
import { raceAbort, waitAtMost } from '../core/async/race.ts';
import { Fault, getErrorMessage } from '../core/fault.ts';
import type { ContainerJob, ExecProgram, HttpCall, Program } from '../core/hook/job.ts';
import { jobContainerName } from '../core/hook/run-state.ts';
import { replaceTokens } from '../core/render/secrets/token.ts';
import type { LogLine } from '../ports/container-engine.ts';
import { StillRunningError, withDeadline } from './deadline.ts';
import { isEngineOutage, retryDuringOutage } from './engine-outage.ts';
import { type ActionContext, type ActionOutcome, done, failed, toCommandOutcome } from './outcome.ts';

/** Ends the watch on a container job, which keeps running. */
export class DetachedError extends Fault {
  constructor(job: string) {
    super('CANCELLED', `job ${job} keeps running, and the controller records its result`);
  }
}

export function runJob(ctx: ActionContext, job: Program): Promise<ActionOutcome> {
  switch (job.context) {
    case 'container':
      return runContainer(ctx, job);
    case 'exec':
      return runExec(ctx, job);
    case 'http':
      return runHttp(ctx, job.call);
  }
}

async function runContainer(ctx: ActionContext, job: ContainerJob): Promise<ActionOutcome> {
  const { ports, clock, signal, log, run } = ctx;
  const name = jobContainerName(run, ctx.action, ctx.attempt);
  const owner = jobOwner(run.stack, run.phase, job.name);
  const environment = await resolveAll(ctx, job.environment, job.service);
  const logStream = new AbortController();
  let watched: Promise<number> | null = null;
  let isRereading = false;
  const onLine = (line: LogLine): void => {
    if (isRereading) log.note('(reconnected to the engine: reading the output again from the start)');
    isRereading = false;
    log.appendOutput(line);
  };
  try {
    const request = { name, owner, job: { ...job, environment } };
    await retryDuringOutage(ctx, signal, () => ports.startJob(request, signal));
    let hasWatched = false;
    watched = retryDuringOutage(ctx, signal, async () => {
      if (hasWatched) {
        // The next log line may take a long time, so use a quick call to detect that the outage is over.
        await ports.findJob(name, signal);
        ctx.outages.markReachable();
        isRereading = true;
      }
      hasWatched = true;
      log.resetSignals();
      return ports.watchJob(name, onLine, logStream.signal, log.markStarted);
    });
    return toCommandOutcome(await raceAbort(watched, signal), log);
  } catch (error) {
    if (error instanceof DetachedError) {
      logStream.abort(error);
      throw error;
    }
    let watchError: unknown = null;
    watched?.catch((reason: unknown) => {
      if (!logStream.signal.aborted) watchError = reason;
    });
    // The job may have finished in time during the outage. In that case its exit code decides the result.
    let mayHaveExited = watched !== null && ctx.outages.isUnreachable;
    let hasEnded = false;
    try {
      await stopJob(ctx, async (stopSignal) => {
        hasEnded ||= mayHaveExited && (await ports.findJob(name, stopSignal)).kind === 'ended';
        if (hasEnded) return;
        mayHaveExited = false;
        await ports.killJob(name, stopSignal);
      });
      // Keep reading so that the log includes what the job prints while it shuts down.
      if (watched)
        await waitAtMost(
          clock,
          LOG_DRAIN_MS,
          watched.catch(() => {}),
        );
    } finally {
      logStream.abort(error);
      // Ignore the error from aborting the log stream, because the job's own error is already known.
      await watched?.catch(() => {});
    }
    if (!hasEnded) throw isEngineOutage(watchError) ? watchError : error;
    isRereading = true;
    log.resetSignals();
    const exitCode = await withDeadline({
      clock,
      ms: LOG_DRAIN_MS,
      graceMs: LOG_DRAIN_MS,
      work: (drainSignal) => retryDuringOutage(ctx, drainSignal, () => ports.watchJob(name, onLine, drainSignal)),
    });
    return toCommandOutcome(exitCode, log);
  }
}

/** How long to wait for the remaining output of a stopped job. */
const LOG_DRAIN_MS = 5_000;

const jobOwner = (stack: string, phase: string, job: string): string => `${stack}/${phase}/${job}`;

/** Stops a job under a separate deadline, because the job's own deadline may have expired. */
async function stopJob(ctx: ActionContext, kill: (signal: AbortSignal) => Promise<void>): Promise<void> {
  const { clock, killMs } = ctx;
  try {
    await withDeadline({
      clock,
      ms: killMs,
      graceMs: killMs / 4,
      work: (signal) => retryDuringOutage(ctx, signal, () => kill(signal)),
    });
  } catch (error) {
    throw new StillRunningError(
      `the job could not be stopped and may still be running: ${getErrorMessage(error)}`,
      error,
    );
  }
}

/** An engine outage does not trigger an automatic retry, because the command may already have run. */
async function runExec(
  ctx: ActionContext,
  { service, command, user, environment }: ExecProgram,
): Promise<ActionOutcome> {
  const { ports, signal, log } = ctx;
  const mark = jobContainerName(ctx.run, ctx.action, ctx.attempt);
  const resolved = await resolveAll(ctx, environment, service);
  log.resetSignals();
  try {
    const exitCode = await ports.exec(
      { service, command, user, environment: resolved, mark, onStart: log.markStarted },
      log.appendOutput,
      signal,
    );
    return toCommandOutcome(exitCode, log);
  } catch (error) {
    // The adapter kills the command on abort, but a lost connection leaves it running.
    if (isEngineOutage(error)) await stopJob(ctx, (stopSignal) => ports.endExec({ service, mark }, stopSignal));
    throw error;
  }
}

async function runHttp(ctx: ActionContext, call: HttpCall): Promise<ActionOutcome> {
  const { status, body } = await ctx.ports.http(call, ctx.signal);
  ctx.log.note(`${call.method} ${replaceTokens(call.url, (ref) => ref)}: status ${status}`);
  for (const line of body.split('\n')) if (line !== '') ctx.log.note(line);
  const isSuccess = call.statuses === null ? status >= 200 && status < 300 : call.statuses.includes(status);
  return isSuccess ? done(`status ${status}`) : failed(`status ${status}`);
}

async function resolveAll(
  ctx: ActionContext,
  environment: Readonly<Record<string, string>>,
  service: string | null,
): Promise<Record<string, string>> {
  const resolved: Record<string, string> = {};
  for (const [name, value] of Object.entries(environment)) resolved[name] = await ctx.resolve(value, service);
  return resolved;
}
