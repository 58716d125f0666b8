// Encrypts the content and names of a remote store's blobs, manifests and signatures. Nothing is written in plaintext
// except markers, the small objects with which writers and garbage collection announce themselves. Objects that were
// stored before encryption was turned on remain readable and can be removed.
import { createHash } from 'node:crypto';
import type { BlobRef } from '../../../core/archive/manifest.ts';
import { Fault, ignoreFault } from '../../../core/fault.ts';
import type { StoreEncryption } from '../../../ports/archive-backend.ts';
import type { ListingFreshness } from '../../../ports/file-cache.ts';
import {
  AGE_PREFIX_BYTES,
  type AgeEncryptor,
  AgePayloadError,
  createAgeEncryptor,
  decryptAgePayload,
  locateChunk,
  openAgeHeader,
  toEncryptedSize,
  toPlainSize,
} from '../../vault/age-stream.ts';
import type { RemoteObjectInfo, RemoteObjects, Upload } from '../remote/remote-objects.ts';
import { requireProgress } from '../remote/require-progress.ts';
import { DEFAULT_REMOTE_RETRY } from '../remote/retry.ts';
import { Keyring, type KeyringOptions, type WriteKeys } from './keyring.ts';
import {
  isArchiveKey,
  isResticKey,
  NOTICE,
  NOTICE_KEY,
  NOTICE_SIGNATURE_KEY,
  PLAIN_BLOBS,
  PLAIN_MANIFESTS,
  toEncryptedFolder,
  toEncryptedKey,
  toPlainKey,
} from './layout.ts';

/** The size that `getSize` reports for a truncated object. It matches no blob, so the blob is uploaded again. */
const INVALID_SIZE = -1;
const AGE_CHUNK_BYTES = 64 * 1024;
/** How long one look at the store's keys covers further writes. Each marker makes the next write look again. */
const WRITE_KEYS_VALID_MS = 10_000;

export class EncryptedObjects implements RemoteObjects, StoreEncryption {
  readonly url: string;
  readonly #objects: RemoteObjects;
  readonly #keyring: Keyring;
  /** The keys of the plaintext objects by folder, as last listed. */
  readonly #plainKeys = new Map<string, ReadonlySet<string>>();
  #prepared: { readonly keys: WriteKeys; readonly atMs: number } | null = null;

  constructor(objects: RemoteObjects, options: KeyringOptions) {
    this.url = objects.url;
    this.#objects = objects;
    this.#keyring = new Keyring(objects, options);
  }

