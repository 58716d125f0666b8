// The folder `restic-copy/` of a replica, into which `restic copy` brings the tars of `archives.restic`. It has no
// password: the store protects it as it does its other objects, so whoever can read the replica can restore from it.
import { randomBytes } from 'node:crypto';
import type { BlobRef } from '../../../core/archive/manifest.ts';
import type { ResticLocation } from '../../../core/archive/payload.ts';
import { Fault, ignoreCodes } from '../../../core/fault.ts';
import type { CopiedSnapshots, SnapshotBlob, SnapshotReader } from '../../../ports/blob-repository.ts';
import { hideSnapshots } from '../health/refill-snapshot.ts';
import { type PruneInput, pruneRepository } from '../prune/prune-repository.ts';
import { readSnapshot } from '../read-snapshot.ts';
import type { ResticSource } from '../restic.ts';
import { type SessionOptions, StoreSession } from '../store-session.ts';
import { isSnapshotAt, NodeRepository } from './node-repository.ts';

export interface CopiedTarsOptions extends SessionOptions, Pick<PruneInput, 'freeBytes'> {
  /** The local directory of the records and the lock. */
  readonly directory: string;
}

type CopySource = ResticSource & Pick<SnapshotReader, 'read'>;

export class CopiedTars implements SnapshotReader {
  readonly trees = null;
  readonly repository: NodeRepository;
  readonly #freeBytes: PruneInput['freeBytes'];

  constructor({ freeBytes, ...options }: CopiedTarsOptions) {
    this.repository = new NodeRepository({ ...options, create: undefined, isExternal: false });
    this.#freeBytes = freeBytes;
  }

  mayHold({ node }: ResticLocation): boolean {
    return node === undefined;
  }

  async isAbsent(): Promise<boolean> {
    return !(await this.repository.exists());
  }

  async contains(location: ResticLocation, signal?: AbortSignal): Promise<boolean> {
    if ((await this.repository.find(location, signal)) === null) return false;
    await this.repository.assertWhole(location, signal);
    return true;
  }

  async *read(location: ResticLocation, blob: BlobRef, signal?: AbortSignal): AsyncGenerator<Uint8Array> {
    const { repository } = this;
    const lock = await repository.shareForReading(location, signal);
    let session: StoreSession | undefined;
    try {
      const id = await repository.find(location, signal);
      if (id === null)
        throw new Fault('ARCHIVE_MISSING', `${repository.url} has no copy of snapshot ${location.snapshot}`, {
          data: { snapshot: location.snapshot, digest: blob.digest },
        });
      session = await StoreSession.open(repository.options, signal);
      yield* readSnapshot(session.uncached, { id, tree: location.tree }, { location, blob }, session.signal);
    } catch (error) {
      throw session ? session.explain(error) : error;
    } finally {
      session?.close();
      lock.release();
    }
  }

  /**
   * Copies the wanted snapshots from `source`, which must have them. With `repair`, it reads them back and refills the
   * damaged ones. The result leaves out those that are still damaged, so that the caller stores their tars whole.
   */
  async copyFrom(
    source: CopySource,
    wanted: readonly SnapshotBlob[],
    { signal, repair }: { readonly signal: AbortSignal; readonly repair: boolean },
  ): Promise<CopiedSnapshots | null> {
    if (!repair) return await this.#copy(source, wanted, signal, false);
    const attempt = () => this.#copy(source, wanted, signal, true).catch(ignoreCodes('ARCHIVE_DAMAGED'));
    const first = await attempt();
    const unreadable = wanted.filter(({ blob }) => !first?.digests.has(blob.digest));
    if (unreadable.length === 0) return first;
    first?.release();
    const refilledBytes = await this.#refill(source, unreadable, signal).catch(ignoreCodes('ARCHIVE_DAMAGED'));
    const second = await attempt();
    return second && { ...second, sizeBytes: second.sizeBytes + (first?.sizeBytes ?? 0) + (refilledBytes ?? 0) };
  }

  async markReferenced(locations: readonly ResticLocation[]): Promise<void> {
    for (const { snapshot } of locations) await this.repository.records.delete('unneeded', snapshot);
  }

  async markUnreferenced(locations: readonly ResticLocation[]): Promise<void> {
    if (locations.length === 0 || (await this.isAbsent())) return;
    for (const { snapshot } of locations) await this.repository.records.put('unneeded', snapshot);
  }

  async collect(listReferenced: PruneInput['listReferenced'], onDeferred?: PruneInput['onDeferred']): Promise<number> {
    const { records } = this.repository;
    await records.adopt(records.directory);
    return await pruneRepository(this.repository, {
      listReferenced,
      mayHold: this.mayHold,
      freeBytes: this.#freeBytes,
      onDeferred,
    });
  }

  /** A snapshot counts as stored only if the repository lists it afterwards. */
  async #copy(
    source: CopySource,
    wanted: readonly SnapshotBlob[],
    signal: AbortSignal,
    readsBack: boolean,
  ): Promise<CopiedSnapshots> {
    const { repository } = this;
    const lock = await repository.shareForWriting(signal);
    try {
      const run = randomBytes(16).toString('hex');
      const ids = wanted.map(({ location }) => location.snapshot);
      await repository.records.put('running', run);
      // Each snapshot counts as unneeded until a manifest names it, so that the next prune cleans up after a failed copy.
      for (const id of ids) await repository.records.put('unneeded', id);
      const sizeBytes = await StoreSession.use(repository.options, signal, (session) => send(session, source, ids));
      const copies = await repository.listSnapshots(signal);
      const listed = wanted.filter(({ location }) => copies.some((copy) => isSnapshotAt(copy, location)));
      if (listed.length === wanted.length) await repository.records.delete('running', run);
      const stored = readsBack ? await selectIntact(this, listed, signal) : listed;
      return { digests: new Set(stored.map(({ blob }) => blob.digest)), sizeBytes, release: () => lock.release() };
    } catch (error) {
      lock.release();
      throw error;
    }
  }

  /** Sends the data that the snapshots have lost, and returns how many bytes that was. */
  async #refill(source: CopySource, damaged: readonly SnapshotBlob[], signal: AbortSignal): Promise<number> {
    const { options, health } = this.repository;
    const ids = damaged.map(({ location }) => location.snapshot);
    await health.suspect();
    const lock = await this.repository.shareForWriting(signal);
    const view = { ...options, files: hideSnapshots(options.files) };
    return await StoreSession.use(view, signal, (session) => send(session, source, ids)).finally(() => lock.release());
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

/** Returns how many bytes were sent. */
async function send(session: StoreSession, source: CopySource, ids: readonly string[]): Promise<number> {
  try {
    await session.runLocking(() => session.restic.copyFrom(source, ids, session.signal));
  } catch (error) {
    // Damage in the source repository is ignored. The main store may have been repaired with the whole payload as a
    // plain file, which is then sent in place of the snapshot.
    if (session.hasFoundDamage) throw error;
    ignoreCodes('ARCHIVE_DAMAGED')(error);
  }
  return session.sentBytes;
}
