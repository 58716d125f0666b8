// Compares a container's image with the one that its service should run.
import { findBuilder, findPinnedImage } from '../images/pins.ts';
import type { DesiredService } from '../state/desired.ts';
import { formatImage } from '../state/image-pin.ts';
import { LABELS } from '../state/labels.ts';
import type { ObservedContainer } from '../state/observed.ts';
import type { Cause } from './change.ts';
import type { ServiceContext } from './context.ts';
import { findObservedImage } from './observed-index.ts';

export function findImageChange(
  { desired, index, images, applied }: ServiceContext,
  service: DesiredService,
  container: ObservedContainer,
): { cause: Cause; detail: string } | null {
  const pin = images?.pins[service.name];
  // A service may run an image that another service builds. When the build's inputs change, its own definition stays
  // the same, and the tag moves only once the image is built. So the build label of the running image is compared.
  const build = pin || service.build ? null : findBuilder(desired, service.image)?.build;
  const running = build && findObservedImage(index, container.imageId);
  if (running && running.labels[LABELS.build] !== build.digest)
    return { cause: 'build-changed', detail: build.context };
  const id = pin ? (findPinnedImage(index, pin) ?? pin).id : findObservedImage(index, service.image)?.id;
  if (id === undefined || id === container.imageId) return null;
  const deployed = applied?.images?.[service.name];
  const oldDigest = deployed?.id === container.imageId ? deployed.digest : null;
  // Digests are what a registry shows, but a digest must not be compared with an ID.
  const [from, to] = oldDigest && pin?.digest ? [oldDigest, pin.digest] : [null, null];
  return {
    cause: !pin || (images?.updates[service.name] && !images.isRollback) ? 'image-moved' : 'image-differs',
    detail: `${formatImage({ id: container.imageId, digest: from })} → ${formatImage({ id, digest: to })}`,
  };
}
