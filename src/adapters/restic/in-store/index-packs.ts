// Adds packs to the index that it does not list: those of a lost index file, and those of an interrupted backup or copy,
// whose next attempt then need not send their data again.
import type { RepositoryFiles } from '../../../ports/trees.ts';
import { withCache } from '../cached-files.ts';
import { ID, MAX_FILE_BYTES, toFilePath } from '../repository-files.ts';
import { RepositoryKey } from '../repository-key.ts';
import { type SessionOptions, StoreSession } from '../store-session.ts';
import { holdBackupLock } from './backup-lock.ts';
import { openMemoryFiles } from './memory-files.ts';

const INDEXED_PACK = /"id":"([0-9a-f]{64})","blobs"/g;

/**
 * Runs `restic repair index` on a view of the repository that has only the unindexed packs, so restic reads and deletes
 * nothing else. No backup may be running. Throws REPOSITORY_LOCKED while someone else prunes the repository.
 */
export async function indexLeftoverPacks(options: SessionOptions, signal: AbortSignal): Promise<void> {
  const key = await RepositoryKey.open(options.files);
  // A prune takes packs out of the index before it deletes them. If they were indexed again in between, later backups
  // would rely on data that is gone.
  const unlock = await holdBackupLock(options.files, key);
  await indexPacks(options, key, signal).finally(unlock);
}

async function indexPacks(options: SessionOptions, key: RepositoryKey, signal: AbortSignal): Promise<void> {
  const { files } = options;
  const packs = await listUnindexedPacks(files, key, signal);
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
  for (const [path, bytes] of written) if (path.startsWith('index/')) await files.write(path, bytes);
}

async function listUnindexedPacks(
  files: RepositoryFiles,
  key: RepositoryKey,
  signal: AbortSignal,
): ReturnType<RepositoryFiles['list']> {
  const packs = new Map((await files.list('data/')).flatMap((pack) => (ID.test(pack.name) ? [[pack.name, pack]] : [])));
  const cached = withCache(files);
  for (const { name } of await cached.list('index/')) {
    signal.throwIfAborted();
    const bytes = ID.test(name) ? await cached.read(toFilePath('index/', name), 0, MAX_FILE_BYTES) : undefined;
    const index = bytes && key.unseal(bytes);
    // An index that cannot be read may list any of the packs.
    if (index === null) return [];
    for (const [, pack] of index?.matchAll(INDEXED_PACK) ?? []) packs.delete(pack!);
  }
  return [...packs.values()];
}
