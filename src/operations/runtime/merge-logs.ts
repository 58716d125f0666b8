// Passes on the logs of several containers as one: the past lines in time order, and then new lines as they arrive.
import type { LogLine, LogOptions } from '../../ports/container-engine.ts';
import type { LogRequest } from './control-types.ts';

/** When following begins, at most this many lines are read that the container wrote since its past lines were shown. */
const CATCH_UP_LINES = 10_000;

export interface LogSource {
  readonly name: string;
  read(options: LogOptions): AsyncIterable<LogLine>;
}

export class LogMerger {
  readonly #request: LogRequest;
  /** By source, the time of the newest line that was shown. */
  readonly #shownUntil = new Map<string, number>();

  constructor(request: LogRequest) {
    this.#request = request;
  }

  /**
   * Prints the past lines of all containers in time order, with only one line of each in memory. A container's own
   * order is kept, even if its clock went back.
   */
  async readPast(sources: readonly LogSource[]): Promise<void> {
    const { tail, sinceMs, onLine } = this.#request;
    const ended = new AbortController();
    const signal = AbortSignal.any([this.#request.signal, ended.signal]);
    const options = { tail, timestamps: true, signal, ...(sinceMs !== undefined && { sinceMs }) };
    const cursors = sources.map(({ name, read }) => ({ name, lines: read(options)[Symbol.asyncIterator]() }));
    const heads = new Map<(typeof cursors)[number], LogLine>();
    const advance = async (cursor: (typeof cursors)[number]): Promise<void> => {
      const { done, value } = await cursor.lines.next();
      if (done) heads.delete(cursor);
      else heads.set(cursor, value);
    };
    const getTime = (cursor: (typeof cursors)[number]): number =>
      heads.has(cursor) ? (heads.get(cursor)?.atMs ?? 0) : Number.POSITIVE_INFINITY;
    try {
      await Promise.all(cursors.map(advance));
      while (heads.size > 0 && !signal.aborted) {
        const oldest = cursors.reduce((a, b) => (getTime(b) < getTime(a) ? b : a));
        this.#shownUntil.set(oldest.name, Math.max(getTime(oldest), this.#shownUntil.get(oldest.name) ?? 0));
        onLine(oldest.name, heads.get(oldest)!);
        await advance(oldest);
      }
    } finally {
      ended.abort();
      await Promise.allSettled(cursors.map(({ lines }) => lines.return?.()));
    }
  }

  /**
   * Prints a container's lines after those that were shown. With `isNew`, that includes what it has written already.
   */
  async follow({ name, read }: LogSource, options: FollowOptions): Promise<void> {
    const { signal, isNew = false, follow = true, startedAtMs } = options;
    const { tail, onLine } = this.#request;
    let shownUntil = this.#shownUntil.get(name);
    const sinceMs = shownUntil === undefined ? (startedAtMs ?? this.#request.sinceMs) : Math.floor(shownUntil);
    const wanted = { tail: tail > 0 || isNew ? CATCH_UP_LINES : 0, follow, timestamps: true, signal };
    for await (const line of read({ ...wanted, ...(sinceMs !== undefined && { sinceMs }) })) {
      if (shownUntil !== undefined && (line.atMs ?? 0) <= shownUntil) continue;
      shownUntil = undefined;
      this.#shownUntil.set(name, line.atMs ?? 0);
      onLine(name, line);
    }
  }
}

interface FollowOptions {
  readonly signal: AbortSignal;
  readonly isNew?: boolean;
  /** Where a source begins of which no line was shown. */
  readonly startedAtMs?: number;
  /** False for a source that has ended. */
  readonly follow?: boolean;
}
