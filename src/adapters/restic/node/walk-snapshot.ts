// Lists the entries of a snapshot from the repository's own files. No restic command prints extended attributes without
// also reading the contents of every file.
import { sha256Hex } from '../../../core/archive/canonical-json.ts';
import { forEachConcurrently } from '../../../core/async/concurrency.ts';
import { Fault } from '../../../core/fault.ts';
import { asList, asMap, parseJsonMap, type UnknownMap } from '../../../core/json.ts';
import type { RepositoryFiles } from '../../../ports/trees.ts';
import { withCache } from '../cached-files.ts';
import { type IndexedBlob, parsePacks } from '../health/read-index.ts';
import { ID, MAX_FILE_BYTES, toFilePath } from '../repository-files.ts';
import { RepositoryKey } from '../repository-key.ts';
import { unquoteName } from './quoted-name.ts';

const CONCURRENT_READS = 3;
/** The most folders of one depth, whose paths are held in memory. */
const MAX_FOLDERS = 2_000_000;

interface Folder extends IndexedBlob {
  readonly path: string;
}

/**
 * Calls `onNode` with restic's record of each entry. Its path is absolute, and each character of it is one byte. Throws
 * ARCHIVE_DAMAGED, or the store's error.
 */
export async function walkSnapshot(
  files: RepositoryFiles,
  snapshot: string,
  signal: AbortSignal,
  onNode: (path: string, node: UnknownMap) => void,
): Promise<void> {
  const key = await RepositoryKey.open(files);
  const blobs = await locateTrees(withCache(files), key, signal);
  const fail = (problem = 'a folder that cannot be read'): never => {
    throw new Fault('ARCHIVE_DAMAGED', `restic snapshot ${snapshot} has ${problem}`);
  };
  const locate = (path: string, id: unknown): Folder => ({ ...(blobs.get(String(id)) ?? fail()), path });
  let pending = [locate('', (await key.readSnapshot(snapshot))?.tree)];

  /** The folders of one pack are fetched together, because each request to a remote store takes a round trip. */
  async function readPack([pack, folders]: [string, readonly Folder[]]): Promise<void> {
    signal.throwIfAborted();
    const start = folders.reduce((first, { offset }) => Math.min(first, offset), MAX_FILE_BYTES);
    const end = folders.reduce((last, { offset, length }) => Math.max(last, offset + length), start);
    const bytes =
      (end <= MAX_FILE_BYTES && (await files.read(toFilePath('data/', pack), start, end - start))) || fail();
    for (const { id, path, offset, length, isCompressed } of folders) {
      const plain = key.unsealBlob(bytes.subarray(offset - start, offset - start + length), isCompressed);
      const tree = (plain && sha256Hex(plain) === id && parseTree(plain.toString())) || fail();
      for (const node of asList(tree['nodes']).map(asMap)) {
        const nodePath = `${path}/${unquoteName(String(node['name']))}`;
        onNode(nodePath, node);
        if (node['type'] === 'dir') pending.push(locate(nodePath, node['subtree']));
      }
      if (pending.length > MAX_FOLDERS) fail(`more than ${MAX_FOLDERS} folders at one depth`);
    }
  }

  while (pending.length > 0) {
    const packs = [...Map.groupBy(pending, ({ pack }) => pack)];
    pending = [];
    await forEachConcurrently(packs, CONCURRENT_READS, readPack);
  }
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

async function locateTrees(
  files: RepositoryFiles,
  key: RepositoryKey,
  signal: AbortSignal,
): Promise<ReadonlyMap<string, IndexedBlob>> {
  const trees = new Map<string, IndexedBlob>();
  const indexes = (await files.list('index/')).filter(({ name }) => ID.test(name));
  await forEachConcurrently(indexes, CONCURRENT_READS, async ({ name }) => {
    signal.throwIfAborted();
    const bytes = await files.read(toFilePath('index/', name), 0, MAX_FILE_BYTES);
    const index = parseJsonMap((bytes && key.unseal(bytes)) ?? '');
    for (const { blobs } of parsePacks(index ?? {}))
      for (const blob of blobs) if (blob.isTree) trees.set(blob.id, blob);
  });
  return trees;
}