  async read(key: string, maxBytes: number): Promise<Uint8Array | null> {
    const encryptedKey = await this.#locate(key);
    const bytes = encryptedKey === null ? null : await this.#objects.read(encryptedKey, toEncryptedSize(maxBytes));
    if (encryptedKey === null || bytes === null)
      return (await this.#mayExistInPlain(key)) ? await this.#objects.read(key, maxBytes) : null;
    const [prefix, payload] = [bytes.subarray(0, AGE_PREFIX_BYTES), bytes.subarray(AGE_PREFIX_BYTES)];
    return Buffer.concat(await Array.fromAsync(this.#decrypt(encryptedKey, prefix, [payload], 0)));
  }

  async stream(
    key: string,
    fromByte: number,
    signal: AbortSignal | undefined,
    maxBytes?: number,
  ): Promise<AsyncIterable<Uint8Array> | null> {
    const encryptedKey = await this.#locate(key);
    // age encrypts in chunks, and a chunk can be decrypted only when it is whole and the next one has begun.
    const endByte = maxBytes === undefined ? undefined : locateChunk(fromByte + maxBytes - 1 + AGE_CHUNK_BYTES) + 1;
    const firstBytes = locateChunk(fromByte) === AGE_PREFIX_BYTES ? endByte : AGE_PREFIX_BYTES;
    const stream = encryptedKey === null ? null : await this.#objects.stream(encryptedKey, 0, signal, firstBytes);
    if (encryptedKey === null || stream === null)
      return (await this.#mayExistInPlain(key)) ? await this.#objects.stream(key, fromByte, signal, maxBytes) : null;
    return this.#decryptStream(encryptedKey, stream, { fromByte, endByte }, signal);
  }

  /** A plaintext blob counts as missing, so that no encrypted archive depends on it. */
  async getSize(key: string): Promise<number | null> {
    const encryptedKey = await this.#locate(key);
    const sizeBytes = encryptedKey === null ? null : await this.#objects.getSize(encryptedKey);
    if (sizeBytes !== null) return toPlainSize(sizeBytes) ?? INVALID_SIZE;
    return key.startsWith(PLAIN_BLOBS) || !(await this.#mayExistInPlain(key)) ? null : await this.#objects.getSize(key);
  }

  async write(key: string, bytes: Uint8Array): Promise<number> {
    if (isArchiveKey(key) || isResticKey(key)) return await this.#objects.write(...(await this.#encrypt(key, bytes)));
    // The object is a marker, with which a client announces that it is about to change the store. Every change starts
    // with one, so this check stops a client that lacks one of the store's keys from changing anything.
    this.#prepared = null;
    await this.#keyring.requireAll();
    return await this.#objects.write(key, bytes);
  }

  async create(key: string, bytes: Uint8Array): Promise<boolean> {
    return await this.#objects.create(...(await this.#encrypt(key, bytes)));
  }

  upload(
    tempKey: string,
    target: { readonly key: string; readonly expected: BlobRef } | null,
    signal: AbortSignal | undefined,
  ): Upload {
    let started: { readonly keys: WriteKeys; readonly encryptor: AgeEncryptor; readonly upload: Upload } | null = null;
    const start = async (): Promise<NonNullable<typeof started>> => {
      const keys = await this.#keyring.prepareWrite();
      const encryptor = await createAgeEncryptor(keys.recipient);
      const encryptedTarget = target && {
        key: toEncryptedKey(keys.nameKey, target.key),
        expected: { ...target.expected, sizeBytes: toEncryptedSize(target.expected.sizeBytes) },
      };
      return { keys, encryptor, upload: this.#objects.upload(tempKey, encryptedTarget, signal) };
    };
    return {
      async write(chunk) {
        started ??= await start();
        for (const bytes of started.encryptor.update(chunk)) await started.upload.write(bytes);
      },
      async commit(key) {
        started ??= await start();
        for (const bytes of started.encryptor.final()) await started.upload.write(bytes);
        await started.upload.commit(toEncryptedKey(started.keys.nameKey, key));
      },
      discard: async () => await started?.upload.discard(),
    };
  }

  async remove(key: string): Promise<boolean> {
    const encryptedKey = await this.#locate(key);
    // The last listing of plaintext objects is trusted, because archives and blobs are removed right after a listing.
    const hadPlain = (await this.#mayExistInPlain(key, true)) && (await this.#objects.remove(key));
    return (encryptedKey !== null && (await this.#objects.remove(encryptedKey))) || hadPlain;
  }

  async list(folder: string, freshness?: ListingFreshness): Promise<readonly RemoteObjectInfo[]> {
    if (isResticKey(folder)) return await this.#listEncrypted(folder, freshness);
    if (!isArchiveKey(folder)) return await this.#objects.list(folder);
    const encrypted = await this.#listEncrypted(folder, freshness);
    // The encrypted object comes last, so that it replaces a plaintext one with the same key.
    return [...new Map([...(await this.#listPlain(folder)), ...encrypted].map((info) => [info.key, info])).values()];
  }

  /** Removes the plaintext copies of encrypted blobs that read back, once no plaintext archive is left. */
  async removeSuperseded(mayDelete: () => boolean): Promise<void> {
    const plainBlobs = await this.#listPlain(PLAIN_BLOBS);
    if (plainBlobs.length === 0 || (await this.#countPlainArchives()) > 0) return;
    const sizes = new Map((await this.#listEncrypted(PLAIN_BLOBS)).map(({ key, sizeBytes }) => [key, sizeBytes]));
    for (const { key, sizeBytes } of plainBlobs)
      if (sizes.get(key) === sizeBytes && mayDelete() && (await this.#readsBack(key).catch(ignoreFault)) && mayDelete())
        await this.#objects.remove(key);
  }

  /** Whether the encrypted copy of a blob has the digest that its key ends with. */
  async #readsBack(key: string): Promise<boolean> {
    const encryptedKey = await this.#locate(key);
    const stream = encryptedKey === null ? null : await this.#objects.stream(encryptedKey, 0, undefined);
    if (encryptedKey === null || stream === null) return false;
    const hash = createHash('sha256');
    for await (const chunk of this.#decryptStream(encryptedKey, stream, { fromByte: 0, endByte: undefined }, undefined))
      hash.update(chunk);
    return key.endsWith(hash.digest('hex'));
  }

  abortStaleUploads(olderThanMs: number): Promise<void> {
    return this.#objects.abortStaleUploads(olderThanMs);
  }

  freeBytes(): Promise<number | null> {
    return this.#objects.freeBytes();
  }

  close(): Promise<void> {
    return this.#objects.close();
  }

  // --- StoreEncryption

  async inspect(): ReturnType<StoreEncryption['inspect']> {
    const pendingRecipients = await this.#keyring.listPendingRecipients();
    return { pendingRecipients, plainArchives: await this.#countPlainArchives() };
  }

  async shareKeys(): Promise<void> {
    if ((await this.#keyring.listPendingRecipients()).length > 0) await this.#keyring.prepareWrite();
  }

  repairKeys(): Promise<readonly string[]> {
    return this.#keyring.repair();
  }

  // --- internals

  /** Returns null if the object cannot exist in encrypted form. */
  async #locate(key: string): Promise<string | null> {
    const keys = isArchiveKey(key) || isResticKey(key) ? await this.#keyring.load() : null;
    return keys === null ? null : toEncryptedKey(keys.nameKey, key);
  }

  /**
   * Reports whether the store may hold the object unencrypted. It consults the folder's listing, because a request for
   * the object's plaintext name would reveal the digest to the server.
   */
  async #mayExistInPlain(key: string, isListingCurrent = false): Promise<boolean> {
    // An unencrypted restic repository in the same store is a separate repository, whose files must not mix with those
    // of the encrypted one.
    if (!isArchiveKey(key)) return !isResticKey(key);
    const folder = key.startsWith(PLAIN_BLOBS) ? PLAIN_BLOBS : PLAIN_MANIFESTS;
    const wasListed = this.#plainKeys.get(folder)?.has(key);
    if (wasListed === true || (wasListed === false && isListingCurrent)) return wasListed;
    return (await this.#listPlain(folder)).some((info) => info.key === key);
  }

  async #encrypt(key: string, bytes: Uint8Array): Promise<[encryptedKey: string, encrypted: Uint8Array]> {
    const { nameKey, recipient } = await this.#prepareWrite();
    const encryptor = await createAgeEncryptor(recipient);
    return [toEncryptedKey(nameKey, key), Buffer.concat([...encryptor.update(bytes), ...encryptor.final()])];
  }

  async #prepareWrite(): Promise<WriteKeys> {
    const atMs = performance.now();
    if (this.#prepared !== null && atMs - this.#prepared.atMs < WRITE_KEYS_VALID_MS) return this.#prepared.keys;
    const keys = await this.#keyring.prepareWrite();
    await this.#ensureNotice();
    this.#prepared = { keys, atMs };
    return keys;
  }

  async #ensureNotice(): Promise<void> {
    if ((await this.#objects.getSize(NOTICE_KEY)) !== null) return;
    await this.#objects.write(NOTICE_SIGNATURE_KEY, Buffer.from('unsigned\n'));
    await this.#objects.write(NOTICE_KEY, NOTICE);
  }

  async *#decryptStream(
    encryptedKey: string,
    stream: AsyncIterable<Uint8Array>,
    { fromByte, endByte }: { readonly fromByte: number; readonly endByte: number | undefined },
    signal: AbortSignal | undefined,
  ): AsyncGenerator<Uint8Array> {
    // The caller checks the download's speed too, but sees only whole decrypted chunks. A very slow server would take
    // hours to complete one, so the encrypted stream is checked here.
    const watch = (source: AsyncIterable<Uint8Array>) => requireProgress(source, DEFAULT_REMOTE_RETRY.deadlineMs);
    const source = watch(stream);
    try {
      let head = Buffer.alloc(0);
      while (head.length < AGE_PREFIX_BYTES) {
        const step = await source.next();
        if (step.done) break;
        head = Buffer.concat([head, step.value]);
      }
      const objects = this.#objects;
      const payload = async function* (): AsyncGenerator<Uint8Array> {
        if (locateChunk(fromByte) === AGE_PREFIX_BYTES) {
          yield head.subarray(AGE_PREFIX_BYTES);
          return yield* source;
        }
        await source.return(undefined);
        const startByte = locateChunk(fromByte);
        const resumed = await objects.stream(encryptedKey, startByte, signal, endByte && endByte - startByte);
        if (resumed === null) throw new Fault('ARCHIVE_MISSING', `${objects.url}: ${encryptedKey} was removed`);
        yield* watch(resumed);
      };
      yield* this.#decrypt(encryptedKey, head.subarray(0, AGE_PREFIX_BYTES), payload(), fromByte);
    } finally {
      await source.return(undefined);
    }
  }

  async *#decrypt(
    encryptedKey: string,
    prefix: Uint8Array,
    payload: AsyncIterable<Uint8Array> | Iterable<Uint8Array>,
    fromByte: number,
  ): AsyncGenerator<Uint8Array> {
    const damagedFault = (problem: string): Fault =>
      new Fault('ARCHIVE_DAMAGED', `${this.url}: cannot decrypt ${encryptedKey}: ${problem}`);
    const payloadKey =
      (await openAgeHeader((await this.#keyring.load())?.identities ?? [], prefix)) ??
      // Another writer may have added a key since the keys were loaded.
      (await openAgeHeader((await this.#keyring.refresh())?.identities ?? [], prefix));
    if (payloadKey === null) {
      if ((await this.#keyring.load())?.isComplete === false) throw this.#keyring.createIncompleteFault();
      throw damagedFault('its header matches no key of the store');
    }
    try {
      yield* decryptAgePayload(payloadKey, payload, fromByte);
    } catch (error) {
      throw error instanceof AgePayloadError ? damagedFault(error.message) : error;
    }
  }

  async #listEncrypted(plainFolder: string, freshness?: ListingFreshness): Promise<readonly RemoteObjectInfo[]> {
    const keys = await this.#keyring.refresh();
    if (keys === null) {
      // The store may have been emptied, and then needs new keys.
      this.#prepared = null;
      return [];
    }
    const listed = await this.#objects.list(toEncryptedFolder(plainFolder), freshness);
    return listed.flatMap((info) => {
      const key = toPlainKey(keys.nameKey, info.key);
      return key === null ? [] : [{ ...info, key, sizeBytes: toPlainSize(info.sizeBytes) ?? 0 }];
    });
  }

  async #listPlain(folder: string): Promise<readonly RemoteObjectInfo[]> {
    const listed = await this.#objects.list(folder);
    this.#plainKeys.set(folder, new Set(listed.map(({ key }) => key)));
    return listed.filter(({ key }) => key !== NOTICE_KEY && key !== NOTICE_SIGNATURE_KEY);
  }

  async #countPlainArchives(): Promise<number> {
    return (await this.#listPlain(PLAIN_MANIFESTS)).filter(({ key }) => key.endsWith('.json')).length;
  }
}
