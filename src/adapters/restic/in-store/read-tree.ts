// Presents a snapshot of a volume or folder as the entries of a tar, so that one set of checks serves both formats.
import { posix } from 'node:path';
import { StringDecoder } from 'node:string_decoder';
import { fromByteString, toByteString } from '../../../core/archive/archive-tree.ts';
import { normalizeArchivePath } from '../../../core/archive/safe-path.ts';
import { type TarEntry, type TarEntryType, TarListing } from '../../../core/archive/tar-listing.ts';
import { readAtMost } from '../../../core/async/read-at-most.ts';
import { Fault, ignoreCodes, ignoreFault } from '../../../core/fault.ts';
import { asList, asMap, parseJson, parseJsonMap } from '../../../core/json.ts';
import { isWithin } from '../../../core/paths.ts';
import type { EntryVisitor } from '../../../ports/archived-files.ts';
import { TREE_ROOT } from '../../../ports/trees.ts';
import { collectBuffers } from '../../process/collect-buffers.ts';
import { walkSnapshot } from '../node/walk-snapshot.ts';
import { getField } from '../output.ts';
import type { StoreSession } from '../store-session.ts';

/**
 * `restic find` prints one JSON document, in which each entry starts with this text. It cannot occur inside a JSON
 * string, where quotes are escaped.
 */
const ENTRY_START = '{"path":';
const DOCUMENT_END = /\],"hits":\d+,"snapshot":"[0-9a-f]{64}"\}\]\s*$/;
const MAX_ENTRY_LENGTH = 1024 * 1024;
/** The size limit for restic's listing of one folder. It is enough for about 40,000 files. */
const MAX_FOLDER_LIST_BYTES = 16 * 1024 * 1024;

const ENTRY_TYPES: ReadonlyMap<unknown, TarEntryType> = new Map([
  ['file', 'file'],
  ['dir', 'directory'],
  ['symlink', 'symlink'],
  ['fifo', 'fifo'],
  ['dev', 'block-device'],
  ['chardev', 'character-device'],
]);
/** Go keeps the setuid, setgid and sticky bits in other places than Unix does. */
const SPECIAL_BITS = [
  [1 << 23, 0o4000],
  [1 << 22, 0o2000],
  [1 << 20, 0o1000],
] as const;

export interface TreeEntry extends TarEntry {
  /** Equal for all hard links to one file. Null unless the entry is a file with several links. */
  readonly inode: string | null;
}

type Reader = Pick<StoreSession, 'restic' | 'signal'>;

/**
 * Like `listTree`, but reads the repository's files in this process, and yields several entries at a time. If a
 * folder is damaged or too large for that, restic lists the rest, or reports the damage.
 */
export async function* listTreeQuickly(
  session: Reader & Pick<StoreSession, 'files'>,
  snapshot: string,
  path: string,
): AsyncGenerator<readonly TreeEntry[]> {
  const top = toSnapshotPath(path);
  const enters = (folder: string): boolean =>
    isWithin(fromByteString(folder), top) || isWithin(top, fromByteString(folder));
  let listedCount = 0;
  try {
    for await (const nodes of walkSnapshot({ files: session.files, snapshot }, session.signal, enters)) {
      const entries = nodes.flatMap(({ path: bytes, node }) => {
        const fullPath = fromByteString(bytes);
        return isWithin(fullPath, top) ? toTreeEntries(node, fullPath) : [];
      });
      listedCount += entries.length;
      yield entries;
    }
  } catch (error) {
    ignoreCodes('ARCHIVE_DAMAGED')(error);
    for await (const entry of listTree(session, snapshot, path)) if (listedCount-- <= 0) yield [entry];
  }
}

/** Yields the entries at and below `path`. A byte of a name that is not UTF-8 becomes U+FFFD. */
export async function* listTree(session: Reader, snapshot: string, path: string): AsyncGenerator<TreeEntry> {
  const file = await lookUpFile(session, snapshot, path);
  if (file) return yield file;
  // restic reports a folder that it cannot read among the entries, and still succeeds.
  const unreadableFault = () =>
    new Fault('ARCHIVE_DAMAGED', `restic snapshot ${snapshot} has a folder that is missing or damaged`);
  const parse = (text: string): readonly TreeEntry[] => {
    const node = parseJson(ENTRY_START + text);
    if (typeof node !== 'object' || node === null) throw unreadableFault();
    return toTreeEntries(node).filter((entry) => path === '' || isWithin(entry.path, path));
  };
  const decoder = new StringDecoder();
  let rest = '';
  let isFirst = true;
  for await (const chunk of session.restic.find(snapshot, toSnapshotPath(path), session.signal)) {
    const pieces = (rest + decoder.write(chunk)).split(ENTRY_START);
    rest = pieces.pop()!;
    if (rest.length > MAX_ENTRY_LENGTH) throw unreadableFault();
    for (const piece of pieces) {
      if (!isFirst) yield* parse(piece.replace(/,$/, ''));
      else if (piece !== '[{"matches":[') throw unreadableFault();
      isFirst = false;
    }
  }
  if (!isFirst) yield* parse(rest.replace(DOCUMENT_END, ''));
  else if (rest.trim() !== '[]') throw unreadableFault();
}

/**
 * Returns the entry of a regular file from the list of its folder, because `restic find` also reads the list of every
 * folder beside the path. Returns null in all other cases, which `restic find` then tells apart.
 */
