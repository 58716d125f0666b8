// The values that are stored per volume. `toVolumeKey` gives the ID.

import type { VolumeOwner } from '../../core/state/desired.ts';
import { LOCAL_NODE } from '../../core/state/placement.ts';
import { getNodeName } from '../../core/state/stack-id.ts';
import type { StateStore } from '../../ports/store.ts';
import type { OrphanedVolume, RetainedData } from '../records/volume.ts';
import { Repository } from '../repository.ts';

interface RecordedOwner extends Pick<VolumeOwner, 'mode' | 'uid' | 'gid'> {
  /** Set if a commit has changed the owner. While it is `begun`, the volume may have this owner or the new one. */
  readonly correction?: 'begun' | 'done';
}

/** A volume name or path is unique only per node. Neither can start with `@`, so the keys of `local` need no prefix. */
export function toVolumeKey(stack: string, name: string): string {
  const node = getNodeName(stack);
  return node === LOCAL_NODE ? name : `@${node}/${name}`;
}

export function defineVolumeScope(store: StateStore) {
  return {
    /** The ownership that was set on the volume. */
    owners: new Repository<RecordedOwner>(store, 'owned/'),
    orphaned: new Repository<OrphanedVolume>(store, 'orphaned/'),
    /** Also holds replaced folders, by absolute path. */
    retained: new Repository<RetainedData>(store, 'kept/'),
  } as const;
}

export type VolumeScope = ReturnType<typeof defineVolumeScope>;
