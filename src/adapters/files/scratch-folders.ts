// Creates private temporary folders with random names, and removes those that crashed processes left behind.
import { randomBytes } from 'node:crypto';
import { mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { lstat, readdir, readFile, stat, utimes } from 'node:fs/promises';
import { join } from 'node:path';
import { isAlive, ownIdentity, parseIdentity } from '../process/identity.ts';
import { nullIfMissing } from './errno.ts';

const SCRATCH_NAME = /^wl-scratch-[0-9a-f]{32}$/;
const OWNER_SUFFIX = '.owner';
/**
 * A folder this old is abandoned even if its process still runs, because resolving a stack's Compose files never takes
 * that long.
 */
const ABANDONED_MS = 3_600_000;
const CLEAN_INTERVAL_MS = 60_000;

/**
 * Removes abandoned scratch folders once a minute, because a killed command may leave decrypted env files in them.
 * Returns a function that stops the cleaning.
 */
export function cleanScratchPeriodically(stateDir: string): () => void {
  const timer = setInterval(() => void cleanIfOwned(stateDir), CLEAN_INTERVAL_MS).unref();
  return () => clearInterval(timer);
}

/**
 * Removes the abandoned scratch folders in temporary state directories. Commands such as `validate` use such a
 * directory, and no later command opens it after a crash.
 */
export async function cleanTemporaryScratch(tmpDir: string): Promise<void> {
  for (const name of await readdir(tmpDir).catch(() => []))
    if (/^windlass-\w{6}$/.test(name)) await cleanIfOwned(join(tmpDir, name));
}

async function cleanIfOwned(stateDir: string): Promise<void> {
  const directory = join(stateDir, 'scratch');
  try {
    const stats = await lstat(stateDir);
    if (stats.isDirectory() && stats.uid === process.getuid?.() && (await readdir(directory)).length > 0)
      await new ScratchFolders(directory).clean();
  } catch {
    // The directory's own process may have just removed it. Anything else is tried again next time.
  }
}

export class ScratchFolders {
  readonly #directory: string;
  #cleaned: Promise<void> | null = null;

  constructor(directory: string) {
    this.#directory = directory;
  }

  /** Creates a scratch folder. With `isLongLived`, the folder never counts as abandoned while this process runs. */
  async create({ isLongLived = false } = {}): Promise<{ readonly directory: string; dispose(): Promise<void> }> {
    await this.clean();
    mkdirSync(this.#directory, { recursive: true, mode: 0o700 });
    const name = `wl-scratch-${randomBytes(16).toString('hex')}`;
    const directory = join(this.#directory, name);
    const ownerFile = directory + OWNER_SUFFIX;
    // Write the owner file first, or another process could treat the folder as abandoned.
    writeFileSync(ownerFile, JSON.stringify(ownIdentity), { mode: 0o600, flag: 'wx' });
    mkdirSync(directory, { mode: 0o700 });
    const renew = (): void => void utimes(ownerFile, new Date(), new Date()).catch(() => {});
    const timer = isLongLived ? setInterval(renew, CLEAN_INTERVAL_MS).unref() : undefined;
    return {
      directory,
      dispose: async () => {
        clearInterval(timer);
        this.#remove(name);
      },
    };
  }

  /** Removes abandoned folders. After one success, further calls do nothing. */
  clean(): Promise<void> {
    this.#cleaned ??= this.#clean().catch((error: unknown) => {
      this.#cleaned = null;
      throw error;
    });
    return this.#cleaned;
  }

  async #clean(): Promise<void> {
    // This runs in the background and must create nothing: a temporary state directory may already be being removed.
    const entries = (await readdir(this.#directory).catch(nullIfMissing)) ?? [];
    const names = new Set(
      entries.map((name) => (name.endsWith(OWNER_SUFFIX) ? name.slice(0, -OWNER_SUFFIX.length) : name)),
    );
    for (const name of names) if (SCRATCH_NAME.test(name) && (await this.#isAbandoned(name))) this.#remove(name);
  }

  /**
   * Removes synchronously, because the asynchronous `rm` makes four trips to the thread pool for each folder, and
   * resolving one stack's Compose files leaves about twenty folders.
   */
  #remove(name: string): void {
    rmSync(join(this.#directory, name), { recursive: true, force: true });
    rmSync(join(this.#directory, name + OWNER_SUFFIX), { force: true });
  }

  async #isAbandoned(name: string): Promise<boolean> {
    const ownerFile = join(this.#directory, name + OWNER_SUFFIX);
    try {
      const owner = parseIdentity(JSON.parse(await readFile(ownerFile, 'utf8')));
      if (owner === null || !isAlive(owner)) return true;
      return Date.now() - (await stat(ownerFile)).mtimeMs > ABANDONED_MS;
    } catch {
      // The owner file is missing or incomplete. Its process either crashed or is still writing it, so allow a minute.
      const stats = await stat(join(this.#directory, name)).catch(() => stat(ownerFile).catch(() => null));
      return stats === null || Date.now() - stats.mtimeMs > 60_000;
    }
  }
}
