// Lets restic prune a repository in which some snapshots lack data, which it would refuse. restic is shown substitutes
// that name only the surviving data, and that exist only in memory. The damaged snapshots stay as they are, so their
// other files can still be extracted, and a replica can still repair them.
import { Fault } from '../../../core/fault.ts';
import type { RepositoryFiles } from '../../../ports/trees.ts';
import { findBrokenTrees } from '../health/broken-trees.ts';
import { readIndex } from '../health/read-index.ts';
import { listSizes } from '../health/stored-file.ts';
import { toFilePath } from '../repository-files.ts';
import { RepositoryKey } from '../repository-key.ts';
import { overlayFiles } from './overlay-files.ts';

export interface Substitution {
  /** The IDs of the snapshots that lack data. `restic repair snapshots` makes their substitutes. */
  readonly snapshots: readonly string[];
  /**
   * Keeps all changes to snapshots in memory. It also spares the packs with the trees that lead to lost data, which the
   * substitutes do not use. A prune drops those packs from the index, so they must be added to it again.
   */
  view(files: RepositoryFiles): RepositoryFiles;
}

/** The index must list only intact packs. Throws ARCHIVE_DAMAGED if it does not. */
export async function planSubstitution(files: RepositoryFiles): Promise<Substitution> {
  const key = await RepositoryKey.open(files);
  const snapshots = await key.listSnapshots();
  const source = { files, key, cache: null, damaged: new Set<string>(), signal: new AbortController().signal };
  const { broken, doubtful } = await findBrokenTrees(
    source,
    snapshots.map(({ tree }) => tree),
  );
  for (const path of doubtful) throw new Fault('ARCHIVE_DAMAGED', `${files.url}${path} is missing or damaged`);
  const spared = await findPacksOfTrees(files, key, broken);
  const [substitutes, hidden] = [new Map<string, Uint8Array>(), new Set<string>()];
  return {
    snapshots: snapshots.filter(({ tree }) => broken.has(tree)).map(({ id }) => id),
    view: (stored) => ({
      ...overlayFiles(stored, substitutes, hidden),
      async write(path, bytes) {
        if (path.startsWith('snapshots/')) substitutes.set(path, bytes);
        else await stored.write(path, bytes);
      },
      async remove(path) {
        if (path.startsWith('snapshots/')) hidden.add(path);
        else if (!spared.has(path)) await stored.remove(path);
      },
    }),
  };
}

async function findPacksOfTrees(
  files: RepositoryFiles,
  key: RepositoryKey,
  trees: ReadonlySet<string>,
): Promise<ReadonlySet<string>> {
  const paths = new Set<string>();
  for (const index of (await listSizes(files, 'index/')).keys()) {
    const packs = await readIndex(files, key, index);
    if (typeof packs === 'string') throw new Fault('ARCHIVE_DAMAGED', `${files.url}index/${index} is ${packs}`);
    for (const { id, blobs } of packs)
      if (blobs.some((blob) => blob.isTree && trees.has(blob.id))) paths.add(toFilePath('data/', id));
  }
  return paths;
}
