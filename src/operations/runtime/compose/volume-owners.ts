// Applies the declared owner and mode to each volume once, before its first use.

import type { VolumeOwner } from '../../../core/state/desired.ts';
import { toVolumeKey } from '../../../state/scopes/volume.ts';
import type { ConvergeRun } from './converge-run.ts';

interface PendingOwner {
  readonly owner: VolumeOwner;
  /** The image of a service that mounts the volume. */
  readonly image: string;
}

/** A new volume with the name of a purged one needs its owner set again. */
export function clearOwnersOfMissingVolumes({ deps, desired, evaluated }: ConvergeRun): void {
  for (const { volume } of desired.owners)
    if (!evaluated.index.volumes.has(volume)) deps.state.volume.owners.delete(toVolumeKey(evaluated.name, volume));
}

export function listPendingOwners(
  { deps, desired, evaluated }: ConvergeRun,
  services: ReadonlySet<string>,
): PendingOwner[] {
  return desired.owners.flatMap((owner) => {
    const user = desired.services.find(({ name, volumes }) => services.has(name) && volumes.includes(owner.volume));
    return user && deps.state.volume.owners.get(toVolumeKey(evaluated.name, owner.volume)) === null
      ? [{ owner, image: user.image }]
      : [];
  });
}

/** The containers must exist by now, because creating one copies the image's owner onto an empty volume. */
export async function applyOwners(
  { deps, evaluated, signal }: ConvergeRun,
  pending: readonly PendingOwner[],
): Promise<void> {
  for (const { owner, image } of pending) {
    await deps.engine.chownVolume(owner.volume, owner, image, signal);
    deps.state.volume.owners.put(toVolumeKey(evaluated.name, owner.volume), {
      mode: owner.mode,
      uid: owner.uid,
      gid: owner.gid,
    });
  }
}
