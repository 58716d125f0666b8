// Opens the folder of a controller's own backups in each archive store.

import { statfs } from 'node:fs/promises';
import { join, posix } from 'node:path';
import { DirStore } from '../adapters/archive/directory/dir-store.ts';
import {
  isStoreEncrypted,
  openRemoteStore,
  type RemoteStoreDependencies,
} from '../adapters/archive/open-remote-store.ts';
import { openStoreCache } from '../adapters/archive/remote/disk-cache.ts';
import { isNetworkFileSystemType } from '../adapters/files/network-file-system.ts';
import { assertDurable } from '../adapters/files/volatile-paths.ts';
import type { S3StoreLocation, SftpStoreLocation, StoreLocation } from '../core/archive/store-config.ts';
import type { BackupPlace } from '../ports/installation.ts';
import type { ArchiveOptions } from './options.ts';

export function openBackupPlaces(
  controller: string,
  stateDir: string,
  options: ArchiveOptions,
  tools: Omit<RemoteStoreDependencies, 'recipients'>,
): readonly BackupPlace[] {
  const folder = `controller/${controller}`;
  const cache = openStoreCache(stateDir);
  const open = (place: StoreLocation): BackupPlace => {
    if (place.kind === 'dir') {
      const outer = place.directory ?? join(stateDir, 'archives');
      const isOffHost = () =>
        statfs(outer).then(
          ({ type }) => isNetworkFileSystemType(type),
          () => false,
        );
      const beforeAdding = () => assertDurable(outer, stateDir);
      return { store: new DirStore({ directory: join(outer, folder), beforeAdding }), changes: null, isOffHost };
    }
    // Without `encrypt: true`, the folder stays as it is, and a new one is like the store around it. The backups are
    // sealed in any case.
    const inner = { ...locateSubfolder(place, folder), encrypt: place.encrypt || null };
    // The controller's own backups hold the keys to all nodes, so they are not encrypted to `archives.recipients`, who
    // may read only the archives of stacks.
    const deps = { ...tools, recipients: [], cache };
    const { store, changes } = openRemoteStore(inner, deps, () => isStoreEncrypted(place, deps));
    return { store, changes, isOffHost: async () => true };
  };
  return [
    open(options.place ?? { kind: 'dir', directory: null }),
    ...(options.replicas ?? []).map(({ name, place }) => ({ replica: name, ...open(place) })),
  ];
}

function locateSubfolder(place: S3StoreLocation | SftpStoreLocation, folder: string): typeof place {
  switch (place.kind) {
    case 's3':
      return { ...place, prefix: posix.join(place.prefix, folder) };
    case 'sftp':
      return { ...place, path: posix.join(place.path, folder) };
  }
}
