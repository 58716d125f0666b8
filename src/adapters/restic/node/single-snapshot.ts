// Lets a node restore a snapshot from the repository of another node. Whoever can read a repository can read all of its
// backups, so the node gets a temporary repository with only that snapshot.
import { Fault } from '../../../core/fault.ts';
import type { StoredTree } from '../../../ports/trees.ts';
import type { Programs } from '../../process/run.ts';
import { copySnapshots } from '../in-store/create-repository.ts';
import { MAX_SMALL_FILE_BYTES, RepositoryKey } from '../repository-key.ts';
import { copyKeyFiles, SpooledFiles } from './spooled-files.ts';

export async function withSingleSnapshot<T>(
  programs: Programs,
  tree: StoredTree,
  signal: AbortSignal,
  work: (copy: StoredTree) => Promise<T>,
): Promise<T> {
  const files = new SpooledFiles();
  try {
    const original = await (await RepositoryKey.open(tree.files)).readSnapshot(tree.snapshot);
    await copyKeyFiles(tree.files, files, MAX_SMALL_FILE_BYTES);
    await copySnapshots({ programs, cacheDirectory: null, files }, tree.files, [tree.snapshot], signal);
    const [copy] = await (await RepositoryKey.open(files)).listSnapshots(signal);
    if (copy === undefined || copy.tree !== original?.tree)
      throw new Fault('ARCHIVE_MISSING', `${tree.files.url} no longer contains snapshot ${tree.snapshot}`);
    return await work({ ...tree, files, snapshot: copy.id });
  } finally {
    await files.close();
  }
}
