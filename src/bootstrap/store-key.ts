// Wraps a remote store so that the state knows which age key its archives need. The status does not contact stores.
import { deriveAgeRecipient } from '../adapters/vault/age.ts';
import type { AgeIdentitySource } from '../adapters/vault/identity.ts';
import { toStoreId } from '../operations/archive/health/checked-stores.ts';
import { digestKitPart } from '../operations/self-backup/kit.ts';
import type { ArchiveStore } from '../ports/archive-store.ts';
import type { State } from '../state/state.ts';

interface KeyedStore {
  /** Undefined for the main store. */
  readonly replica: string | undefined;
  readonly identity: Pick<AgeIdentitySource, 'readConfigured'>;
  /** Whether the store was encrypted when it last answered. */
  wasEncrypted(): boolean;
}

/** `store` must be a plain object, because its other methods are copied. */
export function withRecordedKey(store: ArchiveStore, state: State, keyed: KeyedStore): ArchiveStore {
  const { storeKeys } = state.archive;
  const storeId = toStoreId(keyed.replica);
  async function record(hasArchives: boolean): Promise<void> {
    try {
      const key = hasArchives && keyed.wasEncrypted() ? await keyed.identity.readConfigured() : null;
      const digest = key === null ? undefined : digestKitPart(key, key);
      if (storeKeys.get(storeId)?.digest === digest) return;
      if (key === null || digest === undefined) storeKeys.delete(storeId);
      else storeKeys.put(storeId, { digest, recipient: await deriveAgeRecipient(key) });
    } catch {
      // A full state disk must not make the store unusable. The next listing corrects the record.
    }
  }
  return {
    ...store,
    async list() {
      const listed = await store.list();
      await record(listed.length > 0);
      return listed;
    },
    async putManifest(bytes, signature) {
      const id = await store.putManifest(bytes, signature);
      await record(true);
      return id;
    },
  };
}
