// Limits how fast this process writes to one replica. The limit is applied where the bytes leave, because pausing
// between the large parts of an upload would still fill the uplink for seconds at a time.
//
// restic's own limit would not work, because restic reaches the store through Windlass, which sends each file only once
// it has all of it.
import { setTimeout as sleep } from 'node:timers/promises';

const SLICE_BYTES = 32 * 1024;
/** Timers fire late, so a transfer may catch up on this much time. */
const CATCH_UP_MS = 100;
/**
 * The most uploads that share the bandwidth limit. restic sends five files at once, and its lock file and the store's
 * marker objects come on top.
 */
const MAX_PARALLEL_UPLOADS = 8;

/** Parallel uploads share the limit, and take turns slice by slice. */
export class UploadLimit {
  readonly #bytesPerMs: number;
  /** The time at which all bytes admitted so far would have been sent at the permitted rate. */
  #paidAtMs = Number.NEGATIVE_INFINITY;

  constructor(bytesPerSecond: number) {
    this.#bytesPerMs = bytesPerSecond / 1000;
  }

  /** Resolves when this many bytes may be sent. */
  async admit(sizeBytes: number): Promise<void> {
    const nowMs = performance.now();
    this.#paidAtMs = Math.max(this.#paidAtMs, nowMs - CATCH_UP_MS) + sizeBytes / this.#bytesPerMs;
    if (this.#paidAtMs > nowMs) await sleep(this.#paidAtMs - nowMs);
  }

  async *pace(source: AsyncIterable<Uint8Array> | Iterable<Uint8Array>): AsyncGenerator<Uint8Array> {
    for await (const chunk of source)
      for (let offset = 0; offset < chunk.length; offset += SLICE_BYTES) {
        const slice = chunk.subarray(offset, offset + SLICE_BYTES);
        await this.admit(slice.length);
        yield slice;
      }
  }

  /** How long the limit can delay one upload. A deadline must allow for that, or it would blame the server. */
  getMaxDelayMs(sizeBytes: number): number {
    return ((sizeBytes + SLICE_BYTES) * MAX_PARALLEL_UPLOADS) / this.#bytesPerMs;
  }
}
