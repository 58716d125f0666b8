// Keeps a service on the pulled image that a takeover finds it running, because the tag may have moved to a version
// that would migrate the data.
import { listProjectContainers } from '../diff/containers.ts';
import { findObservedImage, type ObservedIndex } from '../diff/observed-index.ts';
import type { Applied } from '../state/applied.ts';
import type { Desired, DesiredService } from '../state/desired.ts';
import type { ImagePin } from '../state/image-pin.ts';
import type { ObservedContainer } from '../state/observed.ts';
import { createPin, findBuildDigest, isSameReference } from './pins.ts';

export interface TakeoverInput {
  readonly desired: Desired;
  readonly index: ObservedIndex;
  readonly applied: Applied | null;
  /** The record of a first deploy that has begun. It has the images of the containers that were replaced since. */
  readonly installing?: Applied | null;
}

export const wasDeployed = (applied: Applied | null, service: string): boolean =>
  applied?.desired.services.some(({ name }) => name === service) ?? false;

export function findAdoptedImage(
  { desired, index, applied, installing }: TakeoverInput,
  service: DesiredService,
): ImagePin | undefined {
  if (wasDeployed(applied, service.name) || findBuildDigest(desired, service) !== undefined) return undefined;
  const isForeign = ({ workingDir }: ObservedContainer): boolean => workingDir !== desired.projectDir;
  // Without any record, Windlass's own containers are taken over too: the state was lost.
  const containers = listProjectContainers(index, desired.project)
    .filter(
      (container) => (isForeign(container) || !(applied ?? installing)) && !wasDeployed(applied, container.service),
    )
    .filter(({ image, detail }) => isSameReference(detail?.imageName ?? image, service.image))
    .toSorted((a, b) => Number(b.state === 'running') - Number(a.state === 'running') || b.createdAtMs - a.createdAtMs);
  const own = containers.find((container) => container.service === service.name);
  const begun = installing?.images?.[service.name];
  if (!own && begun?.adoptedTagId !== undefined && isSameReference(begun.reference, service.image)) return begun;
  // A service without a container, such as a migration, gets the version of the others that share its tag.
  const container = own ?? containers[0];
  if (!container) return undefined;
  const adoptedTagId = findObservedImage(index, service.image)?.id ?? container.imageId;
  return { ...createPin(desired, service, container.imageId, index), adoptedTagId };
}
