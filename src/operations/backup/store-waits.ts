// Lets a cancelled backup end although its archive store does not answer. A rollback waits for the backup in its way, and
// a call to a store can hang without noticing a cancellation, for example on a network file system whose server is down.
import { raceAbort, waitAtMost } from '../../core/async/race.ts';
import type { ArchiveStore } from '../../ports/archive-store.ts';
import type { BlobWriter } from '../../ports/blob-repository.ts';
import type { Clock } from '../../ports/clock.ts';

/** How long a call may go on after the cancellation. A store that answers uses this time to remove unfinished files. */
const GRACE_MS = 5_000;

/** The part of a store that a backup needs for its blobs. */
export type BlobStore = Pick<ArchiveStore, 'putBlob' | 'hasBlob' | 'readBlob'>;

export class StoreWaits {
  readonly #clock: Clock;
  readonly #signal: AbortSignal;

  constructor(clock: Clock, signal: AbortSignal) {
    this.#clock = clock;
    this.#signal = signal;
  }

  /**
   * Waits for the call. If it outlasts the cancellation by `GRACE_MS`, this throws the signal's reason and leaves the call
   * behind, which is no worse for the store than a crash at that point.
   */
  async waitFor<T>(call: Promise<T>): Promise<T> {
    try {
      return await raceAbort(call, this.#signal);
    } catch (error) {
      if (this.#signal.aborted && (await waitAtMost(this.#clock, GRACE_MS, call))) return call;
      throw error;
    }
  }

  /** Returns the store with each call passed through `waitFor`. */
  wrapStore(store: BlobStore): BlobStore {
    return {
      putBlob: (...args) => this.waitFor(store.putBlob(...args)),
      hasBlob: (...args) => this.waitFor(store.hasBlob(...args)),
      readBlob: (...args) => this.#wrapChunks(store.readBlob(...args)),
    };
  }

  /** Opens a restic repository, and returns it with its writes passed through `waitFor`. */
  async wrapRepository(opening: Promise<BlobWriter>): Promise<BlobWriter> {
    const writer = await this.waitFor(opening).catch((error: unknown) => {
      // A repository that opens after all must not stay locked.
      opening.then((late) => late.close()).catch(() => {});
      throw error;
    });
    const { openNode } = writer;
    return {
      put: (...args) => this.waitFor(writer.put(...args)),
      ...(openNode && { openNode: (...args) => this.waitFor(openNode(...args)) }),
      close: () => writer.close(),
    };
  }

  #wrapChunks(chunks: AsyncIterable<Uint8Array>): AsyncIterable<Uint8Array> {
    const iterator = chunks[Symbol.asyncIterator]();
    return {
      [Symbol.asyncIterator]: () => ({
        next: () => this.waitFor(iterator.next()),
        return: () => this.waitFor(iterator.return?.() ?? Promise.resolve({ done: true, value: undefined })),
      }),
    };
  }
}