async function lookUpFile(session: Reader, snapshot: string, path: string): Promise<TreeEntry | null> {
  // restic's listing of a folder escapes special characters in names, so a path with a backslash is left to `restic
  // find`.
  if (path === '' || path.includes('\\')) return null;
  const fullPath = toSnapshotPath(path);
  let list: Buffer | null;
  try {
    const chunks = session.restic.catTree(snapshot, posix.dirname(fullPath), session.signal);
    list = await readAtMost(chunks, MAX_FOLDER_LIST_BYTES);
  } catch (error) {
    if (session.signal.aborted) throw error;
    return ignoreFault(error);
  }
  if (list === null) return null;
  const nodes = asList(parseJsonMap(list.toString())?.['nodes']).map(asMap);
  const node = nodes.find(({ name, type }) => name === posix.basename(path) && type === 'file');
  return node ? toTreeEntries(node, fullPath)[0]! : null;
}

/** Presents the entries at and below `path` with their content, and reads no other file. */
export async function scanTree(
  session: StoreSession,
  snapshot: string,
  path: string,
  visitor: EntryVisitor,
): Promise<void> {
  // Each restic command first loads the index, so `restic dump` is started now, to load it while the listing runs.
  const dump = session.restic.dump(snapshot, session.signal, toSnapshotPath(path));
  const starting = dump.next();
  // An error of `restic dump` matters only if the entry has content, and `readContent` then throws it.
  starting.catch(() => {});
  async function* readContent(): AsyncGenerator<Buffer> {
    const first = await starting;
    if (!first.done) yield first.value;
    yield* dump;
  }
  try {
    await visitEntries(listTree(session, snapshot, path), readContent(), visitor);
  } finally {
    await dump.return(undefined);
  }
}

async function visitEntries(
  entries: AsyncIterable<TreeEntry>,
  content: AsyncIterable<Buffer>,
  { onEntry, onContent }: EntryVisitor,
): Promise<void> {
  // The tar of `restic dump` lacks the selected entry itself, hard links, pipes and devices, so those come from the
  // listing.
  let top: TreeEntry | undefined;
  const inodes = new Map<string, string>();
  const contentless = new Set<string>();
  for await (const entry of entries) {
    const hasContent = entry.type === 'file' || entry.type === 'directory' || entry.type === 'symlink';
    if (!top || !hasContent) onEntry(entry, { extents: null });
    top ??= entry;
    if (!hasContent) contentless.add(entry.path);
    // Names that are not UTF-8 are left out, because two of them may look the same once their bad bytes are U+FFFD.
    if (entry.inode !== null && !entry.path.includes('\ufffd')) inodes.set(entry.path, entry.inode);
  }
  if (top?.type !== 'file' && top?.type !== 'directory') return;
  if (top.type === 'file') return await passContent(content, top, onContent);
  const firstNames = new Map<string, string>();
  let isWanted = false;
  const listing = new TarListing({
    onEntry(found, layout) {
      const name = found.path.replace(/\/$/, '').slice(TREE_ROOT.length);
      const listedName = fromByteString(toByteString(name));
      const inode = inodes.get(listedName);
      const firstName = inode === undefined ? undefined : firstNames.get(inode);
      isWanted = firstName === undefined && !(found.size === 0 && contentless.has(listedName));
      if (firstName !== undefined)
        onEntry({ ...found, path: name, type: 'hardlink', size: 0, linkTarget: firstName }, layout);
      else if (isWanted) onEntry({ ...found, path: name }, layout);
      if (inode !== undefined && firstName === undefined) firstNames.set(inode, name);
    },
    onContent: (bytes) => isWanted && onContent(bytes),
  });
  for await (const chunk of content) {
    listing.write(chunk);
    collectBuffers(chunk.length);
  }
  listing.end();
}

async function passContent(
  content: AsyncIterable<Buffer>,
  { path, size }: TarEntry,
  onContent: EntryVisitor['onContent'],
): Promise<void> {
  let sizeBytes = 0;
  for await (const chunk of content) {
    sizeBytes += chunk.length;
    if (sizeBytes > size) break;
    onContent(chunk);
    collectBuffers(chunk.length);
  }
  if (sizeBytes !== size)
    throw new Fault('PAYLOAD_CORRUPT', `${JSON.stringify(path)} does not have the size that its snapshot records`);
}

const toSnapshotPath = (path: string): string => (path === '' ? TREE_ROOT : `${TREE_ROOT}/${path}`);

/** Returns nothing for a socket, which a tar does not hold either. */
function toTreeEntries(node: object, fullPath = String(getField(node, 'path'))): readonly TreeEntry[] {
  const getNumber = (name: string): number => {
    const value = getField(node, name) ?? 0;
    return Number(JSON.isRawJSON(value) ? value.rawJSON : value);
  };
  const type = ENTRY_TYPES.get(getField(node, 'type'));
  if (type === undefined) return [];
  const mode = getNumber('mode');
  // A larger inode number is not exact in JavaScript.
  const isLinked = type === 'file' && getNumber('links') > 1 && Number.isSafeInteger(getNumber('inode'));
  return [
    {
      path: normalizeArchivePath(fullPath.slice(TREE_ROOT.length + 1)) || '.',
      type,
      mode: SPECIAL_BITS.reduce((bits, [inGo, inUnix]) => (mode & inGo ? bits | inUnix : bits), mode & 0o777),
      uid: getNumber('uid'),
      gid: getNumber('gid'),
      size: type === 'file' ? getNumber('size') : 0,
      linkTarget: type === 'symlink' ? String(getField(node, 'linktarget') ?? '') : null,
      mtime: String((Date.parse(String(getField(node, 'mtime'))) || 0) / 1000),
      attributes: [],
      inode: isLinked ? `${getNumber('device_id')}:${getNumber('inode')}:${getNumber('size')}` : null,
    },
  ];
}
