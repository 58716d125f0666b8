// Lets a backup end although its archive store does not answer. A call to a store can hang without noticing a
// cancellation, for example on a network file system whose server is down. Stopped services and rollbacks wait for the
// backup, so it leaves such a call behind.
import { raceAbort, waitAtMost } from '../../core/async/race.ts';
import { Fault } from '../../core/fault.ts';
import type { ArchiveStore } from '../../ports/archive-store.ts';
import type { BlobWriter, NodeWriter } from '../../ports/blob-repository.ts';
import type { Clock } from '../../ports/clock.ts';
import { type Pace, StorePace, wrapFiles } from './store-pace.ts';

/** How long a call may go on after the backup has ended. A store that answers uses this time to remove unfinished files. */
const GRACE_MS = 5_000;
/** What a store must keep up with while services wait for it. */
const DOWNTIME_PACE: Pace = { bytesPerSecond: 1024 * 1024, maxLagMs: 30_000 };
/** Any answer at all is enough while no service waits. */
const LAST_PACE: Pace = { bytesPerSecond: Number.MIN_VALUE, maxLagMs: 5 * 60_000 };

/** The part of a store that a backup needs for its blobs. */
export type BlobStore = Pick<ArchiveStore, 'putBlob' | 'hasBlob' | 'readBlob'>;

export class StoreWaits {
  /** Aborts when the backup is cancelled, or gives up on the store. */
  readonly signal: AbortSignal;
  /** Set once the store has fallen behind during a stop, so that the other volumes and folders do not wait for it too. */
  hasLagged = false;
  readonly #clock: Clock;
  readonly #pace: StorePace;
  readonly #givenUp = new AbortController();

  constructor(clock: Clock, signal: AbortSignal) {
    this.signal = AbortSignal.any([signal, this.#givenUp.signal]);
    this.#clock = clock;
    this.#pace = new StorePace(clock);
  }

  /**
   * Waits for the call. If it outlasts `signal` by `GRACE_MS`, this throws the signal's reason and leaves the call behind,
   * which is no worse for the store than a crash at that point.
   */
  async waitFor<T>(call: Promise<T>): Promise<T> {
    try {
      return await raceAbort(call, this.signal);
    } catch (error) {
      if (this.signal.aborted && (await waitAtMost(this.#clock, GRACE_MS, call))) return call;
      throw error;
    }
  }

  /** Like `waitFor`, for a call that a store answers quickly. Its wait counts towards the limit of `supervise`. */
  readonly waitBriefly: StorePace['track'] = (call, countBytes) => this.waitFor(this.#pace.track(call, countBytes));

  /**
   * Waits for all of a backup's work with the store. It gives up on a folder that has stopped answering, which unlike a
   * remote store has no time limits of its own. If the backup has given up on its store, that is the error.
   */
  async supervise<T>(work: Promise<T>, isRemote: boolean): Promise<T> {
    try {
      if (!isRemote && !(await this.#pace.keepsUp(LAST_PACE, work)))
        this.#giveUp(
          `the archive store has not answered for ${LAST_PACE.maxLagMs / 60_000} minutes`,
          "check the store's disk or network share, and back up again",
        );
      return await work;
    } catch (error) {
      if (this.#givenUp.signal.aborted) throw this.#givenUp.signal.reason;
      const isAbort = this.signal.aborted && error === this.signal.reason && !(error instanceof Fault);
      throw isAbort ? new Fault('CANCELLED', 'the backup was cancelled', { cause: error }) : error;
    }
  }

  /**
   * Waits for a read of `label` for which services are down and which needs the store. It fails at once if the backup is
   * cancelled, and also if the store hangs or crawls, so that the services start again.
   */
  async limitDowntime(pace: StorePace, label: string, read: Promise<void>): Promise<void> {
    if (await pace.keepsUp(DOWNTIME_PACE, raceAbort(read, this.signal))) return;
    throw this.#giveUp(
      `gave up reading ${label}, because stopped services had to wait for an archive store that hangs or takes less than 1 MiB/s`,
      'check the store, or make room in the state directory for what the backup reads while services are stopped',
    );
  }

  /** Returns the store with each call passed through `waitFor`. */
  wrapStore(store: BlobStore): BlobStore {
    return {
      putBlob: (source, ...rest) =>
        this.waitFor(this.#pace.trackUpload(source, (tracked) => store.putBlob(tracked, ...rest))),
      hasBlob: (...args) => this.waitBriefly(store.hasBlob(...args)),
      readBlob: (...args) => this.#wrapChunks(store.readBlob(...args)),
    };
  }

  /** Opens a restic repository, and returns it with its calls passed through `waitFor`. */
  async wrapRepository(opening: Promise<BlobWriter>): Promise<BlobWriter> {
    const writer = await this.waitFor(opening).catch((error: unknown) => {
      // A repository that opens after all must not stay locked.
      opening.then((late) => late.close()).catch(() => {});
      throw error;
    });
    const { openNode } = writer;
    const wrapNode = ({ repository, ...node }: NodeWriter): NodeWriter => ({
      ...node,
      repository: { ...repository, files: wrapFiles(repository.files, this.waitBriefly) },
    });
    return {
      put: (source, options) => this.waitFor(this.#pace.trackUpload(source, (tracked) => writer.put(tracked, options))),
      openNode: openNode && (async (...args) => wrapNode(await this.waitFor(openNode(...args)))),
      close: () => writer.close(),
    };
  }

  #giveUp(message: string, cure: string): Fault {
    const fault = new Fault('ARCHIVE_FAILED', message, { data: { cure } });
    this.#givenUp.abort(fault);
    return fault;
  }

  #wrapChunks(chunks: AsyncIterable<Uint8Array>): AsyncIterable<Uint8Array> {
    const iterator = chunks[Symbol.asyncIterator]();
    return {
      [Symbol.asyncIterator]: () => ({
        next: () => this.waitBriefly(iterator.next()),
        return: () => this.waitFor(iterator.return?.() ?? Promise.resolve({ done: true, value: undefined })),
      }),
    };
  }
}
