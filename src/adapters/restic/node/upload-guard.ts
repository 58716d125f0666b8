// Checks an index or a pack from a node before it is stored. restic believes every index, and rebuilds indexes from the
// headers of packs, so adding a false one would spoil older backups: it could make the repository unreadable, or name a
// bad copy of a blob, which a prune might keep instead of the good one.
import { sha256Hex } from '../../../core/archive/canonical-json.ts';
import { Fault } from '../../../core/fault.ts';
import { isMap, parseJsonMap } from '../../../core/json.ts';
import type { RepositoryFiles } from '../../../ports/trees.ts';
import { ID, MAX_FILE_BYTES, toFilePath } from '../repository-files.ts';
import type { RepositoryKey } from '../repository-key.ts';

/**
 * How many hex digits of a blob's ID are kept, so that the prefix fits into a number. If two prefixes match by chance,
 * that only costs the check of one blob.
 */
const PREFIX_DIGITS = 13;
const QUOTED_ID = new RegExp(`"([0-9a-f]{${PREFIX_DIGITS}})[0-9a-f]{${64 - PREFIX_DIGITS}}"`, 'g');
const BLOB_FIELDS = ['id', 'type', 'offset', 'length', 'uncompressed_length'];
/** An entry of a pack's header has a type, a length, the plain length if the type says "compressed", and an ID. */
const FIRST_COMPRESSED_TYPE = 2;
const LAST_TYPE = 3;

interface PackedBlob {
  readonly id: string;
  readonly offset: number;
  readonly length: number;
  /** Undefined for a blob that is not compressed. */
  readonly plainLength: number | undefined;
}

export class UploadGuard {
  readonly #files: RepositoryFiles;
  readonly #key: RepositoryKey;
  readonly #olderIndexes: readonly string[];
  /** The sorted prefixes of all IDs in the older indexes. A prefix takes only 8 bytes of memory for each blob. */
  #olderIds: Promise<Float64Array> | null = null;

  /** `olderIndexes` are the IDs of the indexes that `files` had before this backup. */
  constructor(files: RepositoryFiles, key: RepositoryKey, olderIndexes: readonly string[]) {
    this.#files = files;
    this.#key = key;
    this.#olderIndexes = olderIndexes;
  }

  /**
   * Throws ARCHIVE_DENIED if an index from the node is malformed or false. `packSizes` has the packs that this backup
   * has stored, which are the only ones that the index may describe.
   */
  async checkIndex(index: Uint8Array, packSizes: ReadonlyMap<string, number>): Promise<void> {
    const blobs = parseIndex(this.#key.unseal(index) ?? '', packSizes);
    if (blobs === null)
      throw this.#refusedFault('an index is malformed, or describes packs that this backup has not sent');
    await this.#checkRepeated(blobs, ({ pack, offset, length }) =>
      this.#files.read(toFilePath('data/', pack), offset, length),
    );
  }

  /** Throws ARCHIVE_DENIED if a pack from the node is malformed, or has other data under the ID of a stored blob. */
  async checkPack(pack: Uint8Array): Promise<void> {
    const blobs = parsePackHeader(Buffer.from(pack.buffer, pack.byteOffset, pack.length), this.#key);
    if (blobs === null) throw this.#refusedFault('a pack is malformed');
    await this.#checkRepeated(blobs, async ({ offset, length }) => pack.subarray(offset, offset + length));
  }

  /**
   * Checks that each blob whose ID an older index lists really has that content. New blobs are not checked, because no
   * older backup uses them and decrypting all data would double the work.
   */
  async #checkRepeated<T extends PackedBlob>(
    blobs: readonly T[],
    read: (blob: T) => Promise<Uint8Array | null>,
  ): Promise<void> {
    this.#olderIds ??= this.#readOlderIds();
    const olderIds = await this.#olderIds;
    for (const blob of blobs) {
      const { id, plainLength } = blob;
      if (!includesSorted(olderIds, toPrefix(id))) continue;
      const bytes = await read(blob);
      const plain = bytes && this.#key.unsealBlob(bytes, plainLength !== undefined);
      if (plain === null || plain.length !== (plainLength ?? plain.length) || sha256Hex(plain) !== id)
        throw this.#refusedFault(`it names other data as the stored blob ${id}`);
    }
  }

