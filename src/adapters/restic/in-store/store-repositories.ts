// The restic repositories inside one archive store. Each node has its own, so that a node can neither read nor spoil
// the backups of another. They have no password, because the store protects them as it does its other files. The same
// class serves the repositories in the folder that `archives.restic` names.

import { readdir } from 'node:fs/promises';
import { join } from 'node:path';
import type { BlobRef } from '../../../core/archive/manifest.ts';
import type { NodePayload, PayloadRecord, ResticLocation } from '../../../core/archive/payload.ts';
import type { TarEntry } from '../../../core/archive/tar-listing.ts';
import { Fault } from '../../../core/fault.ts';
import { LOCAL_NODE } from '../../../core/state/placement.ts';
import type { EntryVisitor } from '../../../ports/archived-files.ts';
import type {
  BlobWriter,
  CopiedSnapshots,
  NodeRepositories,
  OnBytes,
  SnapshotAddress,
  SnapshotCheck,
  SnapshotReader,
  TreeReader,
  VerificationDepth,
} from '../../../ports/blob-repository.ts';
import type { RepositoryFiles, StoredTree } from '../../../ports/trees.ts';
import { nullIfMissing } from '../../files/errno.ts';
import { pruneRepository } from '../prune/prune-repository.ts';
import { renewReserveIfLow } from '../prune/reserve.ts';
import { readSnapshot } from '../read-snapshot.ts';
import { type SessionOptions, StoreSession } from '../store-session.ts';
import { openBackupWriter } from './backup-writer.ts';
import { copyPayloads } from './copy-payloads.ts';
import { NodeRepository } from './node-repository.ts';
import { listTreeQuickly, scanTree } from './read-tree.ts';
import { RepositoryRecords } from './repository-records.ts';
import { verifySnapshot } from './verify-snapshot.ts';

export interface StoreRepositoriesOptions extends Omit<SessionOptions, 'files'> {
  openFiles(node: string): RepositoryFiles;
  /** Returns a node's repository as restic's `-r` takes it, or null if its files are encrypted with age. */
  formatAddress(node: string): string | null;
  /** The local directory of the records and locks. */
  readonly directory: string;
  /** Runs before a backup or a copy adds data to a repository, and throws to forbid that. */
  beforeAdding(signal: AbortSignal): Promise<void>;
  freeBytes(): Promise<number | null>;
  /** Set for the repositories in the folder of `archives.restic`. The password file is null if there is no such folder. */
  readonly external?: {
    readonly passwordFile: string | null;
    create(node: string, signal: AbortSignal): Promise<void>;
  };
}

export class StoreRepositories implements SnapshotReader, TreeReader, NodeRepositories {
  readonly trees: TreeReader = this;
  readonly #options: StoreRepositoriesOptions;

  constructor(options: StoreRepositoriesOptions) {
    this.#options = options;
  }

  readonly getRepository = (node: string): NodeRepository => {
    const { openFiles, directory, programs, cacheDirectory, beforeCreating, external } = this.#options;
    return new NodeRepository({
      programs,
      cacheDirectory,
      beforeCreating,
      files: openFiles(node),
      directory: join(directory, node),
      create: external && ((signal) => external.create(node, signal)),
      isExternal: external !== undefined,
    });
  };

