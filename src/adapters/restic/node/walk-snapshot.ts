// Lists the entries of a snapshot from the repository's own files. No restic command prints extended attributes without
// also reading the contents of every file, and `restic find` takes several times as long for a plain list.
import { sha256Hex } from '../../../core/archive/canonical-json.ts';
import { forEachConcurrently } from '../../../core/async/concurrency.ts';
import { Fault } from '../../../core/fault.ts';
import { asList, asMap, parseJsonMap, type UnknownMap } from '../../../core/json.ts';
import type { RepositoryFiles, StoredTree } from '../../../ports/trees.ts';
import { withCache } from '../cached-files.ts';
import { type IndexedBlob, parsePacks } from '../health/read-index.ts';
import { withPackReader } from '../pack-reader.ts';
import { ID, MAX_FILE_BYTES, toFilePath } from '../repository-files.ts';
import { RepositoryKey } from '../repository-key.ts';
import { unquoteName } from './quoted-name.ts';

const CONCURRENT_READS = 3;
/** The most stored bytes of one folder's subfolders that are fetched ahead. */
const MAX_BATCH_BYTES = 8 * 1024 * 1024;
/** A forged snapshot can name one small folder any number of times, and at any depth. */
const MAX_FOLDERS = 20_000_000;
const MAX_DEPTH = 4_096;
const INDEX_MEMORY_MS = 30_000;

type Walk = AsyncGenerator<readonly SnapshotNode[]>;

export interface SnapshotNode {
  /** The path is absolute, and each character of it is one byte. */
  readonly path: string;
  /** restic's record of the entry. */
  readonly node: UnknownMap;
}

/**
 * Yields the entries in restic's own order, in which a folder is followed by its contents, and several at a time.
 * `enters` chooses the folders to read. Throws ARCHIVE_DAMAGED, or the store's error.
 */
export async function* walkSnapshot(
  { files, snapshot }: Pick<StoredTree, 'files' | 'snapshot'>,
  signal: AbortSignal,
  enters: (folder: string) => boolean = () => true,
): Walk {
  const key = await RepositoryKey.open(files);
  const blobs = await locateTrees(withCache(files), key, signal);
  const packs = withPackReader(files);
  let folderCount = 0;
  const fail = (problem = 'a folder that cannot be read'): never => {
    throw new Fault('ARCHIVE_DAMAGED', `restic snapshot ${snapshot} has ${problem}`);
  };
  const locate = (id: unknown): IndexedBlob => blobs.get(String(id)) ?? fail();

  /** The folders of one pack are fetched together, because each request to a remote store takes a round trip. */
  async function fetchAhead(folders: readonly IndexedBlob[], from: number): Promise<Map<IndexedBlob, Uint8Array>> {
    let to = from;
    for (let sizeBytes = 0; to < folders.length && sizeBytes < MAX_BATCH_BYTES; to++) sizeBytes += folders[to]!.length;
    const fetched = new Map<IndexedBlob, Uint8Array>();
    const groups = [...Map.groupBy(folders.slice(from, to), ({ pack }) => pack)];
    await forEachConcurrently(groups, CONCURRENT_READS, async ([pack, group]) => {
      signal.throwIfAborted();
      const start = group.reduce((first, { offset }) => Math.min(first, offset), MAX_FILE_BYTES);
      const end = group.reduce((last, { offset, length }) => Math.max(last, offset + length), start);
      const bytes =
        (end <= MAX_FILE_BYTES && (await packs.read(toFilePath('data/', pack), start, end - start))) || fail();
      // A copy frees the rest of the range, which may hold many other folders.
      for (const blob of group)
        fetched.set(blob, Buffer.from(bytes.subarray(blob.offset - start, blob.offset - start + blob.length)));
    });
    return fetched;
  }

  async function* walk(folder: string, blob: IndexedBlob, sealed: Uint8Array, depth: number): Walk {
    if (++folderCount > MAX_FOLDERS || depth > MAX_DEPTH)
      fail(`more than ${MAX_FOLDERS} folders, or more than ${MAX_DEPTH} levels of them`);
    const plain = key.unsealBlob(sealed, blob.isCompressed);
    const tree = (plain && sha256Hex(plain) === blob.id && parseTree(plain.toString())) || fail();
    const entries = asList(tree['nodes'])
      .map(asMap)
      .map((node) => ({ path: `${folder}/${unquoteName(String(node['name']))}`, node }));
    const places = entries.flatMap(({ path, node }, place) => (node['type'] === 'dir' && enters(path) ? place : []));
    const subfolders = places.map((place) => locate(entries[place]!.node['subtree']));
    let [fetched, next] = [new Map<IndexedBlob, Uint8Array>(), 0];
    for (const [index, place] of places.entries()) {
      yield entries.slice(next, place + 1);
      next = place + 1;
      const subfolder = subfolders[index]!;
      if (!fetched.has(subfolder)) fetched = await fetchAhead(subfolders, index);
      yield* walk(entries[place]!.path, subfolder, fetched.get(subfolder)!, depth + 1);
    }
    yield entries.slice(next);
  }

  const root = locate((await key.readSnapshot(snapshot))?.tree);
  yield* walk('', root, (await fetchAhead([root], 0)).get(root)!, 0);
}

/**
 * An inode number may be too large for JavaScript, and restic would take files whose numbers were rounded to the same
 * one for hard links. Such a number is kept as raw JSON, which takes a slower parse.
 */
function parseTree(text: string): UnknownMap | null {
  const tree = parseJsonMap(text);
  if (tree === null || !/":\d{16}/.test(text)) return tree;
  return JSON.parse(text, (_key, value, { source }) =>
    typeof value === 'number' && !Number.isSafeInteger(value) ? JSON.rawJSON(source!) : value,
  );
}

/**
 * The folders that each index file lists, by its URL. The file's name is its digest, so an entry cannot become stale. One
 * drill walks a snapshot three times, and an index mostly lists the contents of files.
 */
const treesByIndex = new Map<string, readonly IndexedBlob[]>();

async function locateTrees(
  files: RepositoryFiles,
  key: RepositoryKey,
  signal: AbortSignal,
): Promise<ReadonlyMap<string, IndexedBlob>> {
  async function readIndex(path: string): Promise<readonly IndexedBlob[]> {
    const bytes = await files.read(path, 0, MAX_FILE_BYTES);
    const index = parseJsonMap((bytes && key.unseal(bytes)) ?? '');
    if (index === null) return [];
    const found = parsePacks(index).flatMap(({ blobs }) => blobs.filter(({ isTree }) => isTree));
    treesByIndex.set(files.url + path, found);
    setTimeout(() => treesByIndex.delete(files.url + path), INDEX_MEMORY_MS).unref();
    return found;
  }

  const trees = new Map<string, IndexedBlob>();
  const indexes = (await files.list('index/')).filter(({ name }) => ID.test(name));
  await forEachConcurrently(indexes, CONCURRENT_READS, async ({ name }) => {
    signal.throwIfAborted();
    const path = toFilePath('index/', name);
    for (const blob of treesByIndex.get(files.url + path) ?? (await readIndex(path))) trees.set(blob.id, blob);
  });
  return trees;
}
