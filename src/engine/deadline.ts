// Enforces the deadline of one step on one target: aborts its signal, then waits a grace period for the step to return.
import type { Clock, Timer } from './clock.ts';

export class DeadlineError extends Error {
  override readonly name = 'DeadlineError';
  readonly step: string;
  readonly targetId: string;
  readonly deadlineMs: number;
  /** False if the step did not return within the grace period and may still be running. */
  readonly workEnded: boolean;
  constructor(step: string, targetId: string, deadlineMs: number, workEnded: boolean, cause?: unknown) {
    const state = workEnded ? 'the step has stopped' : 'the step may still be running';
    super(`${step} on ${targetId} exceeded its deadline of ${deadlineMs} ms; ${state}`, { cause });
    this.step = step;
    this.targetId = targetId;
    this.deadlineMs = deadlineMs;
    this.workEnded = workEnded;
  }
}

export interface Deadline {
  readonly signal: AbortSignal;
  /** Calls one method of the step. Rejects with a DeadlineError if the deadline expires before or during the call. */
  call<T>(work: () => T | Promise<T>): Promise<T>;
  /** Removes the deadline's timer and abort listener. */
  close(): void;
}

export const DEFAULT_GRACE_MS = 5_000;

export function openDeadline(
  step: { readonly name: string; readonly deadlineMs?: number },
  targetId: string,
  run: { readonly signal: AbortSignal; readonly clock: Clock; readonly graceMs: number },
): Deadline {
  const ms = step.deadlineMs;
  if (ms === undefined) return { signal: run.signal, call: async (work) => work(), close() {} };

  const controller = new AbortController();
  const forwardAbort = () => controller.abort(run.signal.reason);
  if (run.signal.aborted) forwardAbort();
  else run.signal.addEventListener('abort', forwardAbort, { once: true });

  const createError = (workEnded: boolean, cause?: unknown) =>
    new DeadlineError(step.name, targetId, ms, workEnded, cause);
  let isExpired = false;
  let rejectCurrentCall: ((error: DeadlineError) => void) | undefined;
  let graceTimer: Timer | undefined;
  const timer = run.clock.setTimeout(() => {
    isExpired = true;
    if (rejectCurrentCall)
      graceTimer = run.clock.setTimeout(() => rejectCurrentCall?.(createError(false)), run.graceMs);
    controller.abort(new DOMException(`deadline of ${ms} ms exceeded`, 'TimeoutError'));
  }, ms);

  return {
    signal: controller.signal,
    async call(work) {
      if (isExpired) throw createError(true);
      try {
        return await new Promise((resolve, reject) => {
          rejectCurrentCall = reject;
          (async () => work())().then(
            (value) => (isExpired ? reject(createError(true)) : resolve(value)),
            (thrown) => reject(isExpired ? createError(true, thrown) : thrown),
          );
        });
      } finally {
        rejectCurrentCall = undefined;
        graceTimer?.cancel();
      }
    },
    close() {
      timer.cancel();
      run.signal.removeEventListener('abort', forwardAbort);
    },
  };
}
