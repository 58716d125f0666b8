// Runs a job or a command by hand, and reads a job's output.
import { Fault } from '../../core/fault.ts';
import { stackNotDeployedFault } from '../../core/spec/unknown-stack.ts';
import type { OperationContext } from '../../operations/context.ts';
import { isHalfDeployed } from '../../operations/guards/unsettled-states.ts';
import { loadStackAtRevision } from '../../operations/hooks/load-revision.ts';
import { type ExecInput, execCommand } from '../../operations/jobs/exec-command.ts';
import { assertJobExists, isFollowed, resumeJob, runJob } from '../../operations/jobs/run-job.ts';
import type { LogLine } from '../../ports/container-engine.ts';
import { type FinishedJob, toJobId } from '../../state/records/job.ts';
import type { Call, StackInput, StreamCall } from '../call.ts';
import { requireStack } from './lookup.ts';

export type JobOutput = Pick<LogLine, 'stream' | 'text'>;

export interface JobInput extends StackInput {
  readonly job: string;
}

export interface JobRunResult extends JobInput, FinishedJob {}

export interface JobLog extends JobInput {
  /** The output of the current or last run. */
  readonly text: string;
}

/**
 * Runs a job, and throws JOB_FAILED unless it succeeds. The API sets `isServed`, which admits only manual jobs, and
 * lets them keep running when the controller shuts down.
 */
export async function runJobByHand(
  ctx: OperationContext,
  { stack, job, isServed = false }: JobInput & { readonly isServed?: boolean },
  { signal, trigger, note, onItem }: StreamCall<JobOutput>,
): Promise<JobRunResult> {
  await requireStack(ctx, stack);
  const detached = { signal: new AbortController().signal, detach: signal };
  const earlier = ctx.deps.state.stack.jobs.get(toJobId(stack, job))?.running;
  if (earlier && !isServed && !isFollowed(ctx.deps, earlier)) {
    note(`waiting for the earlier run of ${job}, whose process has exited`);
    await resumeJob(ctx, earlier, detached);
  }
  if (!isServed) warnIfHalfDeployed(ctx, stack, note);
  const result = await runJob(ctx, stack, job, {
    trigger,
    onLine: onItem,
    onlyManual: isServed,
    ...(isServed ? detached : { signal }),
  });
  if (result.outcome === 'succeeded') return { stack, job, ...result };
  throw new Fault('JOB_FAILED', `job ${job} of ${stack} ${result.outcome}: ${result.message}`, {
    data: { stack, cure: `\`windlass job log ${stack} ${job}\` shows its output` },
  });
}

/** Only warns, because the operator may need this job or command to repair the unfinished deploy. */
function warnIfHalfDeployed({ deps }: OperationContext, stack: string, note: Call['note']): void {
  if (deps.store.applied(stack) && isHalfDeployed(deps, stack))
    note(
      `warning: a deploy of ${stack} has not finished; this runs the version before it, on data that it may have migrated`,
    );
}

export async function getJobLog(ctx: OperationContext, { stack, job }: JobInput): Promise<JobLog> {
  await requireStack(ctx, stack);
  const applied = ctx.deps.store.applied(stack);
  if (!applied) throw stackNotDeployedFault(stack);
  const text = ctx.deps.state.stack.jobLogs.get(toJobId(stack, job));
  if (text === null) assertJobExists((await loadStackAtRevision(ctx, applied.revision, stack)).stack, job);
  return { stack, job, text: text ?? '' };
}

/** No API route may call this, because whoever can run any command in a service is root on the stack's node. */
export async function execInService(ctx: OperationContext, input: ExecInput, call: Call): Promise<number> {
  await requireStack(ctx, input.stack);
  if (input.isNew) warnIfHalfDeployed(ctx, input.stack, call.note);
  return execCommand(ctx, input, call);
}
