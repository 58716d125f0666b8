// Opens the archive store with its replicas, restic repository and signing key.

import { stat } from 'node:fs/promises';
import { join } from 'node:path';
import { assertNoBrokenLink } from '../adapters/archive/directory/dir-files.ts';
import { DirStore } from '../adapters/archive/directory/dir-store.ts';
import { exportArchive, importArchive } from '../adapters/archive/export-import.ts';
import { openStoreHealth } from '../adapters/archive/health/store-health.ts';
import { addExternalParts, type StoreParts } from '../adapters/archive/health/store-parts.ts';
import type { RemoteStoreDependencies } from '../adapters/archive/open-remote-store.ts';
import { openSigningKey, type SigningKey, verifyManifestSignature } from '../adapters/archive/signing.ts';
import {
  assertRepositoryIsNew,
  listAllArchives,
  openStoreLosses,
  readDiskId,
} from '../adapters/archive/store-losses.ts';
import { UploadLimit } from '../adapters/archive/upload-limit.ts';
import { type StoreIdentity, withMemory } from '../adapters/archive/with-memory.ts';
import { withReplicas } from '../adapters/archive/with-replicas.ts';
import { withRepository } from '../adapters/archive/with-repository.ts';
import { streamRegularFile, writeStreamAtomically } from '../adapters/files/stream-file.ts';
import { assertDurable } from '../adapters/files/volatile-paths.ts';
import { archivedFiles } from '../adapters/payload/archived-files.ts';
import { redactor } from '../adapters/process/redact.ts';
import { run, spawnStream } from '../adapters/process/run.ts';
import { ExternalRepository } from '../adapters/restic/external-repository.ts';
import { findResticProblem } from '../adapters/restic/find-restic.ts';
import { openExternalRepositories } from '../adapters/restic/in-store/external-folder.ts';
import { openFolderFiles, readRange } from '../adapters/restic/repository-files.ts';
import { DEFAULT_STORE_CHECK } from '../core/archive/check-budget.ts';
import type { ResticLocation } from '../core/archive/payload.ts';
import { formatRemoteLocation, type StoreLocation } from '../core/archive/store-config.ts';
import { countBytes } from '../core/async/count-bytes.ts';
import { ignoreCodes } from '../core/fault.ts';
import { LOCAL_NODE } from '../core/state/placement.ts';
import type { ArchiveBackend, StoreLosses } from '../ports/archive-backend.ts';
import type { State } from '../state/state.ts';
import { openStoreMemory } from '../state/store-memory.ts';
import { enterPlace, getStorePlace } from '../state/store-places.ts';
import { locateResticRecords, type OpenStore, openArchiveStore } from './archive-store.ts';
import type { ArchiveOptions } from './options.ts';
import { withRecordedListing } from './replica-listing.ts';
import { withRecordedKey } from './store-key.ts';

