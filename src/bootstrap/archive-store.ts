// Opens one archive store together with the restic repositories inside it. The main store and the replicas have the
// same layout, because a replica may take the main store's place on a new host.

import { createHash } from 'node:crypto';
import { join } from 'node:path';
import { DirStore } from '../adapters/archive/directory/dir-store.ts';
import { PLAIN_BLOBS, PLAIN_MANIFESTS } from '../adapters/archive/encryption/layout.ts';
import type { StoreParts } from '../adapters/archive/health/store-parts.ts';
import { openRemoteStore, type RemoteStoreDependencies } from '../adapters/archive/open-remote-store.ts';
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
import type { SnapshotBlob, SnapshotCopier, SnapshotReader } from '../ports/blob-repository.ts';

type StorePlace = S3StoreLocation | SftpStoreLocation | { readonly kind: 'dir'; readonly directory: string };

export interface OpenStore {
  readonly store: ArchiveStore;
  /** Null for a remote store that is not encrypted. Absent for a folder. */
  readonly encryption?: StoreEncryption | null;
  /** What a check of the store looks at. */
  readonly parts: Omit<StoreParts, 'memory'>;
  createCopier(source: ExternalRepository): SnapshotCopier;
}

export interface StoreOptions extends RemoteStoreDependencies, Pick<PruneScope, 'listAll' | 'recallSnapshots'> {
  readonly stateDir: string;
  /** Wraps the store's own blobs and manifests. */
  readonly wrap?: (store: ArchiveStore) => ArchiveStore;
  /** Runs before a restic repository is created at `url`, and throws to forbid that. */
  readonly beforeCreating?: (url: string) => Promise<void>;
  /** Returns the ID of the disk that last answered. Each disk has its own records of the nodes' repositories. */
  readonly getDisk?: () => string | null;
}

export function openArchiveStore(
  place: StorePlace,
  { stateDir, wrap = (store) => store, beforeCreating, getDisk, listAll, recallSnapshots, ...tools }: StoreOptions,
): OpenStore {
  const holdsElsewhere = async (location: ResticLocation): Promise<boolean> =>
    (await (location.node === undefined ? current : nodes).contains(location)) ||
    ((await tools.holdsElsewhere?.(location)) ?? false);
  const beforeAdding = async (): Promise<void> => {
    if (place.kind !== 'dir') return;
    await assertDurable(place.directory, stateDir);
    await renewStateReserve(stateDir);
  };
  const {
    store: bare,
    repositories: [currentFiles, ...formerFiles],
    ...rest
  } = place.kind === 'dir'
    ? {
        store: new DirStore({
          directory: place.directory,
          holdsElsewhere,
          beforeAdding,
          uploadLimit: tools.uploadLimit,
        }),
        repositories: [(folder: string) => openFolderFiles(join(place.directory, folder), tools.uploadLimit)] as const,
      }
    : openRemoteStore(place, { ...tools, holdsElsewhere, cache: openStoreCache(stateDir) });
  const sessions = { programs: { run, spawnStream }, cacheDirectory: join(stateDir, 'restic-cache'), beforeCreating };
  const openCopies = (openFiles: OpenRepositoryFiles): CopiedTars => {
    const files = openFiles(RESTIC_FOLDER);
    return new CopiedTars({
      ...sessions,
      files,
      directory: locateResticRecords(stateDir, 'restic-copies', files.url),
      freeBytes: () => bare.freeBytes(),
    });
  };
  const openNodes = (openFiles: OpenRepositoryFiles, isEncrypted: boolean): StoreRepositories =>
    new StoreRepositories({
      ...sessions,
      openFiles: (node) => openFiles(`${NODES_FOLDER}${node}/`),
      formatAddress: (node) => (isEncrypted ? null : formatResticAddress(place, NODES_FOLDER + node)),
      get directory() {
        return locateResticRecords(stateDir, 'restic-records', openFiles(NODES_FOLDER).url + (getDisk?.() ?? ''));
      },
      beforeAdding,
      freeBytes: () => bare.freeBytes(),
    });
  const current: CopiedTars = openCopies(currentFiles);
  const nodes: StoreRepositories = openNodes(currentFiles, place.kind !== 'dir' && place.encrypt);
  const wrapped = wrap(bare);
  const formerCopies = formerFiles.map(openCopies);
  const formerNodes = formerFiles.map((openFiles) => openNodes(openFiles, false));
  const copies = [current, ...formerCopies].map(({ repository }) => repository);
  const allNodes = [nodes, ...formerNodes];
  const readers = [current, nodes, ...formerCopies, ...formerNodes];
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
      manifests: currentFiles(PLAIN_MANIFESTS),
      blobs: currentFiles(PLAIN_BLOBS),
      findRepositories: ({ node }) => (node === undefined ? copies : allNodes.map((each) => each.getRepository(node))),
      isOutOfReach: () => false,
      listUsedRepositories: async () => [
        ...copies,
        ...(await Promise.all(allNodes.map((each) => each.listUsed()))).flat(),
      ],
    },
    createCopier: (source) => async (blobs, options) => {
      await beforeAdding();
      // A payload that this store already has as a blob gets no restic snapshot. Reads prefer the blob, so that blob is
      // reused or replaced instead.
      const lacking: SnapshotBlob[] = [];
      for (const payload of blobs) if (!(await bare.hasBlob(payload.blob.digest))) lacking.push(payload);
      return lacking.length === 0 ? null : await source.copyTo(current, lacking, options);
    },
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
