// Reads packed objects with isomorphic-git, through a file system that enforces a memory budget.
import fs from 'node:fs';
import { basename, join } from 'node:path';
import { listDirectory } from './object-directory.ts';
import type { UnverifiedObject } from './object-reader.ts';
import { PackBudget } from './pack-budget.ts';
import { readRegular } from './regular-file.ts';

let library: Promise<typeof import('isomorphic-git')> | undefined;

/** The library is large, so commands that read no pack or ref do not load it. */
export const loadIsomorphicGit = (): NonNullable<typeof library> => (library ??= import('isomorphic-git'));

/** Packs stay in memory once they are read. Methods throw if a pack is damaged or exceeds the budget. */
export class PackedObjects {
  readonly #budget: PackBudget | null;
  readonly #maxFileBytes: number;
  readonly #cache = {};
  /** The loaded index files, by path. */
  readonly #indexes = new Map<string, Buffer>();

  constructor(maxBytes: number) {
    this.#budget = Number.isFinite(maxBytes) ? new PackBudget(maxBytes) : null;
    // A larger file is unlikely to fit once it is expanded, so it is not worth loading.
    this.#maxFileBytes = maxBytes / 4;
  }

  /** Checks whether `git gc` has removed a pack that still counts against the budget. */
  isStale(): boolean {
    return [...this.#indexes.keys()].some((path) => !fs.existsSync(path));
  }

  async read(objectsDir: string, oid: string): Promise<UnverifiedObject | null> {
    const repository = this.#open(objectsDir);
    if (repository === null) return null;
    const { readObject, Errors } = await loadIsomorphicGit();
    try {
      const { type, object } = await readObject({ ...repository, oid, format: 'content' });
      // Callers get a copy, because the library may keep the object as a delta base.
      return { type, bytes: new Uint8Array(object as Uint8Array) };
    } catch (error) {
      if (error instanceof Errors.NotFoundError && error.data.what === oid) return null;
      throw error;
    }
  }

  async findByPrefix(objectsDir: string, prefix: string): Promise<readonly string[]> {
    const repository = this.#open(objectsDir);
    if (repository === null) return [];
    const { expandOid, Errors } = await loadIsomorphicGit();
    try {
      return [await expandOid({ ...repository, oid: prefix })];
    } catch (error) {
      if (error instanceof Errors.AmbiguousError) return error.data.matches;
      if (error instanceof Errors.NotFoundError) return [];
      throw error;
    }
  }

  /** Presents the directory's packs to the library as a repository without loose objects. Returns null if there are none. */
  #open(objectsDir: string): { fs: import('isomorphic-git').PromiseFsClient; gitdir: string; cache: object } | null {
    const packDir = join(objectsDir, 'pack');
    const names = new Set(listDirectory(packDir));
    // The cache must not keep a pack that git has removed: each fetch adds a pack, and each holds far more memory than
    // the cache counts for it. After this error, the caller starts over with an empty cache.
    for (const path of this.#indexes.keys())
      if (path.startsWith(packDir) && !names.has(basename(path))) throw new Error('a cached pack was removed');
    // While git adds or removes a pack, one of its two files can be missing.
    const indexes = [...names].filter((name) => /^[^.].*\.idx$/.test(name) && names.has(name.replace(/idx$/, 'pack')));
    if (indexes.length === 0) return null;
    const promises = {
      ...fs.promises,
      stat: async (path: string) => fs.statSync(path),
      readdir: async (path: string) => (basename(path) === 'pack' ? indexes : []),
      readFile: async (path = '') => (/\.(idx|pack)$/.test(path) ? this.#load(join(packDir, basename(path))) : null),
    };
    return { fs: { promises }, gitdir: objectsDir, cache: this.#cache };
  }

  #load(path: string): Buffer {
    const bytes = readRegular(path, this.#maxFileBytes);
    if (path.endsWith('.idx')) {
      this.#indexes.set(path, bytes);
      this.#budget?.chargeIndex(bytes);
    } else {
      this.#budget?.chargePack(bytes, this.#indexes.get(path.replace(/pack$/, 'idx'))!);
    }
    return bytes;
  }
}
