// Lists all files of a commit. Trees are cached by ID, so a new commit costs only the trees that changed.
import { isUtf8 } from 'node:buffer';
import { Fault } from '../../../core/fault.ts';
import { type Listing, MAX_LISTING_ENTRIES as MAX_ENTRIES, type TreeEntry } from '../../../core/state/listing.ts';
import type { ObjectReader } from './object-reader.ts';

const MAX_TREE_BYTES = 16 * 1024 * 1024;
const MAX_DEPTH = 64;
const MAX_PATH_LENGTH = 4_096;
/** The cache holds about two fleets of the maximum size. */
const MAX_CACHED_ENTRIES = 2 * MAX_ENTRIES;

interface NamedEntry {
  readonly name: string;
  readonly mode: TreeEntry['mode'] | 'tree';
  readonly oid: string;
}

type Tree = readonly NamedEntry[];

export class TreeReader {
  readonly #reader: ObjectReader;
  /** The least recently used tree comes first. */
  readonly #trees = new Map<string, Tree>();
  #cachedEntries = 0;

  constructor(reader: ObjectReader) {
    this.#reader = reader;
  }

  async list(commit: string, root: string): Promise<Listing> {
    await this.#load(root);
    const entries: TreeEntry[] = [];
    const trees = new Map<string, string>();
    this.#walk(root, '', 0, entries, trees);
    return { commit, entries, trees };
  }

  /** Loads the trees one level at a time, reading each level concurrently. */
  async #load(root: string): Promise<void> {
    let level: ReadonlySet<string> = new Set([root]);
    const seen = new Set<string>();
    let entries = 0;
    for (let depth = 0; level.size > 0; depth += 1) {
      if (depth > MAX_DEPTH) throw createTreeFault(root, `is more than ${MAX_DEPTH} folders deep`);
      const trees = await Promise.all([...level].map((oid) => this.#readTree(oid)));
      const next = new Set<string>();
      for (const oid of level) seen.add(oid);
      for (const tree of trees) {
        entries += tree.length;
        for (const entry of tree) if (entry.mode === 'tree' && !seen.has(entry.oid)) next.add(entry.oid);
      }
      if (entries > MAX_ENTRIES) throw createTreeFault(root, `has more than ${MAX_ENTRIES} files`);
      level = next;
    }
  }

  #walk(oid: string, prefix: string, depth: number, entries: TreeEntry[], trees: Map<string, string>): void {
    if (depth > MAX_DEPTH) throw createTreeFault(oid, `is more than ${MAX_DEPTH} folders deep`);
    trees.set(prefix === '' ? '' : prefix.slice(0, -1), oid);
    for (const { name, mode, oid: child } of this.#trees.get(oid)!) {
      const path = prefix + name;
      if (path.length > MAX_PATH_LENGTH)
        throw createTreeFault(oid, `has a path of more than ${MAX_PATH_LENGTH} characters`);
      if (mode === 'tree') this.#walk(child, `${path}/`, depth + 1, entries, trees);
      else entries.push({ path, mode, oid: child });
      // One tree can appear at many paths. Counting paths stops a "git bomb" that expands exponentially.
      if (entries.length + trees.size > MAX_ENTRIES) throw createTreeFault(oid, `has more than ${MAX_ENTRIES} files`);
    }
  }

  async #readTree(oid: string): Promise<Tree> {
    const cached = this.#trees.get(oid);
    if (cached !== undefined) {
      this.#trees.delete(oid);
      this.#trees.set(oid, cached);
      return cached;
    }
    const { type, bytes } = await this.#reader.read(oid, MAX_TREE_BYTES);
    if (type !== 'tree') throw createTreeFault(oid, `is a ${type}`);
    const tree = parseTree(oid, Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength));
    this.#trees.set(oid, tree);
    this.#cachedEntries += tree.length + 1;
    return tree;
  }

  /** Evicts the least recently used trees. Call it only between listings, which rely on the trees that they loaded. */
  trim(): void {
    for (const [oid, tree] of this.#trees) {
      if (this.#cachedEntries <= MAX_CACHED_ENTRIES) return;
      this.#trees.delete(oid);
      this.#cachedEntries -= tree.length + 1;
    }
  }
}

