// Creates image pins from the observed and applied state, and finds the name by which the engine knows a pinned image.
// A pin identifies the exact image that a service runs, whatever its tag points to now.
import { listProjectContainers } from '../diff/containers.ts';
import { findObservedImage, normalizeImageTag, type ObservedIndex } from '../diff/observed-index.ts';
import type { Applied } from '../state/applied.ts';
import type { Desired, DesiredService } from '../state/desired.ts';
import type { ImagePin, ImagePins } from '../state/image-pin.ts';

export const isSameReference = (a: string, b: string): boolean => normalizeImageTag(a) === normalizeImageTag(b);

export const getRepository = (reference: string): string => normalizeImageTag(reference).replace(/@.*$|:[^:/]*$/, '');

/** Finds the service that builds an image. A worker often runs the image that another service builds. */
export const findBuilder = (desired: Desired, reference: string): DesiredService | undefined =>
  desired.services.find((service) => service.build && isSameReference(service.image, reference));

export const findBuildDigest = (desired: Desired, service: DesiredService): string | undefined =>
  (service.build ?? findBuilder(desired, service.image)?.build)?.digest;

export function createPin(desired: Desired, service: DesiredService, id: string, index: ObservedIndex): ImagePin {
  const build = findBuildDigest(desired, service);
  // The containerd store gives a built image a digest too, which no registry knows.
  if (build !== undefined) return { reference: service.image, build, id, digest: null };
  const { digests = [], builtAtMs } = findObservedImage(index, id) ?? {};
  const digest =
    digests.find((candidate) => isSameReference(candidate, service.image)) ??
    digests.find((candidate) => getRepository(candidate) === getRepository(service.image)) ??
    digests[0];
  return { reference: service.image, id, digest: digest ?? null, ...(builtAtMs ? { builtAtMs } : {}) };
}

/** Returns the images of the last successful deploy. */
export function readAppliedImages(applied: Applied, index: ObservedIndex): ImagePins {
  if (applied.images) return applied.images;
  // A record from an older version holds only what the tags pointed to. The image of a container from that deploy is
  // the better evidence.
  const containers = listProjectContainers(index, applied.project);
  const pins: Record<string, ImagePin> = {};
  for (const service of applied.desired.services) {
    const tagged = applied.imageIds[service.name];
    const running = containers
      .filter((container) => container.service === service.name && container.configHash === service.hash)
      .map((container) => container.imageId);
    const id = running.find((candidate) => candidate === tagged) ?? running[0] ?? tagged;
    if (id && (running.length > 0 || findObservedImage(index, id)))
      pins[service.name] = createPin(applied.desired, service, id, index);
  }
  return pins;
}

/** Returns the images that a converged stack runs. A service without a pin got whatever its tag pointed to. */
export function observeImages(desired: Desired, pins: ImagePins, index: ObservedIndex): ImagePins {
  const containers = listProjectContainers(index, desired.project);
  const images: Record<string, ImagePin> = {};
  for (const service of desired.services) {
    const id =
      containers.find((container) => container.service === service.name)?.imageId ??
      findObservedImage(index, service.image)?.id;
    const pin = pins[service.name] ?? (id ? createPin(desired, service, id, index) : undefined);
    if (pin) images[service.name] = pin;
  }
  return images;
}

/** The ID of a pinned image can differ after it is pulled again, if the engine's image store was replaced. */
export const findPinnedImage = (index: ObservedIndex, pin: ImagePin) =>
  findObservedImage(index, pin.id) ?? (pin.digest === null ? undefined : findObservedImage(index, pin.digest));

/** Returns the most readable name that selects the pinned image: its tag, its digest or its ID. */
export function namePinnedImage(index: ObservedIndex, pin: ImagePin): string {
  const image = findPinnedImage(index, pin);
  if (!image) return pin.digest ?? pin.id;
  return [pin.reference, pin.digest].find((name) => name && findObservedImage(index, name) === image) ?? image.id;
}
