// Lets restic delete from a store that takes no more bytes. restic writes a lock and a new index before it deletes a
// pack, so those files wait in memory until the deletions have made room. A pack never waits there, and neither does
// an index that names a new pack. A crash therefore loses nothing that a snapshot needs: at worst the old index still
// lists unneeded packs that are gone, which the next backup or prune corrects.
import { Fault, ignoreCodes } from '../../../core/fault.ts';
import type { RepositoryFiles } from '../../../ports/trees.ts';
import { overlayFiles } from '../overlay-files.ts';
import { ID } from '../repository-files.ts';

export interface FullStoreLimits {
  /** How much the new packs may take, so that a prune does not fill the disk itself. */
  readonly maxPackBytes: number;
  /** Unset where other programs write too, because they would trust an index that a crash has left outdated. */
  readonly mayDelayIndex: boolean;
}

export class FullStoreView {
  readonly files: RepositoryFiles;
  readonly #stored: RepositoryFiles;
  readonly #limits: FullStoreLimits;
  readonly #waiting = new Map<string, Uint8Array>();
  /** The index files that restic has replaced. They stay until their replacements are stored. */
  readonly #replaced = new Set<string>();
  readonly #ownLocks = new Set<string>();
  #packBytes = 0;
  /** Set while another program may have started without seeing restic's lock. */
  #wasUnlocked = false;

  constructor(stored: RepositoryFiles, limits: FullStoreLimits) {
    this.#stored = stored;
    this.#limits = limits;
    this.files = {
      ...overlayFiles(stored, this.#waiting, this.#replaced),
      write: (path, bytes) => this.#write(path, bytes),
      remove: (path) => this.#remove(path),
    };
  }

  /** Stores the index files that still wait. Call this after restic has ended. Throws ARCHIVE_NO_SPACE. */
  async finish(): Promise<void> {
    for (const path of this.#listWaiting('index/')) await this.#store(path);
    for (const path of this.#replaced) await this.#stored.remove(path);
    this.#replaced.clear();
  }

  async #write(path: string, bytes: Uint8Array): Promise<void> {
    if (path.startsWith('locks/')) this.#ownLocks.add(path);
    if (path.startsWith('data/')) {
      this.#packBytes += bytes.length;
      if (this.#packBytes > this.#limits.maxPackBytes)
        throw new Fault('ARCHIVE_NO_SPACE', `${this.#stored.url} has too little free space to rewrite its packs`);
    }
    try {
      await this.#stored.write(path, bytes);
    } catch (error) {
      if (!this.#mayWait(path)) throw error;
      ignoreCodes('ARCHIVE_NO_SPACE')(error);
      this.#waiting.set(path, bytes);
      if (path.startsWith('locks/')) this.#wasUnlocked = true;
    }
  }

  #mayWait(path: string): boolean {
    if (path.startsWith('index/')) return this.#limits.mayDelayIndex && this.#packBytes === 0;
    return /^(?:locks|tmp)\//.test(path);
  }

  async #remove(path: string): Promise<void> {
    if (this.#waiting.delete(path)) return;
    if (this.#wasUnlocked && /^(?:data|index)\//.test(path)) await this.#confirmLock();
    if (path.startsWith('index/') && this.#listWaiting('index/').length > 0) this.#replaced.add(path);
    else await this.#stored.remove(path);
  }

  /** Stores the lock if there is room by now, and gives way to any other lock. */
  async #confirmLock(): Promise<void> {
    for (const path of this.#listWaiting('locks/')) await this.#store(path).catch(ignoreCodes('ARCHIVE_NO_SPACE'));
    const isStored = this.#listWaiting('locks/').length === 0;
    if ((await this.#stored.list('locks/')).some(({ name }) => ID.test(name) && !this.#ownLocks.has(`locks/${name}`)))
      throw new Fault('REPOSITORY_LOCKED', `another program has begun to use ${this.#stored.url}`);
    if (isStored) this.#wasUnlocked = false;
  }

  async #store(path: string): Promise<void> {
    const bytes = this.#waiting.get(path);
    if (bytes) await this.#stored.write(path, bytes);
    this.#waiting.delete(path);
  }

  #listWaiting(folder: string): readonly string[] {
    return [...this.#waiting.keys()].filter((path) => path.startsWith(folder));
  }
}
