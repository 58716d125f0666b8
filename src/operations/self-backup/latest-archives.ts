// Finds the trusted archive that is closest to each stack's last state, in whichever store has it.

import type { DataOrigin } from '../../core/archive/last-state.ts';
import { followsRestore, rankArchives } from '../../core/archive/last-state.ts';
import type { Manifest } from '../../core/archive/manifest.ts';
import { asFault, ignoreCodes } from '../../core/fault.ts';
import type { ArchiveStore, ArchiveStoreEntry } from '../../ports/archive-store.ts';
import { listLastRestores, toDataOrigin } from '../../state/last-restore.ts';
import { recordReplicaEntries } from '../../state/replica-entries.ts';
import { forgetStore, toCopyId } from '../../state/store-memory.ts';
import { describeStore } from '../../state/store-places.ts';
import { readArchive } from '../archive/read-archive.ts';
import type { Dependencies } from '../dependencies.ts';

export interface LatestArchive {
  readonly id: string;
  readonly manifest: Manifest;
  readonly isPartial: boolean;
  /** Set if the stack has no backup since its last restore, move or clone. */
  readonly origin?: DataOrigin;
}

type ListedBackup = Extract<ArchiveStoreEntry, { kind: 'archive' }> & {
  readonly store: ArchiveStore;
  readonly replica: string | undefined;
};

/**
 * Returns each stack's latest archive. An unreadable archive or store causes a warning, as an older archive is used.
 */
export async function findLatestArchives(
  deps: Dependencies,
  warn: (line: string) => void,
): Promise<ReadonlyMap<string, LatestArchive>> {
  const { archives, state } = deps;
  const latest = new Map<string, LatestArchive>();
  if (!archives) return latest;
  const stores = [
    { replica: undefined, store: archives.own ?? archives.store, isFolder: archives.encryption === undefined },
    ...(archives.replicas ?? []).map(({ name, store, encryption }) => ({
      replica: name,
      store,
      isFolder: encryption === undefined,
    })),
  ];
  const backups: ListedBackup[] = [];
  let mainIds: readonly string[] = [];
  for (const { replica, store, isFolder } of stores)
    try {
      const listed = await (isFolder ? listFolder(deps, store, replica, warn) : store.list());
      if (replica !== undefined) recordReplicaEntries(state, replica, listed);
      const ids = listed.map(({ id }) => id);
      // Record the archives that only a replica has, so that the published status tells git clones that they exist.
      if (replica === undefined) mainIds = ids;
      else
        state.archive.replicaOnlyIds.put(
          replica,
          ids.filter((id) => !mainIds.includes(id)),
        );
      for (const entry of listed)
        if (entry.kind === 'damaged') warn(`${describeStore(replica)}: cannot read archive ${entry.id.slice(0, 12)}`);
        else if (entry.kind === 'archive') backups.push({ ...entry, store, replica });
    } catch (error) {
      const { message } = asFault(error, 'ARCHIVE_FAILED');
      warn(`cannot list ${describeStore(replica)}, which may have newer archives: ${message}`);
    }
  const restores = listLastRestores(state);
  for (const stack of new Set([...backups.map(({ stack }) => stack), ...restores.keys()])) {
    const restore = restores.get(stack);
    const origin = restore && toDataOrigin(restore);
    for (const backup of rankArchives(backups, stack, origin)) {
      const { id, partial, store, replica } = backup;
      const { damagedAtMs, copyDamagedAtMs } = state.archive;
      if ((replica === undefined ? damagedAtMs.get(id) : copyDamagedAtMs.get(toCopyId(replica, id))) !== null) continue;
      const read = await readArchive({ ...archives, store }, id).catch(ignoreCodes('ARCHIVE_UNTRUSTED'));
      if (!read) continue;
      const since = origin && !followsRestore(backup, origin) && { origin };
      latest.set(stack, { id, manifest: read.manifest, isPartial: partial === true, ...since });
      break;
    }
  }
  return latest;
}

/**
 * Lists a folder store. If the folder is gone, as it is if it was on the lost host's own disks, the store starts
 * afresh. Otherwise its error would keep every restore from reading the other stores.
 */
async function listFolder(
  { state, archives, settings }: Dependencies,
  store: ArchiveStore,
  replica: string | undefined,
  warn: (line: string) => void,
): Promise<readonly ArchiveStoreEntry[]> {
  const listed = await store.list().catch(ignoreCodes('ARCHIVE_STORE_GONE'));
  if (listed !== null) return listed;
  forgetStore(state, replica);
  if (replica !== undefined || archives?.directory !== `${settings.stateDir}/archives`)
    warn(`${describeStore(replica)} starts afresh; if its disk is only not mounted, mount it and run bootstrap again`);
  return store.list();
}
