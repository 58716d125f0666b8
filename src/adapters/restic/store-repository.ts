// The restic repository inside a replica, which `restic copy` fills. It has no password: the store protects it as it
// does its other objects, so whoever can read the replica can restore from it. A copied snapshot gets a new ID, and is
// found by its original ID, which the manifest records. As in the main repository, only snapshots with a cleanup record
// are ever removed.
import { join } from 'node:path';
import type { BlobRef } from '../../core/archive/manifest.ts';
import type { ResticLocation } from '../../core/archive/payload.ts';
import { Fault, ignoreCodes } from '../../core/fault.ts';
import type { CopiedSnapshots, SnapshotBlob, SnapshotReader } from '../../ports/blob-repository.ts';
import { CleanupRecords } from './cleanup-records.ts';
import { readSnapshot } from './read-snapshot.ts';
import { repairRepository } from './repair-repository.ts';
import { TEMP_FOLDER } from './repository-files.ts';
import type { ResticSnapshot, ResticSource } from './restic.ts';
import { type SessionOptions, StoreSession, unusableRepositoryFault } from './store-session.ts';
import { acquireWriterLock, COLLECT_LOCK_TIMEOUT_MS, WRITE_LOCK_TIMEOUT_MS } from './writer-lock.ts';

export interface StoreRepositoryOptions extends SessionOptions {
  /** The local directory of the cleanup records and the writer lock. */
  readonly directory: string;
}

type CopySource = ResticSource & Pick<SnapshotReader, 'read'>;

export class StoreRepository implements SnapshotReader {
  readonly #options: StoreRepositoryOptions;
  readonly #records: CleanupRecords;
  /** The snapshots that the current writer has seen in the repository. Its lock keeps them there. */
  readonly #heldSnapshots = new Set<string>();

  constructor(options: StoreRepositoryOptions) {
    this.#options = options;
    this.#records = new CleanupRecords(options.directory);
  }

