// Opens one archive store together with the restic repository that replication fills inside it. The main store reads
// such a repository too, because a replica may take its place on a new host.

import { createHash } from 'node:crypto';
import { join } from 'node:path';
import { DirStore } from '../adapters/archive/directory/dir-store.ts';
import { openRemoteStore, type RemoteStoreDependencies } from '../adapters/archive/open-remote-store.ts';
import { withRepository } from '../adapters/archive/with-repository.ts';
import { assertDurable } from '../adapters/files/volatile-paths.ts';
import { run, spawnStream } from '../adapters/process/run.ts';
import type { ResticRepository } from '../adapters/restic/repository.ts';
import { openFolderFiles, type RepositoryFiles } from '../adapters/restic/repository-files.ts';
import { StoreRepository } from '../adapters/restic/store-repository.ts';
import type { ResticLocation } from '../core/archive/payload.ts';
import type { S3StoreLocation, SftpStoreLocation } from '../core/archive/store-config.ts';
import type { StoreEncryption } from '../ports/archive-backend.ts';
import type { ArchiveStore } from '../ports/archive-store.ts';
import type { SnapshotBlob, SnapshotCopier } from '../ports/blob-repository.ts';

export interface OpenStore {
  readonly store: ArchiveStore;
  /** Null for a remote store that is not encrypted. Absent for a folder. */
  readonly encryption?: StoreEncryption | null;
  createCopier(source: ResticRepository): SnapshotCopier;
}

export interface StoreOptions extends RemoteStoreDependencies {
  readonly stateDir: string;
  /** Wraps the store's own blobs and manifests. */
  readonly wrap?: (store: ArchiveStore) => ArchiveStore;
}

export function openArchiveStore(
  place: S3StoreLocation | SftpStoreLocation | { readonly kind: 'dir'; readonly directory: string },
  { stateDir, wrap = (store) => store, ...tools }: StoreOptions,
): OpenStore {
  const holdsElsewhere = async (location: ResticLocation): Promise<boolean> =>
    (await current.contains(location)) || ((await tools.holdsElsewhere?.(location)) ?? false);
  const beforeAdding = async (): Promise<void> => {
    if (place.kind === 'dir') await assertDurable(place.directory, stateDir);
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
        repositories: [openFolderFiles(place.directory, tools.uploadLimit)] as const,
      }
    : openRemoteStore(place, { ...tools, holdsElsewhere });
  const openRepository = (files: RepositoryFiles): StoreRepository =>
    new StoreRepository({
      files,
      programs: { run, spawnStream },
      cacheDirectory: join(stateDir, 'restic-cache'),
      directory: join(stateDir, 'restic-copies', createHash('sha256').update(files.url).digest('hex').slice(0, 16)),
    });
  const current: StoreRepository = openRepository(currentFiles);
  const wrapped = wrap(bare);
  const store = [current, ...formerFiles.map(openRepository)].reduce(withRepository, wrapped);
  return {
    ...rest,
    // A snapshot belongs to one archive, so another cannot rely on it as it can on a blob.
    store: { ...store, hasBlob: (digest, sizeBytes) => wrapped.hasBlob(digest, sizeBytes) },
    createCopier: (source) => async (blobs, options) => {
      await beforeAdding();
      // A blob is read before a snapshot, so one that exists is reused or replaced.
      const lacking: SnapshotBlob[] = [];
      for (const payload of blobs) if (!(await bare.hasBlob(payload.blob.digest))) lacking.push(payload);
      return lacking.length === 0 ? null : await source.copyTo(current, lacking, options);
    },
  };
}
