// Counts the rows of a SQLite database, and digests its pages, from the bytes of its file and its write-ahead log as they
// stream past. A container has written those bytes, so they never reach the SQLite library in the controller.
import { createHash } from 'node:crypto';
import type { TableSize } from './tables.ts';

const MAGIC = 'SQLite format 3\0';
const FILE_HEADER_BYTES = 100;
const PAGE_COUNT_OFFSET = 28;
const LOG_HEADER_BYTES = 32;
const FRAME_HEADER_BYTES = 24;
const [INDEX_INTERIOR, TABLE_INTERIOR, INDEX_LEAF, TABLE_LEAF] = [2, 5, 10, 13];
/** Limits the memory for the pages, their pointers and their tables together. */
const MAX_ENTRIES = 2_000_000;
const MAX_NAME_BYTES = 256;
/** The tables in which a virtual table, such as a full-text index, keeps its data. */
const SHADOW = /^(.+)_(?:content|data|idx|docsize|config|segments|segdir|stat|node|parent|rowid)$/;

interface Page {
  readonly rows: number;
  readonly children: readonly number[];
  /** What the page declares if it is a part of the schema. A virtual table has the root 0. */
  readonly tables: readonly { readonly name: string; readonly root: number; readonly columns: number | undefined }[];
}

/** Keeps what `readPage` makes of the latest committed version of each page. */
export abstract class SqliteReader<T> {
  protected readonly pages = new Map<number, T>();
  protected pageBytes = 0;
  protected entries = 0;
  protected state: 'file' | 'log' | 'ended' | 'invalid' = 'file';
  readonly #uncommitted = new Map<number, T>();
  #pending: Buffer = Buffer.alloc(0);
  #salt: Buffer | null = null;

  protected abstract readPage(bytes: Buffer, number: number): T;

  /** What is written from now on is the write-ahead log. */
  beginLog(): void {
    if (this.state === 'file') this.state = 'log';
    this.#pending = Buffer.alloc(0);
  }

  write(bytes: Buffer): void {
    this.#pending = Buffer.concat([this.#pending, bytes]);
    if (this.state === 'file') this.#readPages();
    else if (this.state === 'log') this.#readFrames();
    else this.#pending = Buffer.alloc(0);
    if (this.entries > MAX_ENTRIES) this.state = 'invalid';
  }

