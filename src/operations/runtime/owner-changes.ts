// Tracks which owner a volume's root was given, so that a commit can correct it. The files inside are data, which a
// deploy never touches.
import type { Desired, VolumeOwner } from '../../core/state/desired.ts';
import { publishEvent } from '../../state/event-bus.ts';
import { toVolumeKey } from '../../state/scopes/volume.ts';
import type { Dependencies } from '../dependencies.ts';

type Owner = Omit<VolumeOwner, 'volume'>;

const isSameOwner = (a: Owner | undefined, b: Owner): boolean =>
  a?.uid === b.uid && a.gid === b.gid && a.mode === b.mode;

/** Returns the owner that the volume has in place of the declared one, or null if there is nothing to correct. */
export function findFormerOwner({ state, store }: Dependencies, { stack }: Desired, owner: VolumeOwner): Owner | null {
  const recorded = state.volume.owners.get(toVolumeKey(stack, owner.volume));
  if (recorded?.correction === 'begun') return recorded;
  if (recorded && isSameOwner(recorded, owner)) return null;
  const applied = store.applied(stack)?.desired.owners.find(({ volume }) => volume === owner.volume);
  // Earlier releases ignored a changed owner. If the stack was deployed with the declared owner in spite of that, it
  // works with the volume's actual owner, so leave that alone.
  if (isSameOwner(applied, owner) && !recorded?.correction) return null;
  return recorded ?? applied ?? null;
}

/**
 * Sets the owner of the volume's root through `chown`, and records it. Given a former user ID, `chown` returns whether
 * files inside still belong to that user.
 */
export async function setOwner(
  deps: Dependencies,
  desired: Desired,
  owner: VolumeOwner,
  note: (line: string) => void,
  chown: (formerUid: number | null) => Promise<boolean>,
): Promise<void> {
  const { volume, mode, uid, gid } = owner;
  const key = toVolumeKey(desired.stack, volume);
  const former = findFormerOwner(deps, desired, owner);
  if (former) {
    note(`giving the root of volume ${volume} the owner ${uid}:${gid} and the mode ${mode}`);
    deps.state.volume.owners.put(key, { mode: former.mode, uid: former.uid, gid: former.gid, correction: 'begun' });
  }
  const formerUid = former && former.uid !== uid ? former.uid : null;
  if (await chown(formerUid)) {
    const message = `volume ${volume} now belongs to user ${uid}, but files in it still belong to user ${formerUid}; if the service cannot use them, revert the commit, or run \`docker run --rm -v ${volume}:/data busybox chown -R ${uid}:${gid} /data\` on its host`;
    note(`warning: ${message}`);
    const revision = deps.store.attempt(desired.stack)?.revision ?? '';
    publishEvent(deps, { stack: desired.stack, level: 'warning', reason: 'FilesKeepOwner', message, revision });
  }
  deps.state.volume.owners.put(key, { mode, uid, gid, ...(former && { correction: 'done' }) });
}
