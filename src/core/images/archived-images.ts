// Decides which of the images that an archive recorded a restored service must run.
import type { Manifest } from '../archive/manifest.ts';
import { findObservedImage, type ObservedIndex } from '../diff/observed-index.ts';
import type { Desired, DesiredService } from '../state/desired.ts';
import type { ImagePin } from '../state/image-pin.ts';
import { LABELS } from '../state/labels.ts';
import { findBuildDigest, findPinnedImage, isSameReference } from './pins.ts';

export interface ArchivedImages extends Pick<Manifest, 'images' | 'version'> {
  /** Whether the request changed a variable, which may select another image on purpose. */
  readonly hasOtherVars: boolean;
  /** Whether a built image that is gone is built again from the archived files. Only an isolated copy does that unasked. */
  readonly rebuildsLost?: boolean;
}

/**
 * From this manifest version on, a restore insists on the archived image even if it is gone and cannot be pulled. Older
 * archives date from when a restore followed the tag, so their owners had no reason to keep the image.
 */
const FIRST_STRICT_VERSION = 4;

/**
 * Returns the exact archived image that the restored service must run, which need not be on the engine. Returns
 * undefined if the service runs whatever its tag points to.
 */
export function pinArchivedImage(
  archived: ArchivedImages,
  desired: Desired,
  service: DesiredService,
  index: ObservedIndex,
): ImagePin | undefined {
  const recorded = archived.images.find((image) => image.service === service.name);
  if (!recorded?.imageId) return undefined;
  const build = findBuildDigest(desired, service);
  // The containerd store gives a built image a digest too, which no registry knows.
  const source = build === undefined ? { digest: recorded.digest } : { build, digest: null };
  const pin: ImagePin = { reference: service.image, id: recorded.imageId, ...source };
  const image = findPinnedImage(index, pin);
  if (archived.hasOtherVars) {
    const isSame =
      build === undefined
        ? isSameReference(recorded.reference, service.image)
        : findObservedImage(index, pin.id)?.labels[LABELS.build] === build;
    if (!isSame) return undefined;
  }
  if (image) return { ...pin, id: image.id };
  if (build !== undefined && archived.rebuildsLost) return undefined;
  const isPullable = pin.digest !== null && service.pullPolicy !== 'never';
  return isPullable || (archived.version >= FIRST_STRICT_VERSION && service.replicas > 0) ? pin : undefined;
}

/** Lists the services that the stack builds, and whose archived image is not on the engine. */
export function listLostBuilds({ images }: Manifest, desired: Desired, index: ObservedIndex): readonly string[] {
  const lost = images.filter(({ imageId }) => !imageId || !findObservedImage(index, imageId));
  return desired.services
    .filter((service) => service.replicas > 0 && findBuildDigest(desired, service) !== undefined)
    .map(({ name }) => name)
    .filter((name) => lost.some(({ service }) => service === name));
}