  #take(length: number): Buffer {
    const taken = this.#pending.subarray(0, length);
    this.#pending = this.#pending.subarray(length);
    return taken;
  }

  #readPages(): void {
    if (this.pageBytes === 0) {
      if (this.#pending.length < FILE_HEADER_BYTES) return;
      const size = this.#pending.readUInt16BE(16);
      if (this.#pending.toString('latin1', 0, MAGIC.length) === MAGIC && (size === 1 || size >= 512))
        this.pageBytes = size === 1 ? 65_536 : size;
      else this.state = 'invalid';
    }
    while (this.state === 'file' && this.#pending.length >= this.pageBytes)
      this.#addPage(this.pages, this.pages.size + 1);
  }

  /** A frame with another salt is left over from before a checkpoint. A frame that gives the file's size is a commit. */
  #readFrames(): void {
    if (!this.#salt && this.#pending.length >= LOG_HEADER_BYTES)
      this.#salt = this.#take(LOG_HEADER_BYTES).subarray(16, 24);
    while (this.#salt && this.#pending.length >= FRAME_HEADER_BYTES + this.pageBytes) {
      const header = this.#take(FRAME_HEADER_BYTES);
      if (!header.subarray(8, 16).equals(this.#salt)) {
        this.state = 'ended';
        return;
      }
      this.#addPage(this.#uncommitted, header.readUInt32BE(0));
      if (header.readUInt32BE(4) === 0) continue;
      for (const [number, page] of this.#uncommitted) this.pages.set(number, page);
      this.#uncommitted.clear();
    }
  }

  #addPage(pages: Map<number, T>, number: number): void {
    this.entries++;
    pages.set(number, this.readPage(this.#take(this.pageBytes), number));
  }
}

export class SqliteRowCounter extends SqliteReader<Page | null> {
  /** Returns no tables for a file of another format, and null for a database that is damaged, torn or too large. */
  count(): readonly TableSize[] | null {
    if (this.pageBytes === 0) return [];
    const visited = new Set<number>();
    const declared = this.state === 'invalid' ? null : this.#walk(1, visited)?.flatMap(({ tables }) => tables);
    if (!declared) return null;
    const virtual = new Set(declared.flatMap(({ name, root }) => (root === 0 ? name : [])));
    const tables: TableSize[] = [];
    for (const { name, root, columns } of declared) {
      if (root === 0 || name.startsWith('sqlite_') || virtual.has(SHADOW.exec(name)?.[1] ?? '')) continue;
      const pages = this.#walk(root, visited);
      if (!pages) return null;
      tables.push({ name, columns, rows: pages.reduce((sum, { rows }) => sum + rows, 0) });
    }
    return tables;
  }

  #walk(root: number, visited: Set<number>): readonly Page[] | null {
    const [numbers, pages]: [number[], Page[]] = [[root], []];
    for (const number of numbers) {
      const page = this.pages.get(number);
      if (!page || visited.has(number)) return null;
      visited.add(number);
      pages.push(page);
      numbers.push(...page.children);
    }
    return pages;
  }

  protected readPage(bytes: Buffer, number: number): Page | null {
    const page = parsePage(bytes, number === 1 ? FILE_HEADER_BYTES : 0);
    if (page) this.entries += page.children.length + page.tables.length;
    return page;
  }
}

export class SqliteDigester extends SqliteReader<string> {
  /** The header gives the number of pages. A log may still have frames of the pages that a vacuum has cut off. */
  #pageCount = 0;

  /** Returns a digest that each commit changes and no checkpoint does, or null for another format or too many pages. */
  digest(): string | null {
    if (this.pageBytes === 0 || this.state === 'invalid') return null;
    const hash = createHash('sha256');
    for (const [number, page] of [...this.pages].sort(([a], [b]) => a - b))
      if (number <= this.#pageCount && page !== '') hash.update(`${number} ${page} `);
    return hash.digest('hex');
  }

  /** A free page that was never written is in no frame, and a checkpoint leaves zeros in its place. */
  protected readPage(bytes: Buffer, number: number): string {
    if (number === 1) this.#pageCount = bytes.readUInt32BE(PAGE_COUNT_OFFSET);
    return bytes.some((byte) => byte !== 0) ? createHash('sha256').update(bytes).digest('base64').slice(0, 12) : '';
  }
}

/** Returns null for a page that is no part of a b-tree. */
function parsePage(bytes: Buffer, start: number): Page | null {
  const type = bytes[start]!;
  const isInterior = type === INDEX_INTERIOR || type === TABLE_INTERIOR;
  if (!isInterior && type !== INDEX_LEAF && type !== TABLE_LEAF) return null;
  const count = bytes.readUInt16BE(start + 3);
  const listCells = (): readonly number[] =>
    Array.from({ length: count }, (_, index) => bytes.readUInt16BE(start + (isInterior ? 12 : 8) + 2 * index));
  try {
    return {
      // A table without a rowid is an index, whose interior cells are rows too.
      rows: type === TABLE_INTERIOR ? 0 : count,
      children: isInterior ? [...listCells(), start + 8].map((cell) => bytes.readUInt32BE(cell)) : [],
      tables:
        type === TABLE_LEAF && bytes.includes('table') ? listCells().flatMap((cell) => parseTable(bytes, cell)) : [],
    };
  } catch (error) {
    if (error instanceof RangeError) return null;
    throw error;
  }
}

/** A row of the schema has the columns type, name, table, root page and statement. */
function parseTable(bytes: Buffer, cell: number): Page['tables'] {
  let position = cell;
  const readVarint = (): number => {
    for (let [value, length] = [0, 1]; ; length++) {
      const byte = bytes[position++] ?? 0;
      value = value * 128 + (byte & 0x7f);
      if (byte < 0x80 || length === 9) return value;
    }
  };
  const readTextLength = (): number => (readVarint() - 13) / 2;
  // The size of the row and its rowid come first.
  readVarint();
  readVarint();
  const body = position + readVarint();
  const [typeBytes, nameBytes, tableBytes] = [readTextLength(), readTextLength(), readTextLength()];
  const [rootType, statementBytes] = [readVarint(), readTextLength()];
  const isNamed = Number.isInteger(nameBytes) && nameBytes > 0 && nameBytes <= MAX_NAME_BYTES;
  if (typeBytes !== 5 || !isNamed || tableBytes !== nameBytes) return [];
  const rootAt = body + typeBytes + 2 * nameBytes;
  // The types 1 to 4 are integers of that many bytes. Any other is the 0 of a virtual table.
  const rootBytes = rootType <= 4 ? rootType : 0;
  if (bytes.toString('latin1', body, body + 5) !== 'table' || rootAt + rootBytes > bytes.length) return [];
  const name = bytes.toString('utf8', body + 5, body + 5 + nameBytes);
  // A statement that goes on in another page is cut off, and its commas say nothing.
  const statementEnd = rootAt + rootBytes + statementBytes;
  const statement = statementEnd <= bytes.length ? bytes.toString('latin1', rootAt + rootBytes, statementEnd) : null;
  const root = rootBytes === 0 ? 0 : bytes.readUIntBE(rootAt, rootBytes);
  return [{ name, root, columns: statement?.split(',').length }];
}
