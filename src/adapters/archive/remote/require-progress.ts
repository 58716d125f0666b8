// Ends a download that is too slow to finish.
import { TransientError } from './retry.ts';

/**
 * A download must deliver this much within each time window. Otherwise a very slow server would never time out, yet
 * never finish.
 */
export const MIN_PROGRESS_BYTES = 16 * 1024;

/**
 * Throws TransientError if `MIN_PROGRESS_BYTES` take longer than `windowMs` to arrive. Time spent in the consumer does
 * not count.
 */
export async function* requireProgress(
  source: AsyncIterable<Uint8Array>,
  windowMs: number,
): AsyncGenerator<Uint8Array> {
  let bytes = 0;
  let waitedMs = 0;
  let requestedMs = performance.now();
  for await (const chunk of source) {
    bytes += chunk.length;
    waitedMs += performance.now() - requestedMs;
    if (bytes >= MIN_PROGRESS_BYTES) [bytes, waitedMs] = [0, 0];
    else if (waitedMs > windowMs)
      throw new TransientError(
        `the server sent less than ${MIN_PROGRESS_BYTES / 1024} KiB within ${windowMs / 1000} s`,
      );
    yield chunk;
    requestedMs = performance.now();
  }
}
