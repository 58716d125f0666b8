// Finds the snapshots that need data which a restic repository has lost. A tree is restic's list of one folder. Each
// tree is read once, however many snapshots share it, and no file is read unless its pack is known to be damaged.
import { sha256Hex } from '../../../core/archive/canonical-json.ts';
import { Fault, ignoreCodes, ignoreFault } from '../../../core/fault.ts';
import type { RepositoryFiles } from '../../../ports/trees.ts';
import { withCache } from '../cached-files.ts';
import { MAX_FILE_BYTES, toFilePath } from '../repository-files.ts';
import type { RepositoryKey } from '../repository-key.ts';
import { type IndexedBlob, readIndex } from './read-index.ts';
import { listSizes } from './stored-file.ts';

/** Enough for a folder with about two million files. */
const MAX_TREE_BYTES = 1024 ** 3;
/** A blob is remembered by this many hex digits of its ID, which fit into a number. */
const PREFIX_DIGITS = 13;
/** An ID in a JSON list has 64 digits, two quotes and a comma or the closing bracket. */
const LISTED_ID_BYTES = 67;
const QUOTE = 0x22;

export interface TreeSource {
  readonly files: RepositoryFiles;
  /** restic's local cache, which saves downloading the trees that it has. */
  readonly cache: RepositoryFiles | null;
  readonly key: RepositoryKey;
  /** The paths of the files that are known to be lost or damaged. */
  readonly damaged: ReadonlySet<string>;
  readonly signal: AbortSignal;
}

export interface BrokenTrees {
  /** The IDs of the trees that lack data, at any depth. */
  readonly broken: ReadonlySet<string>;
  /** The paths of the files that could not be read, although they were not known to be damaged. */
  readonly doubtful: ReadonlySet<string>;
}

export async function findBrokenTrees(source: TreeSource, roots: Iterable<string>): Promise<BrokenTrees> {
  const doubtful = new Set<string>();
  const { trees, data } = await listReadableBlobs(source, doubtful);
  const parents = new Map<string, string[]>(Array.from(roots, (root) => [root, []]));
  const broken = new Set<string>();
  let pending = [...parents.keys()];

  function visitTree({ id, pack }: IndexedBlob, tree: Buffer | null): void {
    if (tree === null) {
      doubtful.add(toFilePath('data/', pack));
      broken.add(id);
      return;
    }
    if (listIds(tree, '"content":[').some((blob) => !data.has(blob))) broken.add(id);
    for (const child of listIds(tree, '"subtree":')) {
      if (!parents.has(child)) {
        parents.set(child, []);
        pending.push(child);
      }
      parents.get(child)!.push(id);
    }
  }

  while (pending.length > 0) {
    for (const id of pending) if (!trees.has(id)) broken.add(id);
    const level = pending.flatMap((id) => trees.get(id) ?? []);
    pending = [];
    for (const blobs of Map.groupBy(level, ({ pack }) => pack).values()) await readTrees(source, blobs, visitTree);
  }
  // Iterating over a set also visits the members that are added meanwhile.
  for (const id of broken) for (const parent of parents.get(id) ?? []) broken.add(parent);
  return { broken, doubtful };
}

/** A set of blob IDs that takes little memory. It has many parts, because one `Set` holds at most 16 million values. */
class BlobIds {
  readonly #parts = new Map<string, Set<number>>();

  add(id: string): void {
    const part = this.#parts.get(id.slice(-2)) ?? new Set();
    this.#parts.set(id.slice(-2), part.add(toPrefix(id)));
  }

  has(id: string): boolean {
    return this.#parts.get(id.slice(-2))?.has(toPrefix(id)) ?? false;
  }
}

const toPrefix = (id: string): number => Number.parseInt(id.slice(0, PREFIX_DIGITS), 16);

async function listReadableBlobs(
  source: TreeSource,
  doubtful: Set<string>,
): Promise<{ readonly trees: ReadonlyMap<string, IndexedBlob>; readonly data: BlobIds }> {
  const { key, damaged, signal } = source;
  const files = withCache(source.files);
  const [trees, data] = [new Map<string, IndexedBlob>(), new BlobIds()];
  const add = (blob: IndexedBlob): void => void (blob.isTree ? trees.set(blob.id, blob) : data.add(blob.id));
  for (const index of (await listSizes(files, 'index/')).keys()) {
    signal.throwIfAborted();
    const packs = await readIndex(files, key, index);
    if (packs === 'missing') throw new Fault('REPOSITORY_LOCKED', `another program is pruning ${files.url}`);
    if (packs === 'damaged') {
      doubtful.add(toFilePath('index/', index));
      continue;
    }
    for (const { id, blobs } of packs)
      if (damaged.has(toFilePath('data/', id))) await readBlobs(source, blobs, (blob, plain) => plain && add(blob));
      else for (const blob of blobs) add(blob);
  }
  return { trees, data };
}

/** Receives the content of a blob, or null if the blob is lost or damaged. */
type OnBlob = (blob: IndexedBlob, plain: Buffer | null) => unknown;

async function readTrees(source: TreeSource, blobs: readonly IndexedBlob[], onTree: OnBlob): Promise<void> {
  const unread = new Set(blobs);
  const onCached: OnBlob = (blob, plain) => {
    if (plain === null) return;
    unread.delete(blob);
    onTree(blob, plain);
  };
  if (source.cache) await readBlobs({ ...source, files: source.cache }, blobs, onCached).catch(ignoreFault);
  await readBlobs(source, [...unread], onTree);
}

/** Reads blobs of one pack, with a single request unless the store finds that part of the pack damaged. */
async function readBlobs(source: TreeSource, blobs: readonly IndexedBlob[], onBlob: OnBlob): Promise<void> {
  const { files, key, signal } = source;
  signal.throwIfAborted();
  const sorted = blobs.toSorted((a, b) => a.offset - b.offset);
  const [first, last] = [sorted[0], sorted.at(-1)];
  if (!first || !last) return;
  const length = Math.min(MAX_FILE_BYTES, last.offset + last.length - first.offset);
  let bytes: Uint8Array | null = null;
  try {
    bytes = await files.read(toFilePath('data/', first.pack), first.offset, length);
  } catch (error) {
    ignoreCodes('ARCHIVE_DAMAGED')(error);
    // An encrypted store refuses a whole range for one wrong byte, so each half is tried alone.
    if (sorted.length > 1) {
      await readBlobs(source, sorted.splice(0, sorted.length >> 1), onBlob);
      return await readBlobs(source, sorted, onBlob);
    }
  }
  for (const blob of sorted) {
    const start = blob.offset - first.offset;
    const plain =
      bytes && key.unsealBlob(bytes.subarray(start, start + blob.length), blob.isCompressed, MAX_TREE_BYTES);
    onBlob(blob, plain && sha256Hex(plain) === blob.id ? plain : null);
  }
}

/**
 * Yields the IDs that follow each occurrence of `field`. The tree is not parsed, because it can be very large. A file's
 * name cannot imitate a field, since JSON escapes the quotes in it.
 */
function* listIds(tree: Buffer, field: string): Generator<string> {
  for (let at = tree.indexOf(field); at >= 0; at = tree.indexOf(field, at))
    for (at += field.length; tree[at] === QUOTE; at += LISTED_ID_BYTES) {
      yield tree.toString('latin1', at + 1, at + 65);
      if (!field.endsWith('[')) break;
    }
}
