// Times out payload transfers that make no progress. A network file system that has lost its server blocks without
// failing, which would keep a backup's services quiesced forever. Time spent in the stream's consumer does not count.
import { Fault } from '../../core/fault.ts';

/** This is long enough for tar to sort a directory with millions of entries, or to set attributes after extraction. */
export const STALL_TIMEOUT_MS = 15 * 60_000;
/**
 * A process that is blocked on an unreachable network file system cannot be killed, so the wait for its exit is
 * limited.
 */
const EXIT_TIMEOUT_MS = 10_000;

/** A warning comes well before the timeout, so that the operator can still intervene. */
const WARN_AFTER_MS = 60_000;

/**
 * Throws PAYLOAD_STALLED if `work` takes longer than `stallMs`, after warning once through `onStall`. `activity` starts
 * both messages, for example "reading the volume db".
 */
export async function withStallTimeout<T>(
  work: Promise<T>,
  stallMs: number,
  activity: string,
  onStall: (message: string) => void = () => {},
): Promise<T> {
  let timer: NodeJS.Timeout | undefined;
  const warnAfterMs = Math.min(WARN_AFTER_MS, stallMs / 2);
  // This function runs for every chunk of a transfer, so it sets only the timer for the warning. The messages and the
  // timer for the timeout are created when that one fires.
  const timeout = new Promise<never>((_, reject) => {
    timer = setTimeout(() => {
      const leftMs = stallMs - warnAfterMs;
      const message = `${activity} stalled for ${stallMs / 1000} s and was aborted`;
      timer = setTimeout(() => reject(new Fault('PAYLOAD_STALLED', message)), leftMs);
      const until = new Date(Date.now() + leftMs).toISOString();
      onStall(`${activity} has stalled for ${warnAfterMs / 1000} s; waiting until ${until} before giving up`);
    }, warnAfterMs);
  });
  // Nothing awaits `work` after a timeout, so ignore a late rejection.
  work.catch(() => {});
  try {
    return await Promise.race([work, timeout]);
  } finally {
    clearTimeout(timer);
  }
}

/** Applies the stall timeout to each item of `source`. The caller must still stop the process or request behind it. */
export async function* streamWithStallTimeout<T>(
  source: AsyncIterable<T>,
  stallMs: number,
  activity: string,
  onStall?: (message: string) => void,
): AsyncGenerator<T> {
  const iterator = source[Symbol.asyncIterator]();
  let isWaiting = true;
  try {
    for (;;) {
      isWaiting = true;
      const step = await withStallTimeout(iterator.next(), stallMs, activity, onStall);
      isWaiting = false;
      if (step.done) return;
      yield step.value;
    }
  } finally {
    // Closing a stalled source would block too, so it is not awaited.
    const closing = iterator.return?.();
    if (isWaiting) closing?.catch(() => {});
    else await closing;
  }
}

/** Waits for a killed process to exit, for at most `EXIT_TIMEOUT_MS`. */
export async function waitForKilledProcess(exited: Promise<unknown>): Promise<void> {
  let timer: NodeJS.Timeout | undefined;
  const timeout = new Promise<void>((resolve) => {
    timer = setTimeout(resolve, EXIT_TIMEOUT_MS);
  });
  await Promise.race([exited, timeout]).finally(() => clearTimeout(timer));
}
