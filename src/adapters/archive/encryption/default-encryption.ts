// Chooses between encryption and plaintext for a store whose settings do not say. The store's own content decides, so
// that every controller comes to the same answer, whatever its state: only a store with plaintext archives and without
// the notice of encryption stays in plaintext. A store that cannot be listed gets no answer, and nothing is written.
import type { ListingFreshness } from '../../../ports/file-cache.ts';
import type { RemoteObjectInfo, RemoteObjects, Upload } from '../remote/remote-objects.ts';
import type { EncryptedObjects } from './encrypted-objects.ts';
import { isArchiveKey, isResticKey, NOTICE_KEY, PLAIN_MANIFESTS } from './layout.ts';

interface Choice {
  readonly isEncrypted: boolean;
  /** The notice or the plaintext manifest that has decided. Undefined for an empty store. */
  readonly evidence: string | undefined;
}

export class DefaultEncryption implements RemoteObjects {
  readonly url: string;
  readonly #plain: RemoteObjects;
  readonly #encrypted: EncryptedObjects;
  readonly #encryptsIfEmpty: () => Promise<boolean>;
  #choice: Choice | null = null;

  constructor(plain: RemoteObjects, encrypted: EncryptedObjects, encryptsIfEmpty = async (): Promise<boolean> => true) {
    this.url = plain.url;
    this.#plain = plain;
    this.#encrypted = encrypted;
    this.#encryptsIfEmpty = encryptsIfEmpty;
  }

  /** Whether the store was in plaintext at the last look. It does not contact the store. */
  get wasPlain(): boolean {
    return this.#choice?.isEncrypted === false;
  }

  /** With `fresh`, it checks the last answer, because a store may be emptied, filled or encrypted at any time. */
  async isEncrypted(freshness: ListingFreshness): Promise<boolean> {
    const choice = this.#choice;
    if (choice !== null && (freshness === 'cached' || (await this.#stillHolds(choice)))) return choice.isEncrypted;
    return await this.#choose(await this.#plain.list(PLAIN_MANIFESTS));
  }

  read(key: string, maxBytes: number): Promise<Uint8Array | null> {
    return this.#find((objects) => objects.read(key, maxBytes));
  }

  stream(...request: Parameters<RemoteObjects['stream']>): ReturnType<RemoteObjects['stream']> {
    return this.#find((objects) => objects.stream(...request));
  }

  async getSize(key: string): Promise<number | null> {
    return await (await this.#select()).getSize(key);
  }

  async write(key: string, bytes: Uint8Array): Promise<number> {
    // Every change to the store starts by writing a marker object.
    const isMarker = !isArchiveKey(key) && !isResticKey(key);
    return await (await this.#select(isMarker ? 'fresh' : 'cached')).write(key, bytes);
  }

  async create(key: string, bytes: Uint8Array): Promise<boolean> {
    return await (await this.#select()).create(key, bytes);
  }

  /** The writer's marker has made the choice. */
  upload(...request: Parameters<RemoteObjects['upload']>): Upload {
    return (this.wasPlain ? this.#plain : this.#encrypted).upload(...request);
  }

  async remove(key: string): Promise<boolean> {
    return await (await this.#select()).remove(key);
  }

  async list(folder: string, freshness?: ListingFreshness): Promise<readonly RemoteObjectInfo[]> {
    if (folder !== PLAIN_MANIFESTS) return await (await this.#select()).list(folder, freshness);
    const listed = await this.#plain.list(folder, freshness);
    return (await this.#choose(listed)) ? await this.#encrypted.list(folder, freshness) : listed;
  }

  async removeSuperseded(mayDelete: () => boolean): Promise<void> {
    if (await this.isEncrypted('cached')) await this.#encrypted.removeSuperseded(mayDelete);
  }

  abortStaleUploads(olderThanMs: number): Promise<void> {
    return this.#plain.abortStaleUploads(olderThanMs);
  }

  freeBytes(): Promise<number | null> {
    return this.#plain.freeBytes();
  }

  close(): Promise<void> {
    return this.#plain.close();
  }

  async #select(freshness: ListingFreshness = 'cached'): Promise<RemoteObjects> {
    return (await this.isEncrypted(freshness)) ? this.#encrypted : this.#plain;
  }

  /** An object that is missing in plaintext may have been stored by a client that has encrypted the store since. */
  async #find<T>(read: (objects: RemoteObjects) => Promise<T | null>): Promise<T | null> {
    const objects = await this.#select();
    const found = await read(objects);
    if (found !== null || objects === this.#encrypted) return found;
    return (await this.isEncrypted('fresh')) ? await read(this.#encrypted) : null;
  }

  async #stillHolds({ isEncrypted, evidence }: Choice): Promise<boolean> {
    if (evidence === undefined || (await this.#plain.getSize(evidence)) === null) return false;
    return isEncrypted || (await this.#plain.getSize(NOTICE_KEY)) === null;
  }

  async #choose(manifests: readonly RemoteObjectInfo[]): Promise<boolean> {
    const keys = manifests.map(({ key }) => key).filter((key) => /\/[0-9a-f]{64}\.json$/.test(key));
    const evidence = keys.includes(NOTICE_KEY) ? NOTICE_KEY : keys[0];
    const isEncrypted = evidence === undefined ? await this.#encryptsIfEmpty() : evidence === NOTICE_KEY;
    this.#choice = { isEncrypted, evidence };
    return isEncrypted;
  }
}
