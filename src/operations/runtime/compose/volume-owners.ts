// Applies the declared owner and mode to each volume before its first use, and when a commit changes them.

import { listProjectContainers, RUNNING } from '../../../core/diff/containers.ts';
import { findObservedImage } from '../../../core/diff/observed-index.ts';
import { isReplacement } from '../../../core/diff/stages.ts';
import { getErrorMessage } from '../../../core/fault.ts';
import { findPinnedImage } from '../../../core/images/pins.ts';
import type { DesiredService, VolumeOwner } from '../../../core/state/desired.ts';
import type { ObservedContainer } from '../../../core/state/observed.ts';
import { toVolumeKey } from '../../../state/scopes/volume.ts';
import type { Dependencies } from '../../dependencies.ts';
import type { EvaluatedStack } from '../../resolve/evaluated-stack.ts';
import { findFormerOwner, setOwner } from '../owner-changes.ts';
import type { ConvergeRun } from './converge-run.ts';

interface PendingOwner {
  readonly owner: VolumeOwner;
  /** The image of a service that mounts the volume. */
  readonly image: string;
  /** The containers to restart. Open files would hide a wrong owner until their next start. */
  readonly users?: readonly ObservedContainer[];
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
    const isNew = deps.state.volume.owners.get(toVolumeKey(evaluated.name, owner.volume)) === null;
    return user && (isNew || findFormerOwner(deps, desired, owner))
      ? [{ owner, image: nameLocalImage(evaluated, user) }]
      : [];
  });
}

/**
 * Returns a name under which the engine has the service's image. A stack that is copied from another, as in a drill,
 * runs the original's built image by ID, so no tag exists under its own name.
 */
function nameLocalImage({ index, images }: EvaluatedStack, { name, image }: DesiredService): string {
  const pin = images.pins[name];
  return (pin && !findObservedImage(index, image) && findPinnedImage(index, pin)?.id) || image;
}

/**
 * Sets the owner and mode of each volume. Its containers must exist by now, because creating a container copies the
 * image's owner onto an empty volume.
 */
export async function applyOwners(run: ConvergeRun, pending: readonly PendingOwner[]): Promise<void> {
  const { deps, desired, signal, note } = run;
  for (const { owner, image, users = [] } of pending)
    await setOwner(deps, desired, owner, note, async (formerUid) => {
      await deps.engine.chownVolume(owner.volume, owner, image, signal);
      for (const { id, name } of users) {
        note(`restarting ${name}`);
        await deps.engine.restart(id, signal);
      }
      if (formerUid === null) return false;
      return deps.engine.hasFilesOf(owner.volume, formerUid, image, signal).catch((error: unknown) => {
        signal.throwIfAborted();
        note(`cannot read the owners of the files in volume ${owner.volume}: ${getErrorMessage(error)}`);
        return false;
      });
    });
}

/** Lists the changed owners of volumes whose containers all stay. The others are set once the old container is gone. */
export function listOwnerCorrections(
  deps: Dependencies,
  { resolved: { desired }, index, diff }: EvaluatedStack,
): PendingOwner[] {
  const pending = desired.owners.flatMap((owner) => {
    if (!findFormerOwner(deps, desired, owner)) return [];
    const containers = listProjectContainers(index, desired.project).filter(({ mounts }) =>
      mounts.some(({ name }) => name === owner.volume),
    );
    const isReplaced = containers.some(({ id }) =>
      diff.changes.some((change) => change.id === id && isReplacement(change)),
    );
    if (!containers[0] || isReplaced) return [];
    return [{ owner, image: containers[0].imageId, users: containers.filter(({ state }) => RUNNING.has(state)) }];
  });
  // A container restarts once, after the last of its volumes.
  return pending.map((entry, position) => ({
    ...entry,
    users: entry.users.filter((user) => !pending.slice(position + 1).some(({ users }) => users.includes(user))),
  }));
}
