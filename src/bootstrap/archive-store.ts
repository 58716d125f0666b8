// Opens one archive store together with the restic repositories inside it. The main store and the replicas have the
// same layout, because a replica may take the main store's place on a new host.

import { createHash } from 'node:crypto';
import { join } from 'node:path';
import { DirStore, type DirStoreOptions } from '../adapters/archive/directory/dir-store.ts';
import { PLAIN_BLOBS, PLAIN_MANIFESTS } from '../adapters/archive/encryption/layout.ts';
import type { StoreParts } from '../adapters/archive/health/store-parts.ts';
import {
  type OpenRemoteStore,
  openRemoteStore,
  type RemoteStoreDependencies,
} from '../adapters/archive/open-remote-store.ts';
import { openStoreCache } from '../adapters/archive/remote/disk-cache.ts';
import { NODES_FOLDER, RESTIC_FOLDER } from '../adapters/archive/remote/remote-objects.ts';
import { type PruneScope, withRepository } from '../adapters/archive/with-repository.ts';
import { assertDurable } from '../adapters/files/volatile-paths.ts';
import { run, spawnStream } from '../adapters/process/run.ts';
import type { ExternalRepository } from '../adapters/restic/external-repository.ts';
import { CopiedTars } from '../adapters/restic/in-store/copied-tars.ts';
import { StoreRepositories } from '../adapters/restic/in-store/store-repositories.ts';
import { type OpenRepositoryFiles, openFolderFiles } from '../adapters/restic/repository-files.ts';
import { renewStateReserve } from '../adapters/sqlite/state-reserve.ts';
import type { ResticLocation } from '../core/archive/payload.ts';
import type { S3StoreLocation, SftpStoreLocation } from '../core/archive/store-config.ts';
import type { StoreEncryption } from '../ports/archive-backend.ts';
import type { ArchiveStore } from '../ports/archive-store.ts';
import type { NodeRepositories, SnapshotBlob, SnapshotCopier, SnapshotReader } from '../ports/blob-repository.ts';
import type { ListingFreshness } from '../ports/file-cache.ts';

type StorePlace = S3StoreLocation | SftpStoreLocation | { readonly kind: 'dir'; readonly directory: string };

/** The restic repositories of a store, either the encrypted or the plaintext ones. */
interface Repositories {
  readonly copies: CopiedTars;
  readonly nodes: StoreRepositories;
}

export interface OpenStore {
  readonly store: ArchiveStore;
  /** Null for a remote store with `encrypt: false`. Absent for a folder. */
  readonly encryption?: StoreEncryption | null;
  /** What a check of the store looks at. */
  readonly parts: Omit<StoreParts, 'memory'>;
  createCopier(source: ExternalRepository): SnapshotCopier;
}

export interface StoreOptions extends RemoteStoreDependencies, Pick<PruneScope, 'listAll' | 'recallSnapshots'> {
  readonly stateDir: string;
  /** Wraps the store's own blobs and manifests. `wasEncrypted` tells how the store last answered. */
  readonly wrap?: (store: ArchiveStore, wasEncrypted: () => boolean) => ArchiveStore;
  /** Runs before a restic repository is created at `url`, and throws to forbid that. */
  readonly beforeCreating?: (url: string) => Promise<void>;
  /** Returns the ID of the disk that last answered. Each disk has its own records of the nodes' repositories. */
  readonly getDisk?: () => string | null;
}

