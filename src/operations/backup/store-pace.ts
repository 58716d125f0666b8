// Measures how far a store falls behind a pace while it is being waited for.
import { waitAtMost } from '../../core/async/race.ts';
import type { Clock } from '../../ports/clock.ts';
import type { RepositoryFiles } from '../../ports/trees.ts';

export interface Pace {
  readonly bytesPerSecond: number;
  /** How far the store may fall behind. A store that hangs gets there after exactly this time. */
  readonly maxLagMs: number;
}

/** Counting ticks, unlike one long timer, does not blame the store for time in which this process was busy. */
const TICKS_PER_LAG = 20;

export class StorePace {
  readonly #clock: Clock;
  /** The number of calls that wait for the store. */
  #waiting = 0;
  #movedBytes = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Returns true when `work` has ended, or false as soon as the store lags too far behind. `work` then continues. */
  async keepsUp({ bytesPerSecond, maxLagMs }: Pace, work: Promise<unknown>): Promise<boolean> {
    const tickMs = maxLagMs / TICKS_PER_LAG;
    for (let lagMs = 0; lagMs < maxLagMs;) {
      const movedBefore = this.#movedBytes;
      if (await waitAtMost(this.#clock, tickMs, work)) return true;
      const earnedMs = ((this.#movedBytes - movedBefore) / bytesPerSecond) * 1_000;
      lagMs = Math.max(0, lagMs + (this.#waiting > 0 ? tickMs : 0) - earnedMs);
    }
    return false;
  }

  /** `countBytes` tells how much the call has moved. A call that moves no content counts as one byte. */
  async track<T>(call: Promise<T>, countBytes: (result: T) => number = () => 1): Promise<T> {
    this.#waiting++;
    try {
      const result = await call;
      this.#movedBytes += countBytes(result);
      return result;
    } finally {
      this.#waiting--;
    }
  }

  /** Tracks a call that consumes `source`. The time that it waits for `source` is not the store's. */
  trackUpload<T>(
    source: AsyncIterable<Uint8Array>,
    upload: (source: AsyncIterable<Uint8Array>) => Promise<T>,
  ): Promise<T> {
    const chunks = source[Symbol.asyncIterator]();
    const next = async (): Promise<IteratorResult<Uint8Array>> => {
      this.#waiting--;
      try {
        const step = await chunks.next();
        if (!step.done) this.#movedBytes += step.value.length;
        return step;
      } finally {
        this.#waiting++;
      }
    };
    const end = async (): Promise<IteratorResult<Uint8Array>> => chunks.return?.() ?? { done: true, value: undefined };
    return this.track(upload({ [Symbol.asyncIterator]: () => ({ next, return: end }) }));
  }

  trackFiles(files: RepositoryFiles): RepositoryFiles {
    return wrapFiles(files, (call, countBytes) => this.track(call, countBytes));
  }
}

/** Returns the files of a restic repository with each call passed through `wrap`. */
export const wrapFiles = (files: RepositoryFiles, wrap: StorePace['track']): RepositoryFiles => ({
  url: files.url,
  getSize: (path) => wrap(files.getSize(path)),
  read: (...args) => wrap(files.read(...args), (bytes) => bytes?.length ?? 1),
  write: (path, bytes) => wrap(files.write(path, bytes), () => bytes.length),
  remove: (path) => wrap(files.remove(path)),
  list: (folder) => wrap(files.list(folder)),
});