  async #readOlderIds(): Promise<Float64Array> {
    const parts: Float64Array[] = [];
    for (const id of this.#olderIndexes) {
      const bytes = await this.#files.read(toFilePath('index/', id), 0, MAX_FILE_BYTES);
      const text = bytes && this.#key.unseal(bytes);
      if (text === null) throw new Fault('ARCHIVE_DAMAGED', `${this.#files.url}index/${id} is missing or damaged`);
      parts.push(Float64Array.from(text.matchAll(QUOTED_ID), (match) => toPrefix(match[1]!)));
    }
    const ids = new Float64Array(parts.reduce((sum, part) => sum + part.length, 0));
    let offset = 0;
    for (const part of parts) {
      ids.set(part, offset);
      offset += part.length;
    }
    return ids.sort();
  }

  #refusedFault(problem: string): Fault {
    return new Fault('ARCHIVE_DENIED', `refused what the node sent for ${this.#files.url}: ${problem}`);
  }
}

type IndexedBlob = PackedBlob & { readonly pack: string };

/** A pack has its blobs, then its encrypted header, and then the header's length in four bytes. */
function parsePackHeader(pack: Buffer, key: RepositoryKey): readonly PackedBlob[] | null {
  const headerStart = pack.length < 4 ? -1 : pack.length - 4 - pack.readUInt32LE(pack.length - 4);
  const header = headerStart < 0 ? null : key.unsealBlob(pack.subarray(headerStart, -4), false);
  if (header === null) return null;
  const blobs: PackedBlob[] = [];
  let offset = 0;
  for (let position = 0; position < header.length;) {
    const type = header[position]!;
    const isCompressed = type >= FIRST_COMPRESSED_TYPE;
    const end = position + (isCompressed ? 41 : 37);
    if (type > LAST_TYPE || end > header.length) return null;
    const length = header.readUInt32LE(position + 1);
    const plainLength = (isCompressed && header.readUInt32LE(position + 5)) || undefined;
    blobs.push({ id: header.toString('hex', end - 32, end), offset, length, plainLength });
    offset += length;
    position = end;
  }
  return offset === headerStart ? blobs : null;
}

/**
 * Parses a restic index, or returns null. It accepts only the exact JSON that restic writes, because restic's Go parser
 * would read a repeated or differently spelled field in another way than this one.
 */
function parseIndex(text: string, packSizes: ReadonlyMap<string, number>): readonly IndexedBlob[] | null {
  const index = parseJsonMap(text);
  if (!hasOnly(index, ['packs']) || JSON.stringify(index) !== text.trimEnd() || !Array.isArray(index['packs']))
    return null;
  const found: IndexedBlob[] = [];
  for (const entry of index['packs'] as readonly unknown[]) {
    if (!hasOnly(entry, ['id', 'blobs'])) return null;
    const { id: pack, blobs } = entry;
    if (typeof pack !== 'string' || !Array.isArray(blobs)) return null;
    for (const blob of blobs as readonly unknown[]) {
      if (!hasOnly(blob, BLOB_FIELDS)) return null;
      const { id, type, offset, length, uncompressed_length: plainLength } = blob;
      if (typeof id !== 'string' || !ID.test(id) || (type !== 'data' && type !== 'tree')) return null;
      if (!isSize(offset) || !isSize(length) || !(plainLength === undefined || isSize(plainLength))) return null;
      if (length === 0 || offset + length > (packSizes.get(pack) ?? 0)) return null;
      found.push({ pack, id, offset, length, plainLength: plainLength || undefined });
    }
  }
  return found;
}

const hasOnly = (value: unknown, fields: readonly string[]): value is Record<string, unknown> =>
  isMap(value) && Object.keys(value).every((field) => fields.includes(field));

const isSize = (value: unknown): value is number =>
  typeof value === 'number' && Number.isInteger(value) && value >= 0 && value < 2 ** 32;

const toPrefix = (id: string): number => Number.parseInt(id.slice(0, PREFIX_DIGITS), 16);

function includesSorted(values: Float64Array, wanted: number): boolean {
  let [low, high] = [0, values.length];
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (values[middle]! < wanted) low = middle + 1;
    else high = middle;
  }
  return values[low] === wanted;
}