export function openArchiveStore(
  place: StorePlace,
  { stateDir, wrap = (store) => store, beforeCreating, getDisk, listAll, recallSnapshots, ...tools }: StoreOptions,
): OpenStore {
  const holdsElsewhere = async (location: ResticLocation): Promise<boolean> => {
    const current = await findCurrent('cached');
    const reader = location.node === undefined ? current.copies : current.nodes;
    return (await reader.contains(location)) || ((await tools.holdsElsewhere?.(location)) ?? false);
  };
  const beforeAdding = async (): Promise<void> => {
    if (place.kind !== 'dir') return;
    await assertDurable(place.directory, stateDir);
    await renewStateReserve(stateDir);
  };
  const {
    store: bare,
    mode,
    openFiles,
    repositories,
    ...rest
  } = place.kind === 'dir'
    ? openFolder({ directory: place.directory, holdsElsewhere, beforeAdding, uploadLimit: tools.uploadLimit })
    : openRemoteStore(place, { ...tools, holdsElsewhere, cache: openStoreCache(stateDir) });
  const sessions = { programs: { run, spawnStream }, cacheDirectory: join(stateDir, 'restic-cache'), beforeCreating };
  const openCopies = (open: OpenRepositoryFiles): CopiedTars => {
    const files = open(RESTIC_FOLDER);
    return new CopiedTars({
      ...sessions,
      files,
      directory: locateResticRecords(stateDir, 'restic-copies', files.url),
      freeBytes: () => bare.freeBytes(),
    });
  };
  const openNodes = (open: OpenRepositoryFiles, isEncrypted: boolean): StoreRepositories =>
    new StoreRepositories({
      ...sessions,
      openFiles: (node) => open(`${NODES_FOLDER}${node}/`),
      formatAddress: (node) => (isEncrypted ? null : formatResticAddress(place, NODES_FOLDER + node)),
      get directory() {
        return locateResticRecords(stateDir, 'restic-records', open(NODES_FOLDER).url + (getDisk?.() ?? ''));
      },
      beforeAdding,
      freeBytes: () => bare.freeBytes(),
    });
  const openBoth = (files: OpenRepositoryFiles, isEncrypted: boolean): Repositories => ({
    copies: openCopies(files),
    nodes: openNodes(files, isEncrypted),
  });
  const plain = openBoth(repositories.plain, false);
  const encrypted = repositories.encrypted && openBoth(repositories.encrypted, true);
  const all = encrypted ? [encrypted, plain] : [plain];
  const listInUse = (): readonly Repositories[] => (mode.wasPlain ? [plain] : all);
  /** Returns the repositories that take new snapshots. */
  const findCurrent = async (freshness: ListingFreshness): Promise<Repositories> =>
    encrypted && (await mode.isEncrypted(freshness)) ? encrypted : plain;
  const nodes: NodeRepositories = {
    open: async (...request) => await (await findCurrent('fresh')).nodes.open(...request),
    copyFrom: async (...request) => await (await findCurrent('fresh')).nodes.copyFrom(...request),
    async *read(...request) {
      yield* (await findCurrent('cached')).nodes.read(...request);
    },
  };
  const wrapped = wrap(bare, () => !mode.wasPlain);
  const readers = all.flatMap((each) => [each.copies, each.nodes]);
  const holdsBeside = async (own: SnapshotReader, location: ResticLocation): Promise<boolean> => {
    for (const reader of readers)
      if (reader !== own && reader.mayHold(location) && (await reader.contains(location))) return true;
    const isExternal = location.external === true || location.node === undefined;
    // An archive of `archives.restic` must not stop the store's own prunes while that repository is out of reach.
    return isExternal && (await tools.holdsElsewhere?.(location).catch(() => true)) === true;
  };
  const store = readers.reduce(
    (inner, reader) =>
      withRepository(inner, reader, {
        listAll,
        recallSnapshots,
        holdsElsewhere: (location) => holdsBeside(reader, location),
      }),
    wrapped,
  );
  return {
    ...rest,
    // `hasBlob` ignores restic snapshots. Archives can share a blob, but a snapshot belongs to one archive, so another
    // archive cannot rely on it.
    store: { ...store, repositories: nodes, hasBlob: (digest, sizeBytes) => wrapped.hasBlob(digest, sizeBytes) },
    parts: {
      store: wrapped,
      manifests: openFiles(PLAIN_MANIFESTS),
      blobs: openFiles(PLAIN_BLOBS),
      findRepositories: ({ node }) =>
        listInUse().map((each) => (node === undefined ? each.copies.repository : each.nodes.getRepository(node))),
      isOutOfReach: () => false,
      listUsedRepositories: async () => [
        ...listInUse().map((each) => each.copies.repository),
        ...(await Promise.all(listInUse().map((each) => each.nodes.listUsed()))).flat(),
      ],
    },
    createCopier: (source) => async (blobs, options) => {
      await beforeAdding();
      // A payload that this store already has as a blob gets no restic snapshot. Reads prefer the blob, so that blob is
      // reused or replaced instead.
      const lacking: SnapshotBlob[] = [];
      for (const payload of blobs) if (!(await bare.hasBlob(payload.blob.digest))) lacking.push(payload);
      return lacking.length === 0 ? null : await source.copyTo((await findCurrent('fresh')).copies, lacking, options);
    },
  };
}

function openFolder(options: DirStoreOptions): Omit<OpenRemoteStore, 'encryption' | 'changes'> {
  const openFiles: OpenRepositoryFiles = (folder) =>
    openFolderFiles(join(options.directory, folder), options.uploadLimit);
  return {
    store: new DirStore(options),
    mode: { wasPlain: true, isEncrypted: async () => false },
    openFiles,
    repositories: { encrypted: null, plain: openFiles },
  };
}

/** Returns the local directory of what the controller remembers about the restic repositories at `url`. */
export const locateResticRecords = (stateDir: string, kind: 'restic-copies' | 'restic-records', url: string): string =>
  join(stateDir, kind, createHash('sha256').update(url).digest('hex').slice(0, 16));

function formatResticAddress(place: StorePlace, folder: string): string {
  switch (place.kind) {
    case 'dir':
      return join(place.directory, folder);
    case 'sftp':
      // After the host, a second slash starts an absolute path.
      return `sftp://${place.username}@${place.host}:${place.port}/${join(place.path, folder)}`;
    case 's3': {
      const endpoint = place.endpoint?.replace(/\/+$/, '') ?? `s3.${place.region}.amazonaws.com`;
      return `s3:${endpoint}/${join(place.bucket, place.prefix, folder)}`;
    }
  }
}