  /** Lists the repositories of which this host has records. */
  async listUsed(): Promise<readonly NodeRepository[]> {
    return ((await readdir(this.#options.directory).catch(nullIfMissing)) ?? []).map(this.getRepository);
  }

  async isAbsent(): Promise<boolean> {
    return false;
  }

  mayHold({ node, external }: ResticLocation): boolean {
    return node !== undefined && (external === true || !this.#options.external);
  }

  // --- writing

  async open(stack: string, signal: AbortSignal): Promise<BlobWriter> {
    const { beforeAdding, external } = this.#options;
    await beforeAdding(signal);
    return await openBackupWriter(this.getRepository, { stack, isExternal: external !== undefined }, signal);
  }

  async copyFrom(...[payloads, options]: Parameters<NodeRepositories['copyFrom']>): Promise<CopiedSnapshots> {
    await this.#options.beforeAdding(options.signal);
    const verify = (payload: NodePayload) => this.verify(payload, 'full', options.signal);
    return await copyPayloads(this.getRepository, payloads, { ...options, verify });
  }

  async markReferenced(locations: readonly ResticLocation[], stack: string): Promise<void> {
    for (const [node, ofNode] of Map.groupBy(locations, (location) => location.node)) {
      if (node === undefined) continue;
      const records = this.#openRecords(node);
      for (const { snapshot } of ofNode)
        for (const kind of ['unneeded', 'missed'] as const) await records.delete(kind, snapshot);
      // Earlier attempts to back up the stack count as finished too. The next prune removes the data that was not
      // reused.
      const runs: string[] = [];
      for (const run of await records.list('running'))
        if ((await records.read('running', run))?.text === stack) runs.push(run);
      if (runs.length > 1) await records.put('flag', 'unpruned');
      for (const run of runs) {
        await records.put('finished', run, ofNode.map(({ snapshot }) => snapshot).join('\n'));
        await records.delete('running', run);
      }
      if (runs.length > 0) await renewReserveIfLow(this.#options.openFiles(node), this.#options.freeBytes);
    }
  }

  async markUnreferenced(locations: readonly ResticLocation[]): Promise<void> {
    const { external, openFiles } = this.#options;
    if (external?.passwordFile === null) return;
    for (const [node, ofNode] of Map.groupBy(locations, (location) => location.node))
      if (node !== undefined && (external || (await openFiles(node).getSize('config')) !== null))
        for (const { snapshot } of ofNode) await this.#openRecords(node).put('unneeded', snapshot);
  }

  async collect(...[listReferenced, onDeferred]: Parameters<SnapshotReader['collect']>): Promise<number> {
    const { directory, freeBytes, external } = this.#options;
    let count = 0;
    const errors: unknown[] = [];
    // A damaged repository must not keep the others from being pruned.
    for (const node of (await readdir(directory).catch(nullIfMissing)) ?? [])
      try {
        // The folder of `archives.restic` also has the tars of earlier releases, which name no node.
        const mayHold = (location: ResticLocation): boolean =>
          location.node === undefined
            ? external !== undefined && node === LOCAL_NODE
            : location.node === node && this.mayHold(location);
        count += await pruneRepository(this.getRepository(node), { listReferenced, mayHold, freeBytes, onDeferred });
      } catch (error) {
        errors.push(error);
      }
    if (errors.length > 0) throw errors[0];
    return count;
  }

  // --- reading

  /** A store asks this before it accepts a manifest, so it throws ARCHIVE_DAMAGED if the snapshot lacks data. */
  async contains(location: ResticLocation, signal?: AbortSignal): Promise<boolean> {
    if (location.node === undefined || (await this.locate(location, signal)) === null) return false;
    await this.getRepository(location.node).assertWhole(location, signal);
    return true;
  }

  async locate(location: ResticLocation, signal?: AbortSignal): Promise<SnapshotAddress | null> {
    const { node } = location;
    if (node === undefined || !this.mayHold(location)) return null;
    const snapshot = await this.getRepository(node).find(location, signal);
    const { formatAddress, external } = this.#options;
    const passwordFile = external?.passwordFile;
    return snapshot === null
      ? null
      : { repository: formatAddress(node), ...(passwordFile && { passwordFile }), snapshot };
  }

  withTree<T>({ restic }: PayloadRecord, signal: AbortSignal, work: (tree: StoredTree) => Promise<T>): Promise<T> {
    return this.#use(restic, signal, ({ options: { files } }, snapshot, node) => work({ files, snapshot, node }));
  }

  read(location: ResticLocation, blob: BlobRef, signal?: AbortSignal): AsyncIterable<Uint8Array> {
    return this.#stream(location, signal, (session, id) =>
      readSnapshot(session.uncached, { id, tree: location.tree }, { location, blob }, session.signal),
    );
  }

  list({ restic }: PayloadRecord, path: string, signal: AbortSignal): AsyncIterable<readonly TarEntry[]> {
    return this.#stream(restic, signal, (session, snapshot) => listTreeQuickly(session, snapshot, path));
  }

  async scan({ restic }: PayloadRecord, path: string, visitor: EntryVisitor, signal: AbortSignal): Promise<void> {
    await this.#use(restic, signal, (repository, snapshot) =>
      StoreSession.use(repository.options, signal, (session) => scanTree(session, snapshot, path, visitor)),
    );
  }

  async verify(
    payload: PayloadRecord,
    depth: VerificationDepth,
    signal?: AbortSignal,
    onBytes?: OnBytes,
  ): Promise<SnapshotCheck> {
    const { format, restic, blob } = payload;
    if (format === 'restic' || restic === undefined)
      return await this.#use(restic, signal, (repository, id) =>
        verifySnapshot(repository, id, payload, { depth, signal, onBytes }),
      );
    for await (const _ of this.read(restic, blob, signal));
    return { sizeBytes: blob.sizeBytes, isSample: false };
  }

  #openRecords(node: string): RepositoryRecords {
    return new RepositoryRecords(join(this.#options.directory, node));
  }

  async #use<T>(
    location: ResticLocation | undefined,
    signal: AbortSignal | undefined,
    work: (repository: NodeRepository, snapshot: string, node: string) => Promise<T>,
  ): Promise<T> {
    const { repository, snapshot, node, release } = await this.#hold(location, signal);
    try {
      return await work(repository, snapshot, node);
    } catch (error) {
      throw await noteDamage(repository, location, error);
    } finally {
      release();
    }
  }

  async *#stream<T>(
    location: ResticLocation | undefined,
    signal: AbortSignal | undefined,
    read: (session: StoreSession, snapshot: string) => AsyncIterable<T>,
  ): AsyncGenerator<T> {
    const { repository, snapshot, release } = await this.#hold(location, signal);
    let session: StoreSession | undefined;
    try {
      session = await StoreSession.open(repository.options, signal);
      yield* read(session, snapshot);
    } catch (error) {
      throw await noteDamage(repository, location, session ? session.explain(error) : error);
    } finally {
      session?.close();
      release();
    }
  }

  /**
   * Finds the snapshot and takes the shared lock, because a prune rewrites packs, which a reader would take for damage.
   * Throws ARCHIVE_MISSING.
   */
  async #hold(location: ResticLocation | undefined, signal: AbortSignal | undefined) {
    const node = location?.node;
    if (location === undefined || node === undefined)
      throw new Fault('ARCHIVE_MISSING', 'the payload is in no restic repository of the archive store');
    const repository = this.getRepository(node);
    const lock = await repository.shareForReading(location, signal);
    try {
      const snapshot = await repository.find(location, signal);
      if (snapshot !== null) return { repository, snapshot, node, release: () => lock.release() };
      throw new Fault('ARCHIVE_MISSING', `${repository.options.files.url} has no snapshot ${location.snapshot}`, {
        data: { snapshot: location.snapshot },
      });
    } catch (error) {
      lock.release();
      throw error;
    }
  }
}

/**
 * Flags the repository if the error is ARCHIVE_DAMAGED, so that the next backup repairs it first. Otherwise restic
 * would reuse the damaged data, since its index still lists it.
 */
async function noteDamage(
  { health }: NodeRepository,
  location: ResticLocation | undefined,
  error: unknown,
): Promise<unknown> {
  if (error instanceof Fault && error.code === 'ARCHIVE_DAMAGED') await health.suspect(location?.tree).catch(() => {});
  return error;
}
