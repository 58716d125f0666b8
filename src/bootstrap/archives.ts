// Opens the archive store with its replicas, restic repository and signing key.

import { join } from 'node:path';
import { DirStore } from '../adapters/archive/directory/dir-store.ts';
import { exportArchive, importArchive } from '../adapters/archive/export-import.ts';
import { openRemoteStore, type RemoteStoreDependencies } from '../adapters/archive/open-remote-store.ts';
import { openSigningKey, type SigningKey, verifyManifestSignature } from '../adapters/archive/signing.ts';
import { withMemory } from '../adapters/archive/with-memory.ts';
import { withReplicas } from '../adapters/archive/with-replicas.ts';
import { withRepository } from '../adapters/archive/with-repository.ts';
import { streamRegularFile, writeStreamAtomically } from '../adapters/files/stream-file.ts';
import { redactor } from '../adapters/process/redact.ts';
import { run, spawnStream } from '../adapters/process/run.ts';
import { ResticRepository } from '../adapters/restic/repository.ts';
import type { ResticLocation } from '../core/archive/payload.ts';
import { formatRemoteLocation, type StoreLocation } from '../core/archive/store-config.ts';
import type { ArchiveBackend } from '../ports/archive-backend.ts';
import type { ArchiveStore } from '../ports/archive-store.ts';
import type { State } from '../state/state.ts';
import { openStoreMemory } from '../state/store-memory.ts';
import type { ArchiveOptions } from './options.ts';

/** The signing key is read, or created, on first use. */
export function openArchiveBackend(
  stateDir: string,
  options: ArchiveOptions,
  tools: Omit<RemoteStoreDependencies, 'recipients'>,
  state: State,
): ArchiveBackend {
  let opened: SigningKey | null = null;
  const key = (): SigningKey => {
    opened ??= openSigningKey(stateDir);
    return opened;
  };
  const { place } = options;
  const directory = (place?.kind === 'dir' ? place.directory : null) ?? join(stateDir, 'archives');
  const repository = options.restic
    ? new ResticRepository({
        ...options.restic,
        programs: { run, spawnStream },
        redactor,
        cacheDirectory: join(stateDir, 'restic-cache'),
        directory: join(directory, 'restic'),
      })
    : null;
  const holdsElsewhere = async (place: ResticLocation): Promise<boolean> =>
    (await repository?.contains(place)) ?? false;
  const recipients = options.recipients ?? [];
  const main =
    place === undefined || place.kind === 'dir'
      ? { store: new DirStore({ directory, holdsElsewhere }) }
      : openRemoteStore(place, { ...tools, recipients, holdsElsewhere });
  const remember = (store: ArchiveStore, at: StoreLocation | undefined, replica?: string): ArchiveStore => {
    const location = at === undefined || at.kind === 'dir' ? (at?.directory ?? directory) : formatRemoteLocation(at);
    return withMemory(store, openStoreMemory(state, replica, location), { location, replica });
  };
  const replicas = (options.replicas ?? []).map(({ name, place }) => {
    // A replica is self-contained: it also holds the payloads that the main store keeps in restic.
    const replica =
      place.kind === 'dir'
        ? { store: new DirStore({ directory: place.directory ?? join(directory, 'replica') }) }
        : openRemoteStore(place, { ...tools, recipients });
    return { name, ...replica, store: remember(replica.store, place, name) };
  });
  const own = withRepository(remember(main.store, place), repository);
  const store = withReplicas(own, replicas);
  const check = (bytes: Uint8Array, signature: string, extraKeys: readonly string[] = []): string =>
    verifyManifestSignature(bytes, signature, [
      key().publicKey,
      ...(options.trustedKeys ?? []),
      ...(state.archive.trustedKeys.get() ?? []),
      ...extraKeys,
    ]);
  return {
    ...main,
    store,
    own,
    isRemote: place !== undefined && place.kind !== 'dir',
    ...(place === undefined || place.kind === 'dir' ? { directory } : {}),
    replicas,
    repository,
    sign: (bytes) => key().sign(bytes),
    check,
    exportTo: (id, path, signal) => writeStreamAtomically(path, exportArchive(store, id, signal), signal),
    importFrom: (path, signal, extraKeys) =>
      importArchive(store, streamRegularFile(path), {
        signal,
        check: (bytes, signature) => void check(bytes, signature, extraKeys),
      }),
    recipients,
  };
}