/** A replica that the settings have moved counts as empty at once, because the status does not contact it. */
function noteReplicaLocation(state: State, replica: string, location: string): void {
  if ((getStorePlace(state, replica)?.location ?? location) === location) return;
  try {
    enterPlace(state, replica, { location, disk: '' });
  } catch (error) {
    // A full state disk must not hide the archives. The next listing tries again.
    ignoreCodes('FILES_FAILED')(error);
  }
}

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
  const resticFolder = /^(?:local:\/?|\/)(.*)/.exec(options.restic?.repository ?? '')?.[1];
  const repository = options.restic
    ? new ExternalRepository({
        ...options.restic,
        ...(resticFolder && { beforeAdding: () => assertDurable(`/${resticFolder}`, stateDir) }),
        programs: { run, spawnStream },
        redactor,
        cacheDirectory: join(stateDir, 'restic-cache'),
        directory: join(
          locateResticRecords(stateDir, 'restic-records', resticFolder ? `/${resticFolder}` : 'server'),
          LOCAL_NODE,
        ),
        idDirectory: join(directory, 'restic'),
        isFolder: Boolean(resticFolder),
      })
    : null;
  const folder =
    options.restic && repository && resticFolder
      ? { path: `/${resticFolder}`, passwordFile: options.restic.passwordFile, repository }
      : null;
  const external = openExternalRepositories(folder, {
    programs: { run, spawnStream },
    cacheDirectory: join(stateDir, 'restic-cache'),
    directory: locateResticRecords(stateDir, 'restic-records', folder?.path ?? ''),
    freeBytes: async () => folder && (await new DirStore({ directory: folder.path }).freeBytes()),
    beforeCreating: (url): Promise<void> => assertRepositoryIsNew(mainParts, url),
  });
  const holdsElsewhere = async (place: ResticLocation): Promise<boolean> =>
    (await (place.external ? external : repository)?.contains(place)) ?? false;
  const recipients = options.recipients ?? [];
  const open = (
    given: StoreLocation | undefined,
    replica?: string,
    uploadBytesPerSecond?: number,
  ): OpenStore & { readonly parts: StoreParts; readonly losses: StoreLosses } => {
    const at =
      given && given.kind !== 'dir' ? given : ({ kind: 'dir', directory: given?.directory ?? directory } as const);
    const location = at.kind === 'dir' ? at.directory : formatRemoteLocation(at);
    const memory = openStoreMemory(state, replica, location);
    if (replica !== undefined) noteReplicaLocation(state, replica, location);
    const diskRoot = replica !== undefined && at.kind === 'dir' ? openFolderFiles(join(location, '/')) : null;
    const isForeign = (signature: string): boolean => !signature.includes(key().publicKey);
    const identity: StoreIdentity = {
      location,
      replica,
      isForeign,
      readDisk: diskRoot ? () => readDiskId(diskRoot) : undefined,
      confirmEmpty: at.kind === 'dir' ? () => assertNoBrokenLink(join(location, 'manifests')) : undefined,
    };
    const opened = openArchiveStore(at, {
      ...tools,
      recipients,
      stateDir,
      uploadLimit: uploadBytesPerSecond === undefined ? undefined : new UploadLimit(uploadBytesPerSecond),
      // A replica is self-contained: it has its own copy of the payloads that the main store keeps in restic.
      ...(replica === undefined ? { holdsElsewhere } : {}),
      wrap(store, wasEncrypted) {
        const listed = withRecordedListing(withMemory(store, memory, identity), state, identity);
        return at.kind === 'dir'
          ? listed
          : withRecordedKey(listed, state, { replica, identity: tools.identity, wasEncrypted });
      },
      beforeCreating: (url) => assertRepositoryIsNew(parts, url, replica),
      listAll: () => listAllArchives(parts),
      recallSnapshots: memory.recallSnapshots,
      getDisk: memory.getDisk,
    });
    const ownParts = { ...opened.parts, memory, replica };
    const parts: StoreParts = replica === undefined ? addExternalParts(ownParts, folder && external) : ownParts;
    return { ...opened, parts, losses: openStoreLosses(parts, diskRoot) };
  };
  const { createCopier: _, parts: mainParts, ...main } = open(place);
  const mainCheck = { ...DEFAULT_STORE_CHECK, ...options.check };
  const replicas = (options.replicas ?? []).map(({ name, place, keep, check, uploadBytesPerSecond }) => {
    const { createCopier, parts, ...replica } = open(place, name, uploadBytesPerSecond);
    return {
      name,
      ...(keep && { keep }),
      ...replica,
      health: openStoreHealth(parts, { ...mainCheck, ...check }),
      ...(repository ? { copySnapshots: createCopier(repository) } : {}),
    };
  });
  const scope = { listAll: () => listAllArchives(mainParts), recallSnapshots: mainParts.memory.recallSnapshots };
  const own = withRepository(withRepository(main.store, repository, scope), external, scope);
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
    health: openStoreHealth(mainParts, mainCheck),
    location: place && place.kind !== 'dir' ? formatRemoteLocation(place) : directory,
    isRemote: place !== undefined && place.kind !== 'dir',
    ...(place === undefined || place.kind === 'dir' ? { directory } : {}),
    replicas,
    repository,
    nodeRepositories: options.restic?.isRetired ? own.repositories : folder ? external : undefined,
    findResticProblem,
    files: archivedFiles,
    sign: (bytes) => key().sign(bytes),
    check,
    exportTo: (id, path, signal, onBytes = () => {}) =>
      writeStreamAtomically(path, countBytes(exportArchive(store, id, signal), onBytes), signal),
    async importFrom(path, signal, extraKeys, onBytes = () => {}) {
      // The size is only for the progress display. If the file cannot be opened, reading it reports the error.
      const sizeBytes = (await stat(path).catch(() => null))?.size ?? null;
      const source = countBytes(streamRegularFile(path), (doneBytes) => onBytes('reading', doneBytes, sizeBytes));
      return await importArchive(store, source, {
        onBytes: (...bytes) => onBytes('storing', ...bytes),
        readRange: (fromByte, maxBytes) => readRange(path, fromByte, maxBytes),
        signal,
        check: (bytes, signature) => void check(bytes, signature, extraKeys),
      });
    },
    recipients,
  };
}
