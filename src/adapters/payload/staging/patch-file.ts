// Updates the copy of a large file in the spool, the temporary file in which a backup collects its tar. Only the blocks
// that differ are written. No file system reports which parts of a file changed, and comparing is several times faster
// than copying.
import type { FileHandle } from 'node:fs/promises';
import type { TarLayout } from '../../../core/archive/tar-listing.ts';
import { readExactly, type Spool, type SpooledEntry } from './spool.ts';

const CHUNK_BYTES = 1024 * 1024;
const BLOCK_BYTES = 32 * 1024;
/** How many chunks are compared at the same time. It equals the size of Node's thread pool. */
const LANES = 4;

/** A range of bytes in the spool, the temporary file that holds the tar entries. */
export type Range = readonly [start: number, end: number];

interface Chunk {
  /** The position in the file. */
  readonly offset: number;
  readonly length: number;
  /** The position of the earlier content in the spool, or null if that part of the file was a hole or did not exist. */
  readonly spooledAt: number | null;
}

/**
 * Brings the spool's copy of a file up to date, and returns the ranges of the spool that hold the file's `extents`, in
 * order. The earlier copy, `previous`, is overwritten in place and must not be used again.
 */
export async function patchFile(
  spool: Spool,
  file: FileHandle,
  previous: SpooledEntry,
  extents: NonNullable<TarLayout['extents']>,
  signal: AbortSignal,
): Promise<readonly Range[]> {
  const chunks = [...splitIntoChunks(previous, extents)];
  const ranges: Range[] = [];
  const queue = chunks.entries();
  const runLane = async (): Promise<void> => {
    const buffers = [Buffer.allocUnsafe(CHUNK_BYTES), Buffer.allocUnsafe(CHUNK_BYTES)] as const;
    for (const [index, { offset, length, spooledAt }] of queue) {
      signal.throwIfAborted();
      const current = buffers[0].subarray(0, length);
      const spooled = buffers[1].subarray(0, length);
      await Promise.all([readExactly(file, current, offset), spooledAt === null || spool.read(spooled, spooledAt)]);
      const start = spooledAt ?? (await spool.append([current]));
      if (spooledAt !== null)
        for (const [from, to] of findDifferences(current, spooled))
          await spool.overwrite([current.subarray(from, to)], spooledAt + from);
      ranges[index] = [start, start + length];
    }
  };
  // Wait for every lane, so that none still uses the file when the caller closes it.
  for (const lane of await Promise.allSettled(Array.from({ length: LANES }, runLane)))
    if (lane.status === 'rejected') throw lane.reason;
  return ranges;
}

function* splitIntoChunks(previous: SpooledEntry, extents: NonNullable<TarLayout['extents']>): Generator<Chunk> {
  const spooled = previous.extents ?? [[0, previous.size]];
  let index = 0;
  let spooledStart = previous.contentStart;
  for (const [start, size] of extents)
    for (let offset = start; offset < start + size;) {
      for (let extent = spooled[index]; extent && extent[0] + extent[1] <= offset; extent = spooled[++index])
        spooledStart += extent[1];
      const [from, count] = spooled[index] ?? [Number.POSITIVE_INFINITY, 0];
      const isSpooled = from <= offset;
      const length = Math.min(offset + CHUNK_BYTES, start + size, isSpooled ? from + count : from) - offset;
      yield { offset, length, spooledAt: isSpooled ? spooledStart + offset - from : null };
      offset += length;
    }
}

function findDifferences(current: Buffer, spooled: Buffer): readonly Range[] {
  const differences: [number, number][] = [];
  for (let from = 0; from < current.length; from += BLOCK_BYTES) {
    const to = Math.min(from + BLOCK_BYTES, current.length);
    if (current.compare(spooled, from, to, from, to) === 0) continue;
    const last = differences.at(-1);
    if (last?.[1] === from) last[1] = to;
    else differences.push([from, to]);
  }
  return differences;
}
