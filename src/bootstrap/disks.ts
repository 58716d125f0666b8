// Lists the disks of the state, the archive stores and the engines.
import { createFullStateCheck, measureFolder } from '../adapters/disks/local-disk.ts';
import type { ArchiveBackend } from '../ports/archive-backend.ts';
import type { ArchiveStore } from '../ports/archive-store.ts';
import type { Disks, WatchedDisk } from '../ports/disks.ts';
import type { ArchiveOptions } from './options.ts';

export function openDisks(
  stateDir: string,
  options: ArchiveOptions,
  archives: ArchiveBackend,
  engines: Disks['engines'],
): Disks {
  const all: WatchedDisk[] = [
    { kind: 'state', name: '', measure: () => measureFolder(stateDir) },
    { kind: 'store', name: '', measure: () => measureStore(archives.store, archives.directory ?? null) },
  ];
  for (const { name, store } of archives.replicas ?? []) {
    const place = options.replicas?.find((replica) => replica.name === name)?.place;
    all.push({
      kind: 'replica',
      name,
      measure: () => measureStore(store, place?.kind === 'dir' ? place.directory : null),
    });
  }
  const repository = options.restic?.repository.replace(/^local:/, '');
  if (repository?.startsWith('/')) all.push({ kind: 'restic', name: '', measure: () => measureFolder(repository) });
  for (const [name, { measure }] of engines) all.push({ kind: 'docker', name, measure });
  return { all, engines, isStateFull: createFullStateCheck(stateDir) };
}

async function measureStore(store: ArchiveStore, directory: string | null): ReturnType<WatchedDisk['measure']> {
  if (directory !== null) return await measureFolder(directory);
  const freeBytes = await store.freeBytes();
  return freeBytes === null ? null : { freeBytes, totalBytes: null };
}
