// Selects what a drill or rehearsal restores from the folders in `backup.bulk`: their databases, the marker files that
// applications look for, and in a drill a sample of the other files. Memory use does not grow with the number of files.
import { listParents, type PayloadPart, toPartPath } from './payload-part.ts';
import type { TarEntry } from './tar-listing.ts';

export const BULK_LIMITS = {
  markers: 200,
  markerBytes: 64 * 1024,
  sampleFiles: 500,
  sampleBytes: 1024 ** 3,
  /** With more databases than this, the data is restored in full. */
  databases: 1_000,
} as const;

/** The files of SQLite, Redis, DuckDB, bbolt and H2. Windows leaves a Thumbs.db beside photos. */
const DATABASE_FILE = /^(?!thumbs\.db$).*\.(?:db3?|s3db|sqlite3?|sqlitedb|rdb|aof|duckdb|bolt|boltdb)$/i;
/** The suffix of a journal file, which belongs to the database file whose name lacks the suffix. */
const JOURNAL_SUFFIX = /(?<=[^/])(?:-wal|-shm|-journal|\.wal)$/;
/** A file with such a name marks the data folder of PostgreSQL, MySQL, MariaDB, MongoDB, LevelDB, RocksDB or Redis. */
const DATABASE_FOLDER_FILE = /^(?:PG_VERSION|ibdata1|aria_log_control|WiredTiger|MANIFEST-\d+|.+\.aof\.manifest)$/;
/** A path that is not valid UTF-8, or very long, cannot be passed to restic as an argument. */
const isNameable = (path: string): boolean => path.length <= 512 && path.isWellFormed() && !path.includes('\ufffd');

/**
 * Selects the files whose position in the listing, divided by `every`, leaves `remainder`. Each round of drills takes
 * the next remainder.
 */
export interface Sample {
  readonly every: number;
  readonly remainder: number;
}

/** Spreads the files over as many rounds as it takes to keep each within the limits. */
export function planSample(entryCount: number, sizeBytes: number, round: number): Sample {
  const rounds = Math.ceil(Math.max(entryCount / BULK_LIMITS.sampleFiles, sizeBytes / BULK_LIMITS.sampleBytes));
  // There are never more rounds than files, however large those are. The root folder counts as an entry, but is no
  // file.
  const every = Math.max(1, Math.min(rounds, entryCount - 1));
  return { every, remainder: round % every };
}

export interface BulkSelection {
  readonly part: PayloadPart;
  /** The size of all files that are restored, also outside the bulk folders. */
  readonly sizeBytes: number;
  /** The numbers of files in the bulk folders. */
  readonly totalFiles: number;
  readonly restoredFiles: number;
}

interface Marker extends Pick<TarEntry, 'type' | 'size'> {
  readonly path: string;
  readonly rank: number;
}

export class BulkSelector {
  readonly #folders: ReadonlySet<string>;
  readonly #sample: Sample | null;
  /** The files and folders that are restored in full. */
  readonly #needed: Set<string>;
  readonly #sampled: string[] = [];
  #markers: Marker[] = [];
  #sizeBytes = 0;
  #totalFiles = 0;
  #restoredFiles = 0;
  #isCounted = true;

  /** `needed` are paths to restore in full. They come from `neededLate` of an earlier selector for the same entries. */
  constructor(folders: readonly string[], sample: Sample | null, needed: Iterable<string> = []) {
    this.#folders = new Set(folders);
    this.#sample = sample;
    this.#needed = new Set(needed);
  }

  /**
   * Null if the counts are exact. Otherwise a file turned out to be needed after it had been passed over, such as a
   * database that is listed before its journal. A second selector that starts with these paths gets exact counts.
   */
  get neededLate(): ReadonlySet<string> | null {
    return this.#isCounted || this.#needed.size > BULK_LIMITS.databases ? null : this.#needed;
  }

  add({ path: entryName, type, size, linkTarget }: Pick<TarEntry, 'path' | 'type' | 'size' | 'linkTarget'>): void {
    if (this.#needed.size > BULK_LIMITS.databases) return;
    const path = toPartPath(entryName);
    const parents = listParents(path);
    const top = parents.findIndex((parent) => this.#folders.has(parent));
    const isFile = type === 'file' || type === 'hardlink';
    const name = path.slice(path.lastIndexOf('/') + 1);
    if (isFile && DATABASE_FOLDER_FILE.test(name) && top >= 0) this.#need(parents.at(-1)!, false);
    else if (isFile && top >= 0 && (DATABASE_FILE.test(name) || JOURNAL_SUFFIX.test(name))) {
      this.#need(path, true);
      this.#need(path.replace(JOURNAL_SUFFIX, ''), false);
    }
    const isNeeded = top < 0 || this.#isNeeded(path, parents);
    if (isNeeded && type === 'hardlink') this.#need(toPartPath(linkTarget ?? ''), false);
    const position = this.#totalFiles;
    if (top >= 0 && isFile) this.#totalFiles++;
    const isSampled = type === 'file' && this.#sample && position % this.#sample.every === this.#sample.remainder;
    if (isNeeded || (isSampled && isNameable(path))) {
      if (!isNeeded) this.#sampled.push(path);
      if (top >= 0 && isFile) this.#restoredFiles++;
      this.#sizeBytes += size;
    } else if (type !== 'hardlink' && size <= BULK_LIMITS.markerBytes && isNameable(path)) {
      // A hidden file in a subfolder, such as Immich's `library/.immich`, ranks before the photos at the top.
      this.#markers.push({ path, type, size, rank: parents.length - top - (name.startsWith('.') ? 1.5 : 0) });
      if (this.#markers.length >= 10 * BULK_LIMITS.markers) this.#keepBestMarkers();
    }
  }

  /** Returns null if the data must be restored in full, or if the selection leaves out no file. */
  finish(): BulkSelection | null {
    this.#keepBestMarkers();
    const needed = [...this.#needed];
    const restoredFiles = this.#restoredFiles + this.#markers.filter(({ type }) => type === 'file').length;
    if (needed.length > BULK_LIMITS.databases || !needed.every(isNameable) || restoredFiles === this.#totalFiles)
      return null;
    const listMarkers = (isFolder: boolean): readonly string[] =>
      this.#markers.filter(({ type }) => (type === 'directory') === isFolder).map(({ path }) => path);
    return {
      part: {
        without: [...this.#folders],
        emptyFolders: listMarkers(true),
        kept: [...needed, ...listMarkers(false), ...this.#sampled],
      },
      sizeBytes: this.#markers.reduce((sum, { size }) => sum + size, this.#sizeBytes),
      totalFiles: this.#totalFiles,
      restoredFiles,
    };
  }

  #isNeeded(path: string, parents: readonly string[]): boolean {
    if (this.#needed.size === 0) return false;
    return this.#needed.has(path) || parents.some((parent) => this.#needed.has(parent));
  }

  /** `isCurrent` says that the path is that of the entry being added, which has not been counted yet. */
  #need(path: string, isCurrent: boolean): void {
    const parents = listParents(path);
    const isInBulk = [...parents, path].some((folder) => this.#folders.has(folder));
    if (!isInBulk || this.#isNeeded(path, parents)) return;
    this.#needed.add(path);
    if (!isCurrent) this.#isCounted = false;
  }

  #keepBestMarkers(): void {
    this.#markers = this.#markers.sort((a, b) => a.rank - b.rank || a.size - b.size).slice(0, BULK_LIMITS.markers);
  }
}
