// Keeps some of a disk's space for the prune of a restic repository, as files of random bytes. restic must write what it
// keeps of a pack before it deletes that pack, which it could not do once another program has filled the disk.
import { randomBytes } from 'node:crypto';
import { ignoreFault } from '../../../core/fault.ts';
import type { RepositoryFiles } from '../../../ports/trees.ts';
import { withCache } from '../cached-files.ts';

const FOLDER = 'reserve/';
/** With less free space than this, a store counts as nearly full. */
export const LOW_SPACE_BYTES = 1024 ** 3;
/** Enough to rewrite two packs. What that frees makes room for the next ones. */
const MAX_PACK_BYTES = 32 * 1024 ** 2;
const MAX_SHARE = 0.1;
const MAX_PIECE_BYTES = 4 * 1024 ** 2;
const MIN_PIECE_BYTES = 64 * 1024;

const sumSizes = (listed: readonly { readonly sizeBytes: number }[]): number =>
  listed.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0);

export async function releaseReserve(files: RepositoryFiles): Promise<void> {
  for (const { name } of await files.list(FOLDER)) await files.remove(FOLDER + name);
}

/** Fits the reserve to the repository's size. A store whose free space is unknown, such as a bucket, gets none. */
export async function renewReserve(files: RepositoryFiles, freeBytes: number | null): Promise<void> {
  // The reserve is a precaution, for which no backup or prune may fail.
  if (freeBytes !== null) await resizeReserve(files, freeBytes).catch(ignoreFault);
}

/** For the end of a backup or copy. Measuring a repository takes many requests, so that is usually left to prunes. */
export async function renewReserveIfLow(files: RepositoryFiles, measure: () => Promise<number | null>): Promise<void> {
  const freeBytes = await measure().catch(() => null);
  if (freeBytes !== null && freeBytes < LOW_SPACE_BYTES) await renewReserve(files, freeBytes);
}

async function resizeReserve(files: RepositoryFiles, freeBytes: number): Promise<void> {
  const pieces = await files.list(FOLDER);
  const [packBytes, indexBytes] = [
    sumSizes(await withCache(files).list('data/')),
    sumSizes(await files.list('index/')),
  ];
  const wantedBytes = Math.min(packBytes * MAX_SHARE, MAX_PACK_BYTES + indexBytes);
  let lackingBytes = wantedBytes - sumSizes(pieces);
  let spareBytes = freeBytes;
  for (const { name, sizeBytes } of pieces.toSorted((a, b) => a.sizeBytes - b.sizeBytes)) {
    if (lackingBytes >= 0) break;
    await files.remove(FOLDER + name);
    lackingBytes += sizeBytes;
    spareBytes += sizeBytes;
  }
  // Most of the last free space is left to the next backup.
  for (let left = Math.min(lackingBytes, spareBytes / 4); left >= MIN_PIECE_BYTES; left -= MAX_PIECE_BYTES) {
    const bytes = randomBytes(Math.floor(Math.min(left, MAX_PIECE_BYTES)));
    await files.write(FOLDER + randomBytes(12).toString('hex'), bytes);
  }
}
