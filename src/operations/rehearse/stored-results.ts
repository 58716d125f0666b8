// Identifies what the stored result of a rehearsal holds for.
import { findObservedImage, type ObservedIndex } from '../../core/diff/observed-index.ts';
import type { ArchivedImages } from '../../core/images/archived-images.ts';
import { findBuildDigest } from '../../core/images/pins.ts';
import { readBackupSettings } from '../../core/plan/setting-changes.ts';
import { digestParts } from '../../core/render/content-digests.ts';
import type { Desired } from '../../core/state/desired.ts';
import type { ImagePins } from '../../core/state/image-pin.ts';
import { digestDeployHooks, digestPhase } from '../hooks/hooks-digest.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';
import type { Member } from '../restore/drill/copies.ts';

/**
 * The images that a deploy would run, as far as they are known. A service that is built and has no pinned image gets no
 * image ID, because its build has yet to happen.
 */
export const listExactImages = (desired: Desired, pins: ImagePins, index: ObservedIndex): ArchivedImages['images'] =>
  desired.services.map((service) => {
    const pin = pins[service.name];
    const isTagged = !desired.swarm && findBuildDigest(desired, service) === undefined;
    const imageId = pin?.id ?? (isTagged ? findObservedImage(index, service.image)?.id : null) ?? null;
    return { service: service.name, reference: service.image, digest: pin?.digest ?? null, imageId };
  });

/**
 * Hashes what a rehearsal's result depends on, so that the result can be reused. The key leaves out the commit, so that
 * the result of a pull request still holds after its merge.
 */
export function computeRehearsalKey(update: EvaluatedStack, members: readonly Member[], index: ObservedIndex): string {
  const { resolved, images, applied, snapshot } = update;
  const bulk = members.flatMap(({ stack }) => {
    const declared = snapshot.fleet.stacks.get(stack);
    return (declared && readBackupSettings(declared).bulk) ?? [];
  });
  return digestParts(
    resolved.planDigest,
    digestDeployHooks(update),
    digestPhase(update, 'test'),
    JSON.stringify([
      listExactImages(resolved.desired, images.pins, index).map(({ imageId }) => imageId),
      members.map(({ archive }) => archive),
      applied?.desired.digest,
      applied?.imageIds,
      ...bulk,
    ]),
  );
}
