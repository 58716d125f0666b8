// Wraps one archive store with what the controller remembers of it: that it held archives, and which of its blobs are
// damaged. Nothing in a store could tell that it is gone, because an unmounted disk looks like a store that is new.
import { Fault } from '../../core/fault.ts';
import type {
  ArchiveIntegrity,
  ArchiveStore,
  ArchiveStoreEntry,
  OnBlobBytes,
  RemovalObserver,
  StoreMemory,
} from '../../ports/archive-store.ts';
import { removeOne, sortArchivesNewestFirst } from './store-rules.ts';

/**
 * How many of the store's archive IDs are remembered. Finding one of them proves that this is the same store. The
 * others are spares, in case something else removes archives.
 */
const MAX_REMEMBERED = 50;
/**
 * How long one check that the store is still there covers further writes of blobs. Writing a manifest always checks
 * again.
 */
const CHECK_VALID_MS = 5_000;

export interface StoreIdentity {
  /** The folder or URL, without credentials. */
  readonly location: string;
  /** Absent for the main store. */
  readonly replica?: string | undefined;
}

const hasCode = (error: unknown, code: Fault['code']): boolean => error instanceof Fault && error.code === code;

/** The methods throw ARCHIVE_STORE_GONE, and write nothing, while the store has none of the remembered archives. */
export function withMemory(store: ArchiveStore, memory: StoreMemory, identity: StoreIdentity): ArchiveStore {
  let checkedAtMs = Number.NEGATIVE_INFINITY;

  async function list(): Promise<readonly ArchiveStoreEntry[]> {
    const before = memory.listArchives();
    const listed = sortArchivesNewestFirst(memory.addOrder(await store.list()));
    // Another process may have added and removed archives during the listing.
    const after = memory.listArchives();
    const isKnown = ({ id }: ArchiveStoreEntry): boolean => before.includes(id) || after.includes(id);
    if (before.length > 0 && after.length > 0 && !listed.some(isKnown)) {
      checkedAtMs = Number.NEGATIVE_INFINITY;
      throw createGoneFault(identity, listed.length);
    }
    try {
      memory.putOrder(listed);
      if (listed.length > 0 && before.join() === after.join())
        memory.putArchives(listed.slice(0, MAX_REMEMBERED).map(({ id }) => id));
    } catch {
      // A full state disk must not hide the archives. The earlier record still identifies the store.
    }
    return listed;
  }

  async function assertPresent(): Promise<void> {
    const [newest] = memory.listArchives();
    if (newest !== undefined)
      await store.manifest(newest).catch(async (error: unknown) => {
        if (hasCode(error, 'ARCHIVE_MISSING') || hasCode(error, 'ARCHIVE_KEY_WRONG')) await list();
        else if (!hasCode(error, 'ARCHIVE_DAMAGED')) throw error;
      });
    checkedAtMs = performance.now();
  }

  async function assertRecentlyPresent(): Promise<void> {
    if (performance.now() - checkedAtMs > CHECK_VALID_MS) await assertPresent();
  }

  /** Rethrows a read error. "Missing" becomes ARCHIVE_STORE_GONE if the whole store has disappeared. */
  async function rethrow(error: unknown): Promise<never> {
    if (hasCode(error, 'ARCHIVE_MISSING')) await assertPresent();
    throw error;
  }

  async function* readBlob(digest: string, signal?: AbortSignal): AsyncGenerator<Uint8Array> {
    try {
      yield* store.readBlob(digest, signal);
    } catch (error) {
      if (hasCode(error, 'ARCHIVE_DAMAGED')) memory.markBlob(digest, true);
      await rethrow(error);
    }
    memory.markBlob(digest, false);
  }

  async function verify(
    ...[id, signal, depth, onBytes]: Parameters<ArchiveStore['verify']>
  ): Promise<ArchiveIntegrity> {
    const read = new Set<string>();
    const onRead: OnBlobBytes = (digest, ...bytes) => {
      read.add(digest);
      onBytes?.(digest, ...bytes);
    };
    const integrity = await store.verify(id, signal, depth, onRead).catch(rethrow);
    for (const { digest } of integrity.wrong) read.delete(digest);
    for (const digest of read) memory.markBlob(digest, false);
    if (integrity.wrong.length > 0) await assertPresent();
    for (const { kind, what, digest } of integrity.wrong)
      if (kind === 'blob' && what === 'damaged') memory.markBlob(digest, true);
    return integrity;
  }

  function forget(id: string): void {
    memory.markExpected(id, false);
    const remembered = memory.listArchives();
    if (remembered.includes(id)) memory.putArchives(remembered.filter((other) => other !== id));
  }

  async function removeMany(ids: readonly string[], observer: RemovalObserver): Promise<void> {
    await assertPresent();
    await store.removeMany(ids, {
      ...observer,
      mayRemove(id) {
        if (!observer.mayRemove(id)) return false;
        // The archive is forgotten before it is removed, so that a store whose last archive was removed is never taken
        // for gone, even after a crash.
        forget(id);
        return true;
      },
      onRemoved(id, existed) {
        // A concurrent listing may have remembered the archive again during the removal.
        forget(id);
        observer.onRemoved(id, existed);
      },
    });
  }

  return {
    async putBlob(source, signal, expected) {
      await assertRecentlyPresent();
      const blob = await store.putBlob(source, signal, expected);
      memory.markBlob(blob.digest, false);
      return blob;
    },
    // A damaged blob counts as absent, so that the next archive that needs it writes it again.
    hasBlob: async (digest, sizeBytes) => !memory.isBlobDamaged(digest) && (await store.hasBlob(digest, sizeBytes)),
    readBlob,
    release: (digests) => store.release(digests),
    async putManifest(bytes, signature) {
      await assertPresent();
      const id = await store.putManifest(bytes, signature);
      memory.putArchives([...new Set([id, ...memory.listArchives()])].slice(0, MAX_REMEMBERED));
      memory.markExpected(id, true);
      return id;
    },
    manifest: (id, freshness) => store.manifest(id, freshness).catch(rethrow),
    list,
    remove: (id) => removeOne({ removeMany }, id),
    removeMany,
    async collect(pins) {
      await assertPresent();
      return await store.collect(pins);
    },
    verify,
    freeBytes: () => store.freeBytes(),
    close: () => store.close(),
  };
}

function createGoneFault({ location, replica }: StoreIdentity, otherArchives: number): Fault {
  const name = replica === undefined ? 'the archive store' : `replica ${replica}`;
  const found = otherArchives === 0 ? 'is now empty or missing' : 'now holds none of them';
  const command = `windlass backups accept${replica === undefined ? '' : ` --store ${replica}`}`;
  return new Fault(
    'ARCHIVE_STORE_GONE',
    `${name} held archives, but ${location} ${found}; bring it back, or start afresh there with \`${command}\``,
  );
}
