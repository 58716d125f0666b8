// Runs calls to a remote archive store with a deadline, and retries transient failures with backoff.
import { setTimeout as sleep } from 'node:timers/promises';
import { Fault } from '../../../core/fault.ts';
import { throwIfCancelled } from '../archive-fault.ts';

/** A failure that may succeed on retry. The message gives only the cause; the caller adds the operation. */
export class TransientError extends Error {
  override readonly name = 'TransientError';
}

export interface RemoteRetryPolicy {
  readonly tries: number;
  /** The time limit for one attempt. It starts again whenever the attempt reports progress. */
  readonly deadlineMs: number;
  /** The delay before the first retry. It doubles for each further retry. */
  readonly pauseMs: number;
  /** No retry starts later than this after the start or the last progress. Defaults to twice the deadline. */
  readonly lastTryMs?: number;
}

/** A transfer calls `onProgress` as its bytes move, so that a slow link is not taken for a dead one. */
export type TimedWork<T> = (signal: AbortSignal, onProgress: () => void) => Promise<T>;

export const DEFAULT_REMOTE_RETRY: RemoteRetryPolicy = { tries: 5, deadlineMs: 60_000, pauseMs: 300 };
const MAX_BACKOFF_MS = 10_000;

/** Retries `work` while it throws TransientError. Throws ARCHIVE_UNREACHABLE after the last attempt. */
export async function retryTransient<T>(
  summary: string,
  policy: RemoteRetryPolicy,
  signal: AbortSignal | undefined,
  work: TimedWork<T>,
): Promise<T> {
  let progressMs = performance.now();
  const lastTryMs = policy.lastTryMs ?? 2 * policy.deadlineMs;
  for (let attempts = 1; ; attempts++) {
    throwIfCancelled(signal);
    try {
      return await withDeadline(policy.deadlineMs, signal, (attemptSignal, onProgress) =>
        work(attemptSignal, () => {
          progressMs = performance.now();
          onProgress();
        }),
      );
    } catch (error) {
      throwIfCancelled(signal);
      if (!(error instanceof TransientError)) throw error;
      // Limit the total time too, or a very slow server would use up the full deadline on every attempt.
      if (attempts >= policy.tries || performance.now() - progressMs >= lastTryMs)
        throw storeUnreachableFault(summary, error, attempts);
    }
    await waitForRetry(policy, attempts, signal);
  }
}

export const storeUnreachableFault = (summary: string, cause: Error, tries: number): Fault =>
  new Fault('ARCHIVE_UNREACHABLE', `${summary}: ${cause.message}${tries > 1 ? ` (tried ${tries} times)` : ''}`, {
    cause,
  });

export async function waitForRetry(
  policy: RemoteRetryPolicy,
  attempts: number,
  signal: AbortSignal | undefined,
): Promise<void> {
  const pauseMs = Math.min(MAX_BACKOFF_MS, policy.pauseMs * 2 ** (attempts - 1)) * (0.75 + Math.random() / 2);
  await sleep(pauseMs, undefined, signal ? { signal } : {}).catch(() => throwIfCancelled(signal));
}

/** Rejects at the deadline or on cancellation, even if `work` ignores its abort signal. */
export async function withDeadline<T>(
  deadlineMs: number,
  signal: AbortSignal | undefined,
  work: TimedWork<T>,
): Promise<T> {
  const controller = new AbortController();
  const { promise: interrupted, reject: interrupt } = Promise.withResolvers<never>();
  const timer = setTimeout(() => {
    const error = new TransientError(`no response within ${deadlineMs / 1000} s`);
    controller.abort(error);
    interrupt(error);
  }, deadlineMs);
  const onAbort = (): void => {
    controller.abort(signal?.reason);
    interrupt(new Fault('CANCELLED', 'the archive store operation was cancelled', { cause: signal?.reason }));
  };
  signal?.addEventListener('abort', onAbort, { once: true });
  try {
    const working = work(controller.signal, () => void timer.refresh());
    working.catch(() => {});
    return await Promise.race([working, interrupted]);
  } finally {
    clearTimeout(timer);
    signal?.removeEventListener('abort', onAbort);
  }
}
