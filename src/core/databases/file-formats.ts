// Recognises databases among the files that a container has written: servers by the layout of their folders, and
// single files by their first bytes.
import { posix } from 'node:path';
import { isWithin } from '../paths.ts';

export interface ChangedPath {
  readonly path: string;
  /** False if the image has the path too. */
  readonly isAdded: boolean;
}

export interface FileStart {
  readonly bytes: Buffer;
  /** The size of the whole file. */
  readonly sizeBytes: number;
  readonly modifiedAtMs: number;
  /** The file's owner as `UID:GID`, unless that is root. */
  readonly owner?: string | undefined;
}

/** Temporary files, logs, caches, and what package managers, browsers and the system keep for themselves. */
const DISPENSABLE = [
  /^\/(?:dev|proc|sys|run|var\/(?:run|lock)|usr\/lib\/sysimage|etc\/pki|nix\/var)\//,
  /^\/var\/lib\/(?:apk|apt|dnf|dpkg|pacman|rpm|sss|yum|zypp|PackageKit|command-not-found|lastlog|wtmpdb)\//,
  /\/(?:te?mp|logs?|node_modules|__pycache__|\.(?:npm|yarn|pnpm-store|bun|cargo|gradle|m2|nuget|conda|pki|mozilla))\//,
  /\/(?:pnpm|\.?chromium|google-chrome[^/]*|microsoft-edge|nssdb)\/|\/(?:cert9|key4)\.db$|\/\.coverage$/,
  /(?<![a-z])caches?(?![a-z])/i,
];

export const isDispensablePath = (path: string): boolean => DISPENSABLE.some((pattern) => pattern.test(path));

interface Layout {
  readonly product: string;
  /** Matches a file that only such a database has. The first group is the database's folder. */
  readonly marker: RegExp;
  /** Tells from the relative paths in the folder that the server has set it up, and nobody has added to it. */
  readonly isFresh?: (paths: readonly string[]) => boolean;
}

/** PostgreSQL gives lower numbers only to its own tables. */
const FIRST_USER_OID = 16_384;
/** A new MongoDB has the collections of its version, its sessions and its starts. */
const OWN_COLLECTIONS = 3;

const LAYOUTS: readonly Layout[] = [
  {
    product: 'PostgreSQL',
    marker: /^(.*?)\/(?:global\/pg_control|(?:base\/\d+\/)?PG_VERSION)$/,
    isFresh: (paths) =>
      paths.includes('base/1/pg_filenode.map') &&
      !paths.some((path) => Number(/^base\/\d+\/(\d+)$/.exec(path)?.[1]) >= FIRST_USER_OID),
  },
  {
    product: 'MySQL or MariaDB',
    marker: /^(.*)\/(?:ibdata1|aria_log_control)$/,
    isFresh: (paths) =>
      paths.some((path) => path.startsWith('performance_schema/')) &&
      !paths.some((path) => /^(?!(?:mysql|sys|performance_schema)\/).*\/.*\.(?:ibd|frm|sdi)$/.test(path)),
  },
  {
    product: 'MongoDB',
    marker: /^(.*)\/WiredTiger(?:\.wt)?$/,
    isFresh: (paths) => paths.filter((path) => /(?:^|\/)collection-.*\.wt$/.test(path)).length === OWN_COLLECTIONS,
  },
  { product: 'Redis', marker: /^(.*)\/[^/]+\.aof$/ },
  { product: 'LevelDB or RocksDB', marker: /^(.*)\/\d{6,}\.(?:ldb|sst)$/ },
  { product: 'Derby', marker: /^(.*)\/seg0\/c10\.dat$/ },
];

/** Returns the database that the file is a sign of, if the file is not empty. `paths` are all changed paths. */
export function findDatabaseFolder(path: string, paths: ReadonlySet<string>) {
  // A small LevelDB has all its records in its log.
  if (/\/\d{6,}\.log$/.test(path) && paths.has(posix.join(path, '../CURRENT')))
    return { product: 'LevelDB or RocksDB', folder: posix.dirname(path), isFresh: () => false };
  for (const { product, marker, isFresh } of LAYOUTS) {
    const folder = marker.exec(path)?.[1];
    if (folder === undefined) continue;
    const listInside = () =>
      [...paths].flatMap((file) => (isWithin(file, folder) ? file.slice(folder.length + 1) : []));
    return { product, folder: folder || '/', isFresh: () => isFresh?.(listInside()) ?? false };
  }
  return null;
}

