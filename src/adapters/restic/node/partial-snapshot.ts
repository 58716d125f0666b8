// Makes a snapshot in memory that has only the part of a stored one that a drill or rehearsal restores. With patterns,
// restic would compare each file with each of the hundreds of selected paths, three times over.
import { posix } from 'node:path';
import { fromByteString } from '../../../core/archive/archive-tree.ts';
import { sha256Hex } from '../../../core/archive/canonical-json.ts';
import { createPartFilter, listParents, type PayloadPart } from '../../../core/archive/payload-part.ts';
import type { UnknownMap } from '../../../core/json.ts';
import { isWithin } from '../../../core/paths.ts';
import { type StoredTree, TREE_ROOT } from '../../../ports/trees.ts';
import { overlayFiles } from '../overlay-files.ts';
import { toFilePath } from '../repository-files.ts';
import { RepositoryKey } from '../repository-key.ts';
import { walkSnapshot } from './walk-snapshot.ts';

/** The entries that stay in each folder, by the folder's path, and then by their own. */
type Listings = ReadonlyMap<string, ReadonlyMap<string, UnknownMap>>;

/** Nothing is written to the store. Throws like `walkSnapshot`. */
export async function narrowSnapshot(tree: StoredTree, part: PayloadPart, signal: AbortSignal): Promise<StoredTree> {
  const listings = await listPart(tree, part, signal);
  const key = await RepositoryKey.open(tree.files);
  const sealedTrees: Buffer[] = [];
  const blobs: UnknownMap[] = [];
  let packBytes = 0;

  function addTree(folder: string): string {
    const nodes = [...listings.get(folder)!].map(([path, node]) =>
      listings.has(path) ? { ...node, subtree: addTree(path) } : node,
    );
    const id = sha256Hex(JSON.stringify({ nodes }));
    const sealed = key.seal({ nodes });
    blobs.push({ id, type: 'tree', offset: packBytes, length: sealed.length });
    sealedTrees.push(sealed);
    packBytes += sealed.length;
    return id;
  }

  const added = new Map<string, Uint8Array>();
  function addFile(folder: string, bytes: Buffer): string {
    const id = sha256Hex(bytes);
    added.set(toFilePath(folder, id), bytes);
    return id;
  }

  const root = addTree('/');
  // The pack needs no header, because a restore finds each blob through the index.
  const pack = addFile('data/', Buffer.concat(sealedTrees));
  addFile('index/', key.seal({ packs: [{ id: pack, blobs }] }));
  const snapshot = addFile('snapshots/', key.seal({ tree: root, paths: [TREE_ROOT] }));
  return { ...tree, snapshot, files: overlayFiles(tree.files, added, new Set()) };
}

/** Lists only the folders that may lose entries, and reads none that loses all. The others keep their stored trees. */
async function listPart(tree: StoredTree, part: PayloadPart, signal: AbortSignal): Promise<Listings> {
  const isInPart = createPartFilter(part);
  const toPartPath = (nodePath: string): string => fromByteString(nodePath.slice(TREE_ROOT.length + 1));
  // The type matters only for the hard links of a tar. In a snapshot, each link has the content.
  const stays = (nodePath: string): boolean =>
    isWithin(nodePath, TREE_ROOT) && isInPart({ path: toPartPath(nodePath), type: 'file', linkTarget: null });
  const mayLoseEntries = (nodePath: string): boolean => {
    const path = toPartPath(nodePath);
    return stays(nodePath) && part.without.some((folder) => isWithin(path, folder) || isWithin(folder, path));
  };
  const leadingOn = new Set([...part.emptyFolders, ...part.kept].flatMap(listParents));
  // No name has a zero byte, so this one stands for each entry that the part does not name.
  const mayKeepEntries = (nodePath: string): boolean => leadingOn.has(toPartPath(nodePath)) || stays(`${nodePath}/\0`);
  const enters = (nodePath: string): boolean => mayLoseEntries(nodePath) && mayKeepEntries(nodePath);
  const listings = new Map([['/', new Map<string, UnknownMap>()]]);
  for await (const entries of walkSnapshot(tree, signal, enters))
    for (const { path, node } of entries.filter(({ path }) => stays(path))) {
      listings.get(posix.dirname(path))?.set(path, node);
      if (node['type'] === 'dir' && mayLoseEntries(path)) listings.set(path, new Map());
    }
  return listings;
}
