// A writer's private folder in a directory store. It holds temporary files, and an empty marker file for each blob that
// no manifest references yet. The writer keeps a lock in it, which distinguishes active folders from those of crashed
// processes. An idle writer has no folder, because the open lock would keep the disk from being unmounted.
import { randomBytes } from 'node:crypto';
import { mkdir, open, readdir, rm, stat, unlink } from 'node:fs/promises';
import { join } from 'node:path';
import { nullIfMissing } from '../../files/errno.ts';
import { type HeldLock, tryLock } from '../store-lock.ts';

const FOLDER_NAME = /^w-[0-9a-f]{24}$/;
const DIGEST = /^[0-9a-f]{64}$/;
const LOCK_FILE = 'owner';
/** A marker file stops protecting its blob from garbage collection after this long, even if its writer still runs. */
const MARKER_TTL_MS = 7 * 86_400_000;

export class WriterFolder {
  readonly #incoming: string;
  readonly #withLock: <T>(work: () => Promise<T>) => Promise<T>;
  readonly #retained = new Set<string>();
  #activeWrites = 0;
  #created: Promise<{ readonly folder: string; readonly lock: HeldLock }> | null = null;

  /** `withLock` creates the store's folders, and runs its callback under the store's lock. */
  constructor(incoming: string, withLock: <T>(work: () => Promise<T>) => Promise<T>) {
    this.#incoming = incoming;
    this.#withLock = withLock;
  }

  /**
   * Begins a write, which `leave` must end unless this call throws. Call it outside the store's lock, because creating
   * the writer's folder takes that lock.
   */
  async enter(): Promise<void> {
    this.#activeWrites += 1;
    this.#created ??= this.#withLock(() => this.#create()).catch((error: unknown) => {
      this.#created = null;
      throw error;
    });
    await this.#created.catch((error: unknown) => {
      this.#activeWrites -= 1;
      throw error;
    });
  }

  async leave(): Promise<void> {
    this.#activeWrites -= 1;
    // A folder that cannot be removed now is unlocked, so the next writer removes it.
    if (this.#activeWrites + this.#retained.size === 0) await this.close().catch(() => {});
  }

  /** Returns an unused path for a temporary file. */
  async createTempPath(): Promise<string> {
    return join(await this.#folder(), `${randomBytes(12).toString('hex')}.part`);
  }

  async retain(digest: string): Promise<void> {
    const file = await open(join(await this.#folder(), digest), 'w', 0o600);
    this.#retained.add(digest);
    await file.close();
  }

  async release(digests: readonly string[]): Promise<void> {
    const released = digests.filter((digest) => this.#retained.delete(digest));
    if (released.length === 0) return;
    await this.enter();
    try {
      const folder = await this.#folder();
      for (const digest of released) await removeIfExists(unlink(join(folder, digest)));
    } finally {
      await this.leave();
    }
  }

  /**
   * Returns the digests of the blobs that running writers have marked as in use, which garbage collection must keep.
   * Call it under the store's lock, after `removeAbandoned`.
   */
  async listRetained(nowMs: number): Promise<ReadonlySet<string>> {
    const retained = new Set<string>();
    for (const name of await listFolder(this.#incoming)) {
      if (!FOLDER_NAME.test(name)) continue;
      for (const digest of await listFolder(join(this.#incoming, name))) {
        if (!DIGEST.test(digest)) continue;
        const stats = await stat(join(this.#incoming, name, digest)).catch(nullIfMissing);
        if (stats !== null && nowMs - stats.mtimeMs < MARKER_TTL_MS) retained.add(digest);
      }
    }
    return retained;
  }

  /**
   * Removes the folders of writers that have exited, and leaves unknown entries alone. Call it under the store's lock.
   */
  async removeAbandoned(): Promise<void> {
    for (const name of await listFolder(this.#incoming)) {
      if (!FOLDER_NAME.test(name)) continue;
      const folder = join(this.#incoming, name);
      // A writer that has become idle may be removing its folder at this moment.
      const lock = await tryLock(join(folder, LOCK_FILE)).catch(() => null);
      if (lock === null) continue;
      lock.release();
      await rm(folder, { recursive: true, force: true });
    }
  }

  async close(): Promise<void> {
    const created = this.#created;
    if (created === null) return;
    this.#created = null;
    this.#retained.clear();
    const { folder, lock } = await created;
    lock.release();
    await rm(folder, { recursive: true, force: true });
  }

  async #folder(): Promise<string> {
    if (this.#created === null) throw new Error('the writer folder was used before enter()');
    return (await this.#created).folder;
  }

  /** Runs under the store's lock, so that no other process sees the folder unlocked and removes it as abandoned. */
  async #create(): Promise<{ readonly folder: string; readonly lock: HeldLock }> {
    await this.removeAbandoned();
    const folder = join(this.#incoming, `w-${randomBytes(12).toString('hex')}`);
    await mkdir(folder, { mode: 0o700 });
    const lock = await tryLock(join(folder, LOCK_FILE));
    if (lock === null) throw new Error(`the new writer folder ${folder} is already locked`);
    return { folder, lock };
  }
}

async function listFolder(folder: string): Promise<readonly string[]> {
  return (await readdir(folder).catch(nullIfMissing)) ?? [];
}

/** Awaits a removal, and returns false if the file did not exist. */
export async function removeIfExists(removal: Promise<void>): Promise<boolean> {
  return (await removal.catch(nullIfMissing)) !== null;
}
