// Runs hook work under a deadline. On timeout the work is aborted and awaited, so it is not left running unnoticed.
import { Fault } from '../core/fault.ts';
import type { Clock } from '../ports/clock.ts';
import { isEngineOutage } from './engine-outage.ts';

/** The abort reason when a deadline expires. */
export class HookTimeoutError extends Error {
  override readonly name = 'TimeoutError';
}

/** The work was asked to stop but may still be running, so no other action may start. */
export class StillRunningError extends Fault {
  constructor(summary: string, cause?: unknown) {
    super('HOOK_FAILED', summary, cause === undefined ? {} : { cause });
  }
}

export interface DeadlineInput<T> {
  readonly clock: Clock;
  readonly ms: number;
  /** Cancels the work before its deadline. Cleanup has none, so that it goes on after a cancellation. */
  readonly signal?: AbortSignal;
  /** How long the work may take to stop after it is aborted. */
  readonly graceMs: number;
  readonly work: (signal: AbortSignal) => Promise<T>;
}

/**
 * Throws the abort reason (HookTimeoutError on timeout) once the work has stopped, or StillRunningError if it does not
 * stop within the grace period.
 */
export async function withDeadline<T>(input: DeadlineInput<T>): Promise<T> {
  const { clock, signal = new AbortController().signal, graceMs } = input;
  signal.throwIfAborted();
  const workController = new AbortController();
  const timerController = new AbortController();
  const onAbort = () => workController.abort(signal.reason);
  signal.addEventListener('abort', onAbort, { once: true });
  clock.sleep(input.ms, timerController.signal).then(
    () => workController.abort(new HookTimeoutError(`timed out after ${formatMs(input.ms)}`)),
    () => {},
  );
  const stuck = new Promise<never>((_resolve, reject) => {
    workController.signal.addEventListener('abort', () => {
      clock.sleep(graceMs, timerController.signal).then(
        () => reject(new StillRunningError(`the action did not stop within ${formatMs(graceMs)} of being aborted`)),
        () => {},
      );
    });
  });
  stuck.catch(() => {});
  try {
    return await Promise.race([input.work(workController.signal), stuck]);
  } catch (error) {
    // Aborted work throws all kinds of errors, so report the abort reason instead, unless the work failed to stop.
    if (!workController.signal.aborted || error instanceof StillRunningError) throw error;
    const reason: unknown = workController.signal.reason;
    if (!(reason instanceof HookTimeoutError)) throw reason;
    throw isEngineOutage(error) && error.code === 'ENGINE_UNREACHABLE'
      ? new HookTimeoutError(`${reason.message}: ${error.message}`)
      : reason;
  } finally {
    signal.removeEventListener('abort', onAbort);
    timerController.abort();
  }
}

export function formatMs(ms: number): string {
  if (ms < 1_000) return `${ms} ms`;
  if (ms < 60_000) return `${ms / 1_000} s`;
  return `${Math.round(ms / 6_000) / 10} min`;
}
