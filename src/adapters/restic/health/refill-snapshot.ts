// Brings back the data that a snapshot has lost, from a copy of that snapshot in another repository. Only the lost data
// is sent, nothing is deleted, and every other snapshot that needs the same data is whole again too.
import type { ResticLocation } from '../../../core/archive/payload.ts';
import { Fault } from '../../../core/fault.ts';
import type { RepositoryFiles, StoredTree } from '../../../ports/trees.ts';
import { copySnapshots } from '../in-store/create-repository.ts';
import type { NodeRepository } from '../in-store/node-repository.ts';

/** Returns how many bytes were sent. */
export async function refillSnapshot(
  repository: NodeRepository,
  location: ResticLocation,
  source: StoredTree,
  signal: AbortSignal,
): Promise<number> {
  const { options, health } = repository;
  const lock = await repository.shareForWriting(signal, source.files);
  try {
    if ((await health.listDamaged('data/')).length > 0)
      throw new Fault('REPOSITORY_LOCKED', `cannot repair ${repository.url}: it is in use, or nothing may be deleted`);
    // If the snapshot is still unreadable afterwards, it has other damage, which must be looked for.
    await health.markBroken(new Set());
    const isListed = (await repository.find(location, signal)) !== null;
    const files = isListed ? hideSnapshots(options.files) : options.files;
    return await copySnapshots({ ...options, files }, source.files, [source.snapshot], signal);
  } finally {
    lock.release();
  }
}

/** restic skips a snapshot that it has copied before. It is therefore shown none, and its new one is discarded. */
export const hideSnapshots = (files: RepositoryFiles): RepositoryFiles => ({
  ...files,
  list: async (folder) => (folder === 'snapshots/' ? [] : await files.list(folder)),
  async write(path, bytes) {
    if (!path.startsWith('snapshots/')) await files.write(path, bytes);
  },
});
