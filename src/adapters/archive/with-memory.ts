// Wraps one archive store with what the controller remembers of it: which archives it held, what they need, and which
// blobs are damaged. The store itself cannot tell an unmounted disk from a new one, or a manifest that is away from one
// that was removed.
import { listManifestBlobs, readManifest } from '../../core/archive/manifest.ts';
import { Fault, ignoreFault } from '../../core/fault.ts';
import type {
  ArchiveIntegrity,
  ArchiveStore,
  ArchiveStoreEntry,
  CollectedBlobs,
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
  /** Reads the ID of the disk that answers. Absent where disks cannot take turns. */
  readonly readDisk?: (() => Promise<string>) | undefined;
  /** Throws if the store may only look empty. It is asked about a store of which no archive is remembered. */
  readonly confirmEmpty?: (() => Promise<void>) | undefined;
  /** Whether another controller has made the signature. */
  readonly isForeign?: (signature: string) => boolean;
}

const hasCode = (error: unknown, code: Fault['code']): boolean => error instanceof Fault && error.code === code;

/** The methods throw ARCHIVE_STORE_GONE, and write nothing, while the store has none of the remembered archives. */
export function withMemory(store: ArchiveStore, memory: StoreMemory, identity: StoreIdentity): ArchiveStore {
  const { readDisk = async () => '' } = identity;
  let checkedAtMs = Number.NEGATIVE_INFINITY;

  async function list(): Promise<readonly ArchiveStoreEntry[]> {
    const disk = await readDisk();
    const before = memory.listArchives(disk);
    const listed = sortArchivesNewestFirst(memory.addOrder(await store.list()));
    // Another process may have added and removed archives during the listing.
    const after = memory.listArchives(disk);
    const isKnown = ({ id }: ArchiveStoreEntry): boolean => before.includes(id) || after.includes(id);
    if (before.length > 0 && after.length > 0 && !listed.some(isKnown)) {
      checkedAtMs = Number.NEGATIVE_INFINITY;
      throw createGoneFault(identity, listed.length);
    }
    if (listed.length === 0) await identity.confirmEmpty?.();
    try {
      memory.enter(disk, new Set(listed.map(({ id }) => id)));
      memory.putOrder(listed);
      if (listed.length > 0 && before.join() === after.join())
        memory.putArchives(listed.slice(0, MAX_REMEMBERED).map(({ id }) => id));
      await learnNeeds(listed);
    } catch {
      // A full state disk must not hide the archives. The earlier record still identifies the store.
    }
    return listed;
  }

  /** Records the needs of the archives that an earlier version or another host has stored. */
  async function learnNeeds(listed: readonly ArchiveStoreEntry[]): Promise<void> {
    const known = memory.listNeeds();
    const unknown = listed.filter(({ kind, id }) => kind !== 'damaged' && !known.has(id));
    if (unknown.length === 0) return;
    const expectedCopies = identity.replica === undefined ? new Set() : memory.listExpected();
    for (const { id } of unknown) {
      const stored = await store.manifest(id, 'cached').catch(ignoreFault);
      if (!stored) continue;
      // Version 0.5.0 also expected the archives of other controllers in a replica, which remove them without notice.
      if (expectedCopies.has(id) && identity.isForeign?.(stored.signature)) memory.markExpected(id, false);
      rememberNeeds(memory, id, stored.bytes);
    }
    // The record of an archive that another process has removed meanwhile would keep its blobs for good.
    const remaining = new Set((await store.list()).map(({ id }) => id));
    const expected = memory.listExpected();
    for (const { id } of unknown) if (!remaining.has(id) && !expected.has(id)) memory.forgetArchive(id);
  }

  async function assertPresent(): Promise<void> {
    const disk = await readDisk();
    if (disk !== (memory.getDisk() ?? '')) await list();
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

  /** Keeps what every remembered archive needs, whether the store lists that archive now or not. */
  async function collect(pins: Iterable<string> = []): Promise<CollectedBlobs> {
    await assertPresent();
    const listUnknown = (): ReadonlySet<string> => memory.listExpected().difference(memory.listNeeds());
    const listed = new Set(listUnknown().size === 0 ? [] : (await list()).map(({ id }) => id));
    const [away] = listUnknown().difference(listed);
    if (away === undefined) return await store.collect([...pins, ...[...memory.listNeeds()].flat(2)]);
    return { blobs: 0, sizeBytes: 0, deferred: describeMissing(away, identity) };
  }

  async function removeMany(ids: readonly string[], observer: RemovalObserver): Promise<void> {
    await assertPresent();
    const needs = [...memory.listNeeds()];
    await store.removeMany(ids, {
      ...observer,
      mayRemove(id) {
        // The store has already refused the members of the groups that it could read.
        const [group] = needs.find(([, members]) => members.includes(id)) ?? [];
        if (group !== undefined) {
          const message = `cannot remove archive ${id}: it is a member of a group, and ${describeMissing(group, identity)}`;
          observer.onRefused(id, new Fault('ARCHIVE_IN_USE', message, { data: { archive: id, group } }));
          return false;
        }
        if (!observer.mayRemove(id)) return false;
        // The archive is forgotten before it is removed, so that a store whose last archive was removed is never taken
        // for gone, even after a crash.
        memory.forgetArchive(id);
        return true;
      },
      onRemoved(id, existed) {
        // A concurrent listing may have remembered the archive again during the removal.
        memory.forgetArchive(id);
        observer.onRemoved(id, existed);
      },
    });
  }

  return {
    async putBlob(source, signal, expected) {
      await assertRecentlyPresent();
      const blob = await store.putBlob(source, signal, expected);
      memory.hasStoredBlobs = true;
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
      rememberNeeds(memory, id, bytes);
      memory.markExpected(id, true);
      return id;
    },
    manifest: (id, freshness) => store.manifest(id, freshness).catch(rethrow),
    list,
    remove: (id) => removeOne({ removeMany }, id),
    removeMany,
    collect,
    verify,
    trees: store.trees,
    freeBytes: () => store.freeBytes(),
    close: () => store.close(),
  };
}

function rememberNeeds(memory: StoreMemory, id: string, manifest: Uint8Array): void {
  const parsed = readManifest(manifest);
  const isGroup = parsed.kind === 'group';
  const needs = isGroup
    ? parsed.manifest.members.map(({ archive }) => archive)
    : listManifestBlobs(parsed).map(({ digest }) => digest);
  memory.putNeeds(id, needs, isGroup ? [] : parsed.manifest.payloads.flatMap(({ restic }) => restic ?? []));
}

export const formatAcceptCommand = (replica: string | undefined): string =>
  `windlass backups accept${replica === undefined ? '' : ` --store ${replica}`}`;

const describeMissing = (id: string, { replica }: StoreIdentity): string =>
  `the manifest of archive ${id.slice(0, 12)} is missing; bring it back, or give it up with \`${formatAcceptCommand(replica)}\``;

function createGoneFault({ location, replica }: StoreIdentity, otherArchives: number): Fault {
  const name = replica === undefined ? 'the archive store' : `replica ${replica}`;
  const found = otherArchives === 0 ? 'is now empty or missing' : 'now holds none of them';
  const command = formatAcceptCommand(replica);
  return new Fault(
    'ARCHIVE_STORE_GONE',
    `${name} held archives, but ${location} ${found}; bring it back, or start afresh there with \`${command}\``,
  );
}
