// Runs the controller in this process.
import { once } from 'node:events';
import { Controller } from '../../controller/controller.ts';
import { oneLine } from '../../core/escape-text.ts';
import { Fault } from '../../core/fault.ts';
import type { LogEntry } from '../../core/status/log-entry.ts';
import type { OperationContext } from '../../operations/context.ts';
import type { StreamCall } from '../call.ts';
import { findController } from './controller-link.ts';

export interface ControllerInput {
  readonly pollMs: number;
  readonly intervalMs: number;
}

/** Streams its log until the call is stopped. Throws LOCK_HELD if the state directory has or gets another controller. */
export async function runController(
  ctx: OperationContext,
  input: ControllerInput,
  { signal, stop, onItem: log }: StreamCall<LogEntry>,
): Promise<void> {
  const { deps } = ctx;
  const running = findController(ctx);
  if (running)
    throw new Fault('LOCK_HELD', `a controller is already running on this state directory: ${running.owner}`);
  const info = (message: string): void => log({ level: 'info', message });
  const controller = new Controller({
    deps,
    ...input,
    log,
    // Log the progress of hook steps, because they can take a long time.
    progress: (stack) => ({
      onNote: (_phase, _target, step, _slot, line) => {
        if (step.endsWith('-hooks')) log({ level: 'info', stack, message: oneLine(deps.redact(line)) });
      },
    }),
  });
  await controller.start();
  // The first fetch may choose the ref.
  info(`watching ${deps.source.spec.url} ${deps.source.spec.ref}`);
  info('ready');
  const abortWork = (): void => controller.abort();
  signal.addEventListener('abort', abortWork, { once: true });
  if (signal.aborted) abortWork();
  const ended = AbortSignal.any([stop, controller.replaced]);
  if (!ended.aborted) await once(ended, 'abort');
  if (stop.aborted) info('stopping after running work finishes; signal again to stop immediately');
  await controller.stop();
  controller.replaced.throwIfAborted();
  info('stopped; `windlass run` resumes any unfinished work');
}