  /** Whether the store has a restic repository. The check does not run restic, because most stores never need it. */
  async exists(): Promise<boolean> {
    return (await this.#options.files.getSize('config')) !== null;
  }

  async contains(location: ResticLocation, signal?: AbortSignal): Promise<boolean> {
    if (this.#heldSnapshots.has(location.snapshot)) return true;
    if (!(await this.exists())) return false;
    return (await StoreSession.use(this.#options, signal, listSnapshots)).some((copy) => isCopyOf(copy, location));
  }

  async *read(location: ResticLocation, blob: BlobRef, signal?: AbortSignal): AsyncGenerator<Uint8Array> {
    const session = await StoreSession.open(this.#options, signal);
    try {
      const copy = (await listSnapshots(session)).find((snapshot) => isCopyOf(snapshot, location));
      if (copy === undefined)
        throw new Fault('ARCHIVE_MISSING', `${session.files.url} has no copy of snapshot ${location.snapshot}`, {
          data: { snapshot: location.snapshot, digest: blob.digest },
        });
      yield* readSnapshot(session.uncached, copy, { location, blob }, session.signal);
    } catch (error) {
      throw session.explain(error);
    } finally {
      session.close();
    }
  }

  /**
   * Copies the wanted snapshots from `source`, which must have them. With `repair`, each copied snapshot is read back,
   * and a damaged repository is repaired.
   */
  async copyFrom(
    source: CopySource,
    wanted: readonly SnapshotBlob[],
    { signal, repair }: { readonly signal: AbortSignal; readonly repair: boolean },
  ): Promise<CopiedSnapshots> {
    const lock = await acquireWriterLock(this.#records, signal, WRITE_LOCK_TIMEOUT_MS);
    const release = (): void => {
      this.#heldSnapshots.clear();
      lock.release();
    };
    try {
      // The snapshots count as unneeded until a manifest names them, so the next garbage collection cleans up after a
      // copy that fails.
      for (const { location } of wanted) await this.#records.markUnneeded(location.snapshot);
      const { stored, sizeBytes } = repair
        ? await this.#copyAndRepair(source, wanted, signal)
        : await StoreSession.use(this.#options, signal, (session) => copySnapshots(session, source, wanted));
      for (const { location } of stored) this.#heldSnapshots.add(location.snapshot);
      return { digests: new Set(stored.map(({ blob }) => blob.digest)), sizeBytes, release };
    } catch (error) {
      release();
      throw error;
    }
  }

  async markReferenced(locations: readonly ResticLocation[]): Promise<void> {
    for (const { snapshot } of locations)
      if (this.#heldSnapshots.has(snapshot)) await this.#records.clearUnneeded(snapshot);
  }

  async markUnreferenced(locations: readonly ResticLocation[]): Promise<void> {
    if (locations.length === 0 || !(await this.exists())) return;
    for (const { snapshot } of locations) await this.#records.markUnneeded(snapshot);
  }

  async collect(listReferenced: () => Promise<ReadonlySet<string>>): Promise<number> {
    if ((await this.#records.listUnneeded()).length === 0 || !(await this.exists())) return 0;
    const lock = await acquireWriterLock(this.#records, new AbortController().signal, COLLECT_LOCK_TIMEOUT_MS);
    try {
      const unneeded = new Set(await this.#records.listUnneeded());
      const needed = await listReferenced();
      const count = await StoreSession.use(this.#options, undefined, async (session) => {
        const { restic, files, signal } = session;
        const count = await forgetSnapshots(session, ({ original }) => unneeded.has(original) && !needed.has(original));
        await session.runLocking(() => restic.prune({ signal }));
        for (const { name } of await files.list(TEMP_FOLDER)) await files.remove(TEMP_FOLDER + name);
        return count;
      });
      for (const snapshot of unneeded) await this.#records.clearUnneeded(snapshot);
      return count;
    } finally {
      lock.release();
    }
  }

  /**
   * Copies the snapshots, reads them back and replaces the damaged ones. The result leaves out those that are still
   * damaged, so that the caller stores their payloads whole, without restic.
   */
  async #copyAndRepair(source: CopySource, wanted: readonly SnapshotBlob[], signal: AbortSignal): Promise<CopyResult> {
    const attempt = (work: (session: StoreSession) => Promise<CopyResult>): Promise<CopyResult | null> =>
      StoreSession.use(this.#options, signal, work).catch(ignoreCodes('ARCHIVE_DAMAGED'));
    const first = await attempt((session) => copySnapshots(session, source, wanted));
    const intact = await selectIntact(this, first?.stored ?? [], signal);
    const unreadable = (first?.stored ?? wanted).filter((payload) => !intact.includes(payload));
    // A damaged snapshot is replaced only if the source's is intact, because part of the damaged one may still be
    // readable.
    const damaged = await selectIntact(source, unreadable, signal);
    if (damaged.length === 0 || !(await this.exists())) return { stored: intact, sizeBytes: first?.sizeBytes ?? 0 };
    const second = await attempt(async (session) => {
      await repairRepository(session, join(this.#options.directory, 'damaged-packs'));
      // The damaged snapshots are forgotten first, because restic skips a snapshot that it has copied before.
      await forgetSnapshots(session, (copy) => damaged.some(({ location }) => isCopyOf(copy, location)));
      return await copySnapshots(session, source, damaged);
    });
    return {
      stored: [...intact, ...(await selectIntact(this, second?.stored ?? [], signal))],
      sizeBytes: (first?.sizeBytes ?? 0) + (second?.sizeBytes ?? 0),
    };
  }
}

async function selectIntact(
  repository: Pick<SnapshotReader, 'read'>,
  payloads: readonly SnapshotBlob[],
  signal: AbortSignal,
): Promise<readonly SnapshotBlob[]> {
  const intact: SnapshotBlob[] = [];
  for (const payload of payloads)
    try {
      for await (const _ of repository.read(payload.location, payload.blob, signal));
      intact.push(payload);
    } catch (error) {
      ignoreCodes('ARCHIVE_MISSING', 'ARCHIVE_DAMAGED')(error);
    }
  return intact;
}

interface CopyResult {
  readonly stored: readonly SnapshotBlob[];
  readonly sizeBytes: number;
}

const listSnapshots = ({ restic, signal }: StoreSession): Promise<readonly ResticSnapshot[]> =>
  restic.listSnapshots(signal);

const isCopyOf = ({ original, tree }: ResticSnapshot, location: ResticLocation): boolean =>
  original === location.snapshot && tree === location.tree;

/** A snapshot counts as stored only if the repository lists it afterwards. */
async function copySnapshots(
  session: StoreSession,
  source: CopySource,
  wanted: readonly SnapshotBlob[],
): Promise<CopyResult> {
  await ensureRepository(session);
  const ids = wanted.map(({ location }) => location.snapshot);
  try {
    await session.runLocking(() => session.restic.copyFrom(source, ids, session.signal));
  } catch (error) {
    // Damage in the source repository is ignored. The main store may have been repaired with the whole payload as a
    // plain file, which is then sent in place of the snapshot.
    if (session.hasFoundDamage) throw error;
    ignoreCodes('ARCHIVE_DAMAGED')(error);
  }
  const copies = await listSnapshots(session);
  const stored = wanted.filter(({ location }) => copies.some((copy) => isCopyOf(copy, location)));
  return { stored, sizeBytes: session.sentBytes };
}

async function ensureRepository({ files, restic, signal }: StoreSession): Promise<void> {
  if ((await files.getSize('config')) !== null) return;
  if ((await files.list('data/')).length > 0) throw unusableRepositoryFault(files);
  // An interrupted `restic init` leaves a key, which protects no data yet and makes the next one fail.
  for (const { name } of await files.list('keys/')) await files.remove(`keys/${name}`);
  await restic.init(signal);
}

/** Removes the snapshots for which `isObsolete` is true, and returns how many there were. */
async function forgetSnapshots(
  session: StoreSession,
  isObsolete: (snapshot: ResticSnapshot) => boolean,
): Promise<number> {
  const ids = (await listSnapshots(session)).filter(isObsolete).map(({ id }) => id);
  await session.runLocking(() => session.restic.forget(ids, { signal: session.signal }));
  return ids.length;
}
