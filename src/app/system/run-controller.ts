// Runs the controller in this process.

import { once } from 'node:events';
import { Controller } from '../../controller/controller.ts';
import { PassFailures, type PassProblem } from '../../controller/pass-failures.ts';
import { oneLine } from '../../core/escape-text.ts';
import { Fault } from '../../core/fault.ts';
import type { Log, LogEntry } from '../../core/status/log-entry.ts';
import { nextRunMs, type ZonedSchedule } from '../../core/status/schedule.ts';
import { multiplex } from '../../engine/observer.ts';
import type { OperationContext } from '../../operations/context.ts';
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
  const failures = new PassFailures(ctx.deps);
  const controller = createController(ctx, { pollMs: null, intervalMs: Number.POSITIVE_INFINITY }, log, failures);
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
  return failures.addTo(problems);
}

/** Throws LOCK_HELD if the state directory has a controller. */
export function requireNoController(ctx: OperationContext): void {
  const running = findController(ctx);
  if (running)
    throw new Fault('LOCK_HELD', `a controller is already running on this state directory: ${running.owner}`);
}

function createController(
  ctx: OperationContext,
  input: ControllerInput,
  log: Log,
  failures?: PassFailures,
): Controller {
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
    failures,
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
