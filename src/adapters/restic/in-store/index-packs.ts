// Adds packs to the index that it does not list: those of a lost index file, those that read right again, and those of
// an interrupted backup or copy, whose next attempt then need not send their data again.
import type { RepositoryFiles } from '../../../ports/trees.ts';
import { readStoredFile, writeAndReadBack } from '../health/stored-file.ts';
import { toFilePath } from '../repository-files.ts';
import { RepositoryKey } from '../repository-key.ts';
import { type SessionOptions, StoreSession } from '../store-session.ts';
import { holdBackupLock } from './backup-lock.ts';
import { openMemoryFiles } from './memory-files.ts';

/**
 * Runs `restic repair index` on a view of the repository that has only the packs with these IDs, so restic reads and
 * deletes nothing else. No backup may be running. Throws REPOSITORY_LOCKED while someone else prunes the repository.
 */
export async function indexLeftoverPacks(
  options: SessionOptions,
  ids: readonly string[],
  signal: AbortSignal,
): Promise<void> {
  if (ids.length === 0) return;
  // A prune takes packs out of the index before it deletes them. If they were indexed again in between, later backups
  // would rely on data that is gone.
  const unlock = await holdBackupLock(options.files, await RepositoryKey.open(options.files));
  await indexPacks(options, ids, signal).finally(unlock);
}

async function indexPacks(options: SessionOptions, ids: readonly string[], signal: AbortSignal): Promise<void> {
  const { files } = options;
  const packs: { name: string; sizeBytes: number }[] = [];
  // Read each pack in full, and index only the intact ones. restic checks only the header, so it would index a damaged
  // pack, and a later prune could keep that copy of a blob and delete the good one.
  for (const name of ids) {
    signal.throwIfAborted();
    const bytes = await readStoredFile(files, toFilePath('data/', name));
    if (typeof bytes !== 'string') packs.push({ name, sizeBytes: bytes.length });
  }
  if (packs.length === 0) return;
  const written = new Map<string, Uint8Array>();
  const memory = openMemoryFiles(files.url, written);
  const choose = (path: string): RepositoryFiles => (/^(?:config|keys\/|data\/)/.test(path) ? files : memory);
  const view: RepositoryFiles = {
    ...memory,
    getSize: (path) => choose(path).getSize(path),
    read: (path, fromByte, maxBytes) => choose(path).read(path, fromByte, maxBytes),
    list: async (folder) => (folder === 'data/' ? packs : await choose(folder).list(folder)),
  };
  await StoreSession.use({ ...options, files: view, cacheDirectory: null }, signal, (session) =>
    session.restic.repairIndex(session.signal),
  );
  for (const [path, bytes] of written) if (path.startsWith('index/')) await writeAndReadBack(files, path, bytes);
}
