// The values that are stored per volume. The ID is the volume's name on the engine.

import type { VolumeOwner } from '../../core/state/desired.ts';
import type { StateStore } from '../../ports/store.ts';
import type { OrphanedVolume, RetainedData } from '../records/volume.ts';
import { Repository } from '../repository.ts';

export function defineVolumeScope(store: StateStore) {
  return {
    /** The ownership that was set on the volume. It is set only once. */
    owners: new Repository<Pick<VolumeOwner, 'mode' | 'uid' | 'gid'>>(store, 'owned/'),
    orphaned: new Repository<OrphanedVolume>(store, 'orphaned/'),
    /** Also holds replaced folders, by absolute path. */
    retained: new Repository<RetainedData>(store, 'kept/'),
  } as const;
}

export type VolumeScope = ReturnType<typeof defineVolumeScope>;