/** Throws GIT_REFUSED for a tree that is malformed, or that git implementations could read differently. */
export function parseTree(oid: string, bytes: Buffer): Tree {
  const entries: NamedEntry[] = [];
  const names = new Set<string>();
  let previous: Buffer | null = null;
  let offset = 0;
  while (offset < bytes.length) {
    const space = bytes.indexOf(0x20, offset);
    const nul = space < 0 ? -1 : bytes.indexOf(0, space);
    if (nul < 0 || nul + 21 > bytes.length) throw createTreeFault(oid, 'is truncated');
    const mode = readMode(oid, bytes.toString('latin1', offset, space));
    const raw = bytes.subarray(space + 1, nul);
    const name = readName(oid, raw);
    if (names.has(name)) throw createTreeFault(oid, `contains ${quote(name)} twice`);
    names.add(name);
    const sortKey: Buffer = mode === 'tree' ? Buffer.concat([raw, Buffer.of(0x2f)]) : raw;
    if (previous !== null && Buffer.compare(previous, sortKey) >= 0) throw createTreeFault(oid, 'is not sorted');
    previous = sortKey;
    entries.push({ name, mode, oid: bytes.toString('hex', nul + 1, nul + 21) });
    offset = nul + 21;
  }
  return entries;
}

function readMode(oid: string, text: string): NamedEntry['mode'] {
  if (!/^0?[0-7]{5,6}$/.test(text)) throw createTreeFault(oid, `has an entry with the invalid mode ${quote(text)}`);
  const mode = Number.parseInt(text, 8);
  switch (mode & 0o170000) {
    case 0o040000:
      return 'tree';
    case 0o100000:
      // Old tools wrote group bits; git reads only whether the owner may execute it.
      return (mode & 0o100) === 0 ? '100644' : '100755';
    case 0o120000:
      return '120000';
    case 0o160000:
      return '160000';
    default:
      throw createTreeFault(oid, `has an entry with the invalid mode ${quote(text)}`);
  }
}

function readName(oid: string, raw: Buffer): string {
  if (raw.length === 0) throw createTreeFault(oid, 'has an entry without a name');
  const name = decodeName(raw);
  if (name.includes('/')) throw createTreeFault(oid, `has an entry with a slash in its name, ${quote(name)}`);
  if (name === '.' || name === '..') throw createTreeFault(oid, `has an entry named ${quote(name)}`);
  if (isDotGit(name)) throw createTreeFault(oid, `has an entry named ${quote(name)}, which is reserved by git`);
  return name;
}

/** Matches every spelling that some file system treats as `.git`. */
function isDotGit(name: string): boolean {
  const plain = name.normalize('NFC').replace(/[\u200b-\u200f\u202a-\u202e\u2060-\u2064\u206a-\u206f\ufeff]/g, '');
  return /^(\.git|git~1)[ .]*(:.*)?$/i.test(plain);
}

/**
 * Decodes UTF-8 and maps each invalid byte to a lone surrogate (U+DC80–U+DCFF), which no valid name contains. Distinct
 * names stay distinct, and only the affected file is rejected when it is written.
 */
function decodeName(raw: Buffer): string {
  if (isUtf8(raw)) return raw.toString('utf8');
  let name = '';
  for (let offset = 0; offset < raw.length;) {
    // A character takes one to four bytes, and none of its shorter prefixes is valid.
    const length = [1, 2, 3, 4].find((count) => isUtf8(raw.subarray(offset, offset + count)));
    name += length ? raw.toString('utf8', offset, offset + length) : String.fromCharCode(0xdc00 + raw[offset]!);
    offset += length ?? 1;
  }
  return name;
}

function quote(text: string): string {
  return JSON.stringify(text.slice(0, 100));
}

function createTreeFault(oid: string, reason: string): Fault {
  return new Fault('GIT_REFUSED', `tree ${oid.slice(0, 12)} ${reason}`, { data: { oid } });
}
