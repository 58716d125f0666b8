// Compares the index of a restic repository with the packs that exist. That finds a lost or cut pack, and a lost or
// cut index file, from two listings. Each index file is read only once, because its name fixes its content.
import { readFile, writeFile } from 'node:fs/promises';
import { forEachConcurrently } from '../../../core/async/concurrency.ts';
import { Fault } from '../../../core/fault.ts';
import { parseJsonMap } from '../../../core/json.ts';
import type { RepositoryFiles } from '../../../ports/trees.ts';
import { toFilePath } from '../repository-files.ts';
import type { RepositoryKey } from '../repository-key.ts';
import { type IndexedPack, readIndex } from './read-index.ts';
import { listSizes, readStoredFile } from './stored-file.ts';

const CONCURRENT_READS = 3;
const MAX_ATTEMPTS = 3;
/** A pack ends in a header with one entry for each blob. Its encryption and its length take `fixed` bytes. */
const HEADER_BYTES = { fixed: 36, plainEntry: 37, compressedEntry: 41 };

interface IndexSummary {
  readonly sizeBytes: number;
  /** The size that each pack must have, by ID. */
  readonly packs: Readonly<Record<string, number>>;
}

export interface IndexComparison {
  /** The paths of the packs that the index lists, and that are missing or too short. */
  readonly doubtfulPacks: readonly string[];
  /** The paths of the index files that are unreadable, or whose size has changed. */
  readonly doubtfulIndexes: readonly string[];
  /** The IDs of the packs that no index lists, such as those of a running backup or of a lost index file. */
  readonly unindexedPacks: readonly string[];
}

/** `cachePath` is a local file for the summaries of the index files. The index files in `damaged` are read again. */
export async function compareIndex(
  files: RepositoryFiles,
  key: RepositoryKey,
  cachePath: string,
  damaged: readonly string[],
  signal: AbortSignal,
): Promise<IndexComparison> {
  for (let attempt = 0; attempt < MAX_ATTEMPTS; attempt++) {
    // The index is listed first, because restic writes a pack before the index file that names it.
    const indexes = await listSizes(files, 'index/');
    const summaries = await summarizeIndexes(files, key, indexes, cachePath, signal);
    for (const id of indexes.keys())
      if (damaged.includes(`index/${id}`) && (await readStoredFile(files, `index/${id}`)) === 'damaged')
        summaries.delete(id);
    const packs = await listSizes(files, 'data/');
    const expected = new Map([...summaries.values()].flatMap((summary) => Object.entries(summary.packs)));
    const doubtfulPacks = [...expected]
      .filter(([id, sizeBytes]) => (packs.get(id) ?? 0) < sizeBytes)
      .map(([id]) => toFilePath('data/', id));
    if (doubtfulPacks.length > 0) {
      // A prune on another host removes an index file before the packs that the file names.
      const remaining = await listSizes(files, 'index/');
      if (indexes.keys().some((id) => !remaining.has(id))) continue;
    }
    const doubtfulIndexes = [...indexes]
      .filter(([id, sizeBytes]) => summaries.get(id)?.sizeBytes !== sizeBytes)
      .map(([id]) => toFilePath('index/', id));
    return { doubtfulPacks, doubtfulIndexes, unindexedPacks: [...packs.keys()].filter((id) => !expected.has(id)) };
  }
  throw new Fault('REPOSITORY_LOCKED', `another program keeps rewriting the index of ${files.url}`);
}

async function summarizeIndexes(
  files: RepositoryFiles,
  key: RepositoryKey,
  sizes: ReadonlyMap<string, number>,
  cachePath: string,
  signal: AbortSignal,
): Promise<Map<string, IndexSummary>> {
  const before = await readFile(cachePath, 'utf8').catch(() => '');
  const cached = (parseJsonMap(before) ?? {}) as Readonly<Record<string, IndexSummary>>;
  const summaries = new Map(Object.entries(cached).filter(([id]) => sizes.has(id)));
  await forEachConcurrently(sizes, CONCURRENT_READS, async ([id, sizeBytes]) => {
    if (summaries.has(id)) return;
    signal.throwIfAborted();
    const packs = await readIndex(files, key, id);
    if (typeof packs === 'string') return;
    summaries.set(id, { sizeBytes, packs: Object.fromEntries(packs.map((pack) => [pack.id, measurePack(pack)])) });
  });
  const after = JSON.stringify(Object.fromEntries(summaries));
  // Without the cache, as on a full disk, the index files are only read again.
  if (after !== before) await writeFile(cachePath, after, { mode: 0o600 }).catch(() => {});
  return summaries;
}

function measurePack({ blobs }: IndexedPack): number {
  let sizeBytes = HEADER_BYTES.fixed;
  for (const { length, isCompressed } of blobs)
    sizeBytes += length + (isCompressed ? HEADER_BYTES.compressedEntry : HEADER_BYTES.plainEntry);
  return sizeBytes;
}
