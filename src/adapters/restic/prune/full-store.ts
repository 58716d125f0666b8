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
  /** The locks and snapshots that restic has written through this view. */
  readonly #ownFiles = new Set<string>();
  #packBytes = 0;
  /** The snapshots from when restic's lock found no room. Set while another program may have started without seeing it. */
  #snapshotsWhenUnlocked: Set<string> | null = null;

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
    if (/^(?:locks|snapshots)\//.test(path)) this.#ownFiles.add(path);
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
      if (path.startsWith('locks/')) this.#snapshotsWhenUnlocked ??= await this.#listForeign('snapshots/');
    }
  }

  #mayWait(path: string): boolean {
    if (path.startsWith('index/')) return this.#limits.mayDelayIndex && this.#packBytes === 0;
    return /^(?:locks|tmp)\//.test(path);
  }

  async #remove(path: string): Promise<void> {
    if (this.#waiting.delete(path)) return;
    if (this.#snapshotsWhenUnlocked && /^(?:data|index)\//.test(path))
      await this.#confirmLock(this.#snapshotsWhenUnlocked);
    if (path.startsWith('index/') && this.#listWaiting('index/').length > 0) this.#replaced.add(path);
    else await this.#stored.remove(path);
  }

  /** Stores the lock if there is room by now, and gives way to any backup that is running or has run meanwhile. */
  async #confirmLock(knownSnapshots: ReadonlySet<string>): Promise<void> {
    for (const path of this.#listWaiting('locks/')) await this.#store(path).catch(ignoreCodes('ARCHIVE_NO_SPACE'));
    const isStored = this.#listWaiting('locks/').length === 0;
    // The locks are listed first, because a backup writes its snapshot before it removes its lock.
    if (
      (await this.#listForeign('locks/')).size > 0 ||
      !(await this.#listForeign('snapshots/')).isSubsetOf(knownSnapshots)
    )
      throw new Fault('REPOSITORY_LOCKED', `another program has begun to use ${this.#stored.url}`);
    if (isStored) this.#snapshotsWhenUnlocked = null;
  }

  async #listForeign(folder: 'locks/' | 'snapshots/'): Promise<Set<string>> {
    const names = (await this.#stored.list(folder)).map(({ name }) => name);
    return new Set(names.filter((name) => ID.test(name) && !this.#ownFiles.has(folder + name)));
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