interface Format {
  readonly product: string;
  /** Matches the first bytes, as Latin-1. */
  readonly header: RegExp;
  /** Tells from the whole file that it has nothing worth keeping. */
  readonly isEmpty?: (bytes: Buffer) => boolean;
}

const FORMATS: readonly Format[] = [
  { product: 'SQLite', header: /^SQLite format 3\0/, isEmpty: hasNoRows },
  { product: 'Redis', header: /^(?:REDIS\d{4}|VALKEY\d{3})/, isEmpty: hasNoKeys },
  // Before its first transaction, a bolt file ends after page 3.
  { product: 'bolt', header: /^.{16}\xed\xda\x0c\xed/s, isEmpty: (bytes) => bytes[56] === 4 && bytes[64] === 0 },
  { product: 'LMDB', header: /^.{16}\xde\xc0\xef\xbe/s },
  { product: 'DuckDB', header: /^.{8}DUCK/s },
  { product: 'H2', header: /^(?:H:2,|H2encrypt|-- H2 0\.5)/ },
];

export const HEADER_BYTES = 32;

export const findFormat = (bytes: Buffer): Format | undefined =>
  FORMATS.find(({ header }) => header.test(bytes.toString('latin1', 0, HEADER_BYTES)));

/** Whether these are the first bytes of a SQLite file that has a write-ahead log while it is open. */
export const isInWalMode = (bytes: Buffer): boolean => findFormat(bytes)?.product === 'SQLite' && bytes[18] === 2;

const [INTERIOR_PAGE, TABLE_LEAF, INDEX_LEAF] = [0x05, 0x0d, 0x0a];

/** Whether a SQLite file has only a schema. Page 1, and the pages that it points to, hold that schema. */
function hasNoRows(bytes: Buffer): boolean {
  const size = bytes.length < 512 ? 0 : bytes.readUInt16BE(16);
  if (size < 512 || (size & (size - 1)) !== 0 || bytes.length % size !== 0) return false;
  const schema = new Set([1]);
  if (bytes[100] === INTERIOR_PAGE) {
    schema.add(bytes.readUInt32BE(108));
    for (let cell = 0; cell < bytes.readUInt16BE(103) && 114 + 2 * cell <= size; cell++)
      schema.add(bytes.readUInt32BE(Math.min(bytes.readUInt16BE(112 + 2 * cell), size - 4)));
  }
  for (let offset = size; offset < bytes.length; offset += size) {
    const isLeaf = bytes[offset] === TABLE_LEAF || bytes[offset] === INDEX_LEAF;
    if (isLeaf && !schema.has(offset / size + 1) && bytes.readUInt16BE(offset + 3) > 0) return false;
  }
  return true;
}

/** A snapshot without keys has only a few facts about the server, its end mark and its checksum. */
function hasNoKeys(bytes: Buffer): boolean {
  return bytes.at(-9) === 0xff && !/\xfe.\xfb/s.test(bytes.toString('latin1'));
}

/** The start of SQLite's `-shm` file, up to the number of frames that a checkpoint has copied to the database. */
export const WAL_INDEX_BYTES = 100;
const WAL_HEADER_BYTES = 32;

/**
 * Whether a write-ahead log may have rows that its database file lacks. A checkpoint does not shrink the log, so only
 * its index shows that all frames were copied. The offsets are those of https://sqlite.org/walformat.html.
 */
export function hasPendingFrames(logBytes: number, index: Buffer | undefined): boolean {
  if (logBytes <= WAL_HEADER_BYTES) return false;
  const isInitialised = index !== undefined && index.length >= WAL_INDEX_BYTES && index[12] === 1;
  return !isInitialised || index.readUInt32LE(16) !== index.readUInt32LE(96);
}
