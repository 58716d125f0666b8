// Runs the controller in this process.

import { once } from 'node:events';
import { Controller } from '../../controller/controller.ts';
import type { PassProblem } from '../../controller/pass-problems.ts';
import { oneLine } from '../../core/escape-text.ts';
import { Fault } from '../../core/fault.ts';
import { FLEET } from '../../core/state/stack-id.ts';
import { REASONS } from '../../core/status/condition.ts';
import type { Log, LogEntry } from '../../core/status/log-entry.ts';
import { nextRunMs, type ZonedSchedule } from '../../core/status/schedule.ts';
import { multiplex } from '../../engine/observer.ts';
import type { OperationContext } from '../../operations/context.ts';
import { isRepairedSince, isReplaced } from '../../state/unfinished-restores.ts';
import type { StreamCall } from '../call.ts';
import { leaveBackupsToController } from '../self-backup/after-command.ts';
import { findController } from './controller-link.ts';
import { createStepRecorder } from './deploy-steps.ts';
import { reportTiming, runningControllers } from './running-controller.ts';
import { getWebhookInbox } from './webhook-inbox.ts';

export type { PassProblem };

export interface ControllerInput {
  readonly pollMs: number | null;
  readonly schedule?: ZonedSchedule;
  readonly intervalMs: number;
}

const STOPPING = 'stopping after running work finishes; signal again to stop immediately';

/**
 * Runs the controller and streams its log until the call is stopped. Throws LOCK_HELD if the state directory has or
 * gets another controller.
 */
export async function runController(
  ctx: OperationContext,
  input: ControllerInput,
  { signal, stop, onItem: log }: StreamCall<LogEntry>,
): Promise<void> {
  const { deps } = ctx;
  const info = (message: string): void => log({ level: 'info', message });
  const controller = createController(ctx, input, log);
  const running = { controller, isReady: false };
  runningControllers.set(ctx, running);
  await controller.start();
  running.isReady = true;
  // The ref is logged only after the start, because the first fetch chooses the branch if none is configured.
  info(`watching ${deps.source.spec.url} ${deps.source.spec.ref}`);
  if (input.schedule) {
    const { cron, timezone } = input.schedule;
    const nextMs = nextRunMs(cron, deps.clock.nowMs(), timezone);
    info(`schedule ${cron} (${timezone}); next run: ${nextMs === null ? 'none' : new Date(nextMs).toISOString()}`);
  }
  info('ready');
  const abortWork = (): void => controller.abort();
  signal.addEventListener('abort', abortWork, { once: true });
  if (signal.aborted) abortWork();
  const ended = AbortSignal.any([stop, controller.replaced]);
  if (!ended.aborted) await once(ended, 'abort');
  running.isReady = false;
  if (stop.aborted) info(STOPPING);
  await controller.stop();
  runningControllers.delete(ctx);
  controller.replaced.throwIfAborted();
  info('stopped; `windlass run` resumes any unfinished work');
}

/** Does one pass and returns its problems. Throws LOCK_HELD like `runController`, and CANCELLED if it is stopped. */
export async function runControllerOnce(
  ctx: OperationContext,
  { signal, stop, onItem: log }: StreamCall<LogEntry>,
): Promise<readonly PassProblem[]> {
  // The logged errors are kept, because some failures, such as those of a request or a prune, leave no trace in a
  // stack's conditions.
  const errors: { readonly entry: LogEntry; readonly atMs: number }[] = [];
  const controller = createController(ctx, { pollMs: null, intervalMs: Number.POSITIVE_INFINITY }, (entry) => {
    if (entry.level === 'error') errors.push({ entry, atMs: ctx.deps.clock.nowMs() });
    log(entry);
  });
  const abortWork = (): void => controller.abort();
  signal.addEventListener('abort', abortWork, { once: true });
  const ended = AbortSignal.any([stop, signal, controller.replaced]);
  let problems: readonly PassProblem[] | null = null;
  try {
    if (!ended.aborted) problems = await Promise.race([controller.runOnce(), once(ended, 'abort').then(() => null)]);
    if (stop.aborted) log({ level: 'info', message: STOPPING });
  } finally {
    await controller.stop();
  }
  controller.replaced.throwIfAborted();
  if (problems === null) throw new Fault('CANCELLED', 'the pass was stopped before it finished');
  const firstErrors = new Map<string, PassProblem>();
  for (const { entry, atMs } of errors) {
    // The error of a stuck rollback advises a restore, which must not be repeated once another has taken its place.
    if (entry.restore !== undefined && isReplaced(ctx.deps, entry.restore)) continue;
    const { reason = 'Failed', message } = entry;
    const stack = entry.stack === undefined || entry.stack === FLEET ? '' : entry.stack;
    // Such an error describes the stack's state. Others, such as a failed backup, are not undone by a repair.
    const isCondition = entry.isRepairable || REASONS.some((known) => known === entry.reason);
    if (firstErrors.has(stack) || (isCondition && isRepairedSince(ctx.deps, stack, atMs))) continue;
    firstErrors.set(stack, { stack, kind: 'failed', reason, message });
  }
  for (const { stack, kind } of problems) if (kind === 'failed' || kind === 'refused') firstErrors.delete(stack);
  return [...problems, ...firstErrors.values()];
}

/** Throws LOCK_HELD if the state directory has a controller. */
export function requireNoController(ctx: OperationContext): void {
  const running = findController(ctx);
  if (running)
    throw new Fault('LOCK_HELD', `a controller is already running on this state directory: ${running.owner}`);
}

function createController(ctx: OperationContext, input: ControllerInput, log: Log): Controller {
  const { deps } = ctx;
  requireNoController(ctx);
  leaveBackupsToController(deps);
  void deps.vault?.keepAlive((message) => log({ level: 'warning', message: oneLine(deps.redact(message)) }));
  const recordSteps = createStepRecorder(deps);
  return new Controller({
    deps,
    ...input,
    webhooks: getWebhookInbox(ctx),
    log,
    onTiming: (timing) => reportTiming(ctx, timing),
    // Log the progress of hook steps, because they can take a long time.
    progress: (stack) =>
      multiplex(recordSteps(stack), {
        onNote: (_phase, _target, step, _slot, line) => {
          if (step.endsWith('-hooks')) log({ level: 'info', stack, message: oneLine(deps.redact(line)) });
        },
      }),
  });
}
