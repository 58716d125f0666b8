// Keeps a store with `encrypt: false` from being used on encrypted data, where its archives would look absent and
// new ones would be stored in plaintext.
import { Fault } from '../../../core/fault.ts';
import type { RemoteObjects } from '../remote/remote-objects.ts';
import { isArchiveKey, NOTICE_KEY } from './layout.ts';

export function refuseEncrypted(objects: RemoteObjects): RemoteObjects {
  const encryptedFault = (): Fault =>
    new Fault('ARCHIVE_KEY_WRONG', `${objects.url}: the store is encrypted, but its settings have \`encrypt: false\``);
  const assertPlain = async (): Promise<void> => {
    if ((await objects.getSize(NOTICE_KEY)) !== null) throw encryptedFault();
  };
  const checkMissing = async <T>(found: T | null): Promise<T | null> => {
    if (found === null) await assertPlain();
    return found;
  };
  return {
    url: objects.url,
    read: async (key, maxBytes) => await checkMissing(await objects.read(key, maxBytes)),
    stream: async (...request) => await checkMissing(await objects.stream(...request)),
    getSize: (key) => objects.getSize(key),
    async write(key, bytes) {
      // Every change to the store starts by writing a marker object, so checking here stops all changes to an encrypted
      // store.
      if (!isArchiveKey(key)) await assertPlain();
      return await objects.write(key, bytes);
    },
    create: (key, bytes) => objects.create(key, bytes),
    upload: (tempKey, target, signal) => objects.upload(tempKey, target, signal),
    remove: (key) => objects.remove(key),
    async list(folder, freshness) {
      const listed = await objects.list(folder, freshness);
      if (listed.some(({ key }) => key === NOTICE_KEY)) throw encryptedFault();
      return listed;
    },
    abortStaleUploads: (olderThanMs) => objects.abortStaleUploads(olderThanMs),
    freeBytes: () => objects.freeBytes(),
    close: () => objects.close(),
  };
}
