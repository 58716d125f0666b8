// Keeps the first boot of a partial restore off the live data.

import { isStoredOutsideDocker, isTmpfsVolume } from '../../../core/archive/archived-volumes.ts';
import type { RestorePlan } from '../../../state/records/restore-plan.ts';
import type { OperationContext } from '../../context.ts';
import { listSharedData } from '../plan/private-data.ts';
import { findSharedDataConflict } from '../plan/shared-data.ts';
import type { PartsReview } from './review-parts.ts';

/** Returns a reason to wait if the first boot would write to a host path or shared volume that the archive lacks. */
export async function findBootConflict(
  ctx: OperationContext,
  { target, boot }: RestorePlan,
  { manifest, next, parts }: PartsReview,
  signal: AbortSignal,
): Promise<string | null> {
  if (boot.kind !== 'double') return null;
  const devices = next.capture.volumes.flatMap(({ key, name, external, facts }) => {
    const isDevice = facts !== null && !external && isStoredOutsideDocker(facts) && !isTmpfsVolume(facts);
    return isDevice && manifest.volumes.every((volume) => volume.key !== key) ? name : [];
  });
  const { volumes, paths } = listSharedData(manifest);
  // The first boot has folders of its own in place of those in the overlay.
  const inOverlay = parts.flatMap(({ data }) => (data.type === 'overlay-path' ? data.source : []));
  const unshared = { volumes, paths: [...paths, ...inOverlay] };
  return findSharedDataConflict(ctx, target, next.subject.resolved, signal, devices, unshared, manifest.bootServices);
}
