// The default object reader. It uses isomorphic-git, and switches to the git client for packs that do not fit in memory.
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { setImmediate } from 'node:timers/promises';
import { Semaphore } from '../../../core/async/concurrency.ts';
import { Fault } from '../../../core/fault.ts';
import { findLooseByPrefix, listObjectDirectories, readLooseObject } from './object-directory.ts';
import {
  createDamagedObjectFault,
  createMissingObjectFault,
  createOversizedObjectFault,
  type GitObject,
  type ObjectReader,
  requireOid,
  verifyObjectHash,
} from './object-reader.ts';
import { PackedObjects } from './packed-objects.ts';

export interface FallbackReader extends ObjectReader {
  findByPrefix(prefix: string): Promise<readonly string[]>;
}

export interface ReaderFallback {
  /** The memory budget for expanded packs. */
  readonly maxPackBytes: number;
  open(): Promise<FallbackReader>;
}

class PackError extends Error {}

/** Replace refs and grafts have no effect, because objects are only ever looked up by ID. */
export class InProcessReader implements ObjectReader {
  readonly #gitDir: string;
  readonly #fallback: ReaderFallback | undefined;
  #packs: PackedObjects;
  #client: FallbackReader | null = null;
  readonly #lock = new Semaphore(1);
  #closed = false;

  /**
   * Without a `fallback` to the git client, packs have no memory budget. Only the download limit of the in-process
   * fetch then bounds them.
   */
  constructor(gitDir: string, fallback?: ReaderFallback) {
    this.#gitDir = gitDir;
    this.#fallback = fallback;
    this.#packs = this.#createPacks();
  }

  async read(oid: string, maxBytes: number): Promise<GitObject> {
    requireOid(oid);
    if (this.#closed) throw new Error('the reader is closed');
    const object = await this.#tryInProcess(() => this.#readObject(oid, maxBytes)).catch((error: unknown) => {
      throw error instanceof Fault ? error : createDamagedObjectFault(oid, error);
    });
    return object ?? this.#client!.read(oid, maxBytes);
  }

  /** Returns the IDs of all objects that start with these lower-case hex digits. */
  async findByPrefix(prefix: string): Promise<readonly string[]> {
    const matches = await this.#tryInProcess(async () => {
      const oids: string[] = [];
      for (const directory of listObjectDirectories(this.#gitDir)) {
        oids.push(...findLooseByPrefix(directory, prefix));
        oids.push(...(await this.#withPacks((packs) => packs.findByPrefix(directory, prefix))));
      }
      return [...new Set(oids)];
    });
    return matches ?? this.#client!.findByPrefix(prefix);
  }

  async close(): Promise<void> {
    this.#closed = true;
    await this.#lock.run(async () => {});
    this.#packs = this.#createPacks();
    await this.#client?.close();
  }

  /**
   * Runs lookups one at a time, because they share the memory budget for packs. Returns null once the git client has
   * taken over.
   */
  #tryInProcess<Result>(lookup: () => Promise<Result>): Promise<Result | null> {
    return this.#lock.run(async () => {
      if (this.#client !== null) return null;
      // Lookups do synchronous I/O. Yielding keeps timers and signals working during a long series of them.
      await setImmediate();
      try {
        return await lookup();
      } catch (error) {
        if (!(error instanceof PackError) || this.#fallback === undefined) throw error;
        // Git also reads the intact objects of a damaged pack, which isomorphic-git rejects as a whole.
        this.#client = await this.#fallback.open();
        return null;
      }
    });
  }

  async #readObject(oid: string, maxBytes: number): Promise<GitObject> {
    for (const directory of listObjectDirectories(this.#gitDir)) {
      const readPacked = () => this.#withPacks((packs) => packs.read(directory, oid));
      // Packs are searched twice, because `git gc` may pack a loose object between the first two lookups.
      const object = (await readPacked()) ?? readLooseObject(directory, oid, maxBytes) ?? (await readPacked());
      if (object === null) continue;
      if (object.bytes.length > maxBytes) throw createOversizedObjectFault(oid, object.bytes.length, maxBytes);
      return verifyObjectHash(oid, object.type, object.bytes);
    }
    if (existsSync(join(this.#gitDir, 'objects'))) throw createMissingObjectFault(oid);
    throw new Fault(
      'GIT_UNREACHABLE',
      `cannot read object ${oid}: the mirror ${this.#gitDir} has no objects directory; stop Windlass and remove that folder to fetch it again`,
    );
  }

  async #withPacks<Result>(lookup: (packs: PackedObjects) => Promise<Result>): Promise<Result> {
    for (let attempt = 1; ; attempt += 1) {
      try {
        return await lookup(this.#packs);
      } catch (cause) {
        const mayRetry = attempt === 1 && this.#packs.isStale();
        this.#packs = this.#createPacks();
        if (!mayRetry) throw new PackError('cannot read the packs in process', { cause });
      }
    }
  }

  #createPacks(): PackedObjects {
    return new PackedObjects(this.#fallback?.maxPackBytes ?? Number.POSITIVE_INFINITY);
  }
}
