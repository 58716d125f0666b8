// Loads and extends the keys of an encrypted store. Objects are encrypted to a store key, and key files in the store
// hold the store keys, encrypted to the recipients. Key files are only ever added, so no writer can lose another's key.
import { randomBytes } from 'node:crypto';
import { sharePending } from '../../../core/async/concurrency.ts';
import { Fault, ignoreCodes } from '../../../core/fault.ts';
import { decryptWithAge, deriveAgeRecipient, encryptWithAge, generateAgeIdentity } from '../../vault/age.ts';
import type { AgeIdentitySource } from '../../vault/identity.ts';
import type { RemoteObjects } from '../remote/remote-objects.ts';
import {
  computeStoreKeyId,
  deriveNameKey,
  formatKeyFile,
  type KeyFile,
  listStoreKeys,
  type OpenedKeyFile,
  parseKeyFile,
} from './key-file.ts';
import { ENCRYPTED_MANIFESTS, KEY_FOLDER } from './layout.ts';

const KEY_FILE_NAME = /\/([0-9a-f]{16})-[0-9a-f]{16}\.age$/;
const MAX_KEY_FILES = 1000;
const MAX_KEY_FILE_BYTES = 1024 * 1024;
/** Each key file is stored this many times, because losing the only key file would lose the whole store. */
const KEY_FILE_COPIES = 2;

export interface KeyringOptions {
  readonly identity: Pick<AgeIdentitySource, 'source' | 'readConfigured' | 'readOrCreate'>;
  /** The recipients besides the controller. */
  readonly recipients: readonly string[];
  readonly redactor: { add(value: string): void };
}

export interface StoreKeys {
  readonly nameKey: Uint8Array;
  readonly identities: readonly string[];
  readonly files: readonly OpenedKeyFile[];
  /** False if the store has a key that this controller cannot decrypt. */
  readonly isComplete: boolean;
}

export interface WriteKeys {
  readonly nameKey: Uint8Array;
  readonly recipient: string;
}

/** The methods throw ARCHIVE_KEY_WRONG if the store has keys, but this controller cannot use them. */
export class Keyring {
  readonly #objects: RemoteObjects;
  readonly #options: KeyringOptions;
  /** The decrypted key files by object key. A key file never changes. */
  readonly #opened = new Map<string, OpenedKeyFile>();
  /** The same key files as they are stored. */
  readonly #stored = new Map<string, Uint8Array>();
  #cached: StoreKeys | null = null;

  constructor(objects: RemoteObjects, options: KeyringOptions) {
    this.#objects = objects;
    this.#options = options;
  }

  /** Works like `refresh`, but reuses the last keys that were found. */
  async load(): Promise<StoreKeys | null> {
    return this.#cached ?? (await this.refresh());
  }

  /** Returns null if nothing encrypted was stored yet. */
  async refresh(): Promise<StoreKeys | null> {
    this.#cached = await this.#read();
    return this.#cached;
  }

  /**
   * Loads the store's keys, and throws if this controller cannot decrypt all of them. A writer needs every key, because
   * it could otherwise reuse a stored blob that its own recipients cannot decrypt.
   */
  async requireAll(): Promise<StoreKeys | null> {
    const keys = await this.refresh();
    if (keys?.isComplete === false) throw this.createIncompleteFault();
    return keys;
  }

  /** Ensures that the configured recipients can decrypt the whole store, and returns the keys for new objects. */
  readonly prepareWrite: () => Promise<WriteKeys> = sharePending(() => this.#prepareWrite());

  /** Lists the configured recipients that no key file gives access to the whole store yet. */
  async listPendingRecipients(): Promise<readonly string[]> {
    const keys = await this.requireAll();
    if (keys === null) return [];
    const complete = keys.files.filter((file) => listStoreKeys(file).length === keys.identities.length);
    return this.#options.recipients.filter(
      (recipient) => !complete.some((file) => file.recipients.includes(recipient)),
    );
  }

  /**
   * Reads the key files again, and makes sure that the store has two intact copies of this controller's. Returns the URL
   * of their folder if one was lost or damaged.
   */
  async repair(): Promise<readonly string[]> {
    const listed = new Set((await this.#listKeyFiles()).map(({ key }) => key));
    // A single key file may have been removed on purpose, and so may a whole store.
    const hasLostAll = listed.size === 0 && (await this.#objects.list(ENCRYPTED_MANIFESTS)).length > 0;
    if (!hasLostAll) for (const key of this.#stored.keys()) if (!listed.has(key)) this.#stored.delete(key);
    let isRepaired = false;
    for (const [key, bytes] of this.#stored) {
      const found = await this.#objects.read(key, MAX_KEY_FILE_BYTES).catch(ignoreCodes('ARCHIVE_DAMAGED'));
      if (found !== null && Buffer.compare(found, bytes) === 0) continue;
      await this.#objects.write(key, bytes);
      isRepaired = true;
    }
    const keys = await this.refresh();
    if (keys?.isComplete && findUsableFiles(keys.files, await this.#listRecipients()).length === 1) {
      await this.prepareWrite();
      isRepaired = true;
    }
    return isRepaired ? [`${this.#objects.url.replace(/\/$/, '')}/${KEY_FOLDER}`] : [];
  }

  createIncompleteFault(): Fault {
    return this.#createFault(
      `part of the store is not encrypted to the age key in ${this.#options.identity.source}; add its recipient to archives.recipients of every controller that writes to the store`,
    );
  }

  async #prepareWrite(): Promise<WriteKeys> {
    const keys = await this.requireAll();
    const controllerKey = await this.#options.identity.readOrCreate();
    const recipients = await this.#listRecipients();
    const usable = findUsableFiles(keys?.files ?? [], recipients);
    const currentKey = usable[0]?.currentKey ?? (await this.#generateKey());
    const file: KeyFile = {
      nameKey: keys?.files[0]?.nameKey ?? deriveNameKey(controllerKey),
      recipients,
      currentKey,
      otherKeys: (keys?.identities ?? []).filter((key) => key !== currentKey),
    };
    const copies = usable.filter(
      (other) => other.currentKey === currentKey && other.otherKeys.length === file.otherKeys.length,
    );
    if (copies.length < KEY_FILE_COPIES)
      await this.#publish(file, controllerKey, KEY_FILE_COPIES - copies.length, keys === null);
    return { nameKey: Buffer.from(file.nameKey, 'hex'), recipient: await deriveAgeRecipient(currentKey) };
  }

  async #listRecipients(): Promise<readonly string[]> {
    const own = await deriveAgeRecipient(await this.#options.identity.readOrCreate());
    return [...new Set([own, ...this.#options.recipients])].sort();
  }

  async #publish(file: KeyFile, controllerKey: string, count: number, isNewStore: boolean): Promise<void> {
    const bytes = Buffer.from(await encryptWithAge(file.recipients, formatKeyFile(file, controllerKey)));
    const objectKeys = Array.from(
      { length: count },
      () => `${KEY_FOLDER}${computeStoreKeyId(file.currentKey)}-${randomBytes(8).toString('hex')}.age`,
    );
    for (const key of objectKeys) await this.#objects.write(key, bytes);
    try {
      // Reading the files back proves that they can be decrypted before any data depends on them.
      if (!(await this.requireAll())?.identities.includes(file.currentKey))
        throw new Fault('ARCHIVE_FAILED', `${this.#objects.url}: the server does not list the key file that it stored`);
    } catch (error) {
      // Another controller created the store at the same time. Nothing is encrypted to this key yet, so it is withdrawn.
      if (isNewStore && error instanceof Fault && error.code === 'ARCHIVE_KEY_WRONG')
        for (const key of objectKeys) await this.#objects.remove(key);
      throw error;
    }
  }

  async #generateKey(): Promise<string> {
    const key = await generateAgeIdentity();
    this.#options.redactor.add(key);
    return key;
  }

  async #read(): Promise<StoreKeys | null> {
    let listed = await this.#listKeyFiles();
    if (listed.length === 0) {
      if ((await this.#objects.list(ENCRYPTED_MANIFESTS)).length === 0) return null;
      // Another process may have created the store between the two listings.
      listed = await this.#listKeyFiles();
      if (listed.length === 0)
        throw this.#createFault(`the store has encrypted archives, but its key files in ${KEY_FOLDER} are missing`);
    }
    const { source } = this.#options.identity;
    const controllerKey = await this.#options.identity.readConfigured();
    if (controllerKey === null) throw this.#createFault(`the store is encrypted, but there is no age key at ${source}`);
    const files: OpenedKeyFile[] = [];
    for (const { key } of listed) {
      const file = this.#opened.get(key) ?? (await this.#openKeyFile(key, controllerKey));
      if (file !== null) files.push(file);
    }
    const [first] = files;
    if (first === undefined)
      throw this.#createFault(
        `the store is not encrypted to ${await deriveAgeRecipient(controllerKey)}, the age key in ${source}`,
      );
    if (files.some((file) => file.nameKey !== first.nameKey))
      throw this.#createFault(`${KEY_FOLDER} contains the key files of two different stores`);
    const identities = [...new Set(files.flatMap(listStoreKeys))];
    const knownIds = new Set(identities.map(computeStoreKeyId));
    const isComplete = listed.every(({ keyId }) => knownIds.has(keyId));
    return { nameKey: Buffer.from(first.nameKey, 'hex'), identities, files, isComplete };
  }

  async #listKeyFiles(): Promise<readonly { readonly key: string; readonly keyId: string }[]> {
    const listed = (await this.#objects.list(KEY_FOLDER)).flatMap(({ key }) => {
      const keyId = KEY_FILE_NAME.exec(key)?.[1];
      return keyId === undefined ? [] : [{ key, keyId }];
    });
    if (listed.length > MAX_KEY_FILES)
      throw new Fault('ARCHIVE_FAILED', `${this.#objects.url}: ${KEY_FOLDER} has more than ${MAX_KEY_FILES} key files`);
    return listed.sort((a, b) => (a.key < b.key ? -1 : 1));
  }

  /** Returns null if the file is damaged or encrypted to other recipients. */
  async #openKeyFile(key: string, controllerKey: string): Promise<OpenedKeyFile | null> {
    const bytes = await this.#objects.read(key, MAX_KEY_FILE_BYTES).catch(ignoreCodes('ARCHIVE_DAMAGED'));
    if (bytes === null) return null;
    const plain = await decryptWithAge([controllerKey], Buffer.from(bytes).toString('latin1')).catch(() => null);
    const file = plain === null ? null : parseKeyFile(Buffer.from(plain).toString('latin1'), controllerKey);
    if (file === null) return null;
    for (const storeKey of listStoreKeys(file)) this.#options.redactor.add(storeKey);
    this.#opened.set(key, file);
    this.#stored.set(key, bytes);
    return file;
  }

  #createFault(problem: string): Fault {
    return new Fault('ARCHIVE_KEY_WRONG', `${this.#objects.url}: ${problem}`);
  }
}

/**
 * Finds the key files whose current store key this controller may encrypt new objects to. The controller must have
 * generated that key for exactly `recipients`, and never have given it to a recipient that has been removed since.
 */
function findUsableFiles(files: readonly OpenedKeyFile[], recipients: readonly string[]): readonly OpenedKeyFile[] {
  const own = files.filter((file) => file.isOwn);
  const exposedKeys = new Set(
    own.filter((file) => file.recipients.some((recipient) => !recipients.includes(recipient))).flatMap(listStoreKeys),
  );
  return own.filter((file) => file.recipients.join() === recipients.join() && !exposedKeys.has(file.currentKey));
}
