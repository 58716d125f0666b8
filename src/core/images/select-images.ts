// Decides which image each service should run. A service keeps its deployed image until something asks for another.

import { listProjectContainers } from '../diff/containers.ts';
import { diffFields } from '../diff/fields.ts';
import { findChangedMounts } from '../diff/mounts.ts';
import { findObservedImage } from '../diff/observed-index.ts';
import type { Attempt } from '../state/applied.ts';
import type { DesiredService } from '../state/desired.ts';
import type { ImagePin, ImagePins, ImageSelection, RegistryUpdate } from '../state/image-pin.ts';
import { LABELS } from '../state/labels.ts';
import { findAdoptedImage, type TakeoverInput } from './adopted-images.ts';
import { type ArchivedImages, pinArchivedImage } from './archived-images.ts';
import { createPin, findBuildDigest, findPinnedImage, isSameReference, readAppliedImages } from './pins.ts';

/** Without any option, the deployed images are kept, as a heal requires. */
export interface ImageOptions {
  /**
   * - `automatic`: takes what a registry check found, and continues the update of an unfinished deploy.
   * - `manual`: takes what a registry check found, and tags that moved on the engine.
   */
  readonly updates?: 'automatic' | 'manual';
  /** The images that a rollback returns to. They take precedence over updates. */
  readonly rollback?: ImagePins | undefined;
  /** The images that a restore returns to. They take precedence over all others. */
  readonly archived?: ArchivedImages | undefined;
  /** Runs an earlier build of the same inputs, if the engine still has it, instead of building again. */
  readonly reusesBuilds?: boolean;
}

export interface ImageInput extends ImageOptions, TakeoverInput {
  readonly attempt: Attempt | null;
  /**
   * By service, the newer image that a registry check has found. Empty unless the stack has opted in to image updates.
   */
  readonly registry: Readonly<Record<string, RegistryUpdate>>;
  /** The IDs of the images that were rolled back. */
  readonly rejected: readonly string[];
}

export function selectImages(input: ImageInput): ImageSelection {
  const { desired, applied, index } = input;
  const deployed = applied ? readAppliedImages(applied, index) : {};
  const pins: Record<string, ImagePin> = {};
  const updates: Record<string, ImagePin> = {};
  const skipped = new Set<string>();
  for (const service of desired.services) {
    const current = keepIfApplicable(input, service, deployed[service.name]);
    const target = keepIfApplicable(input, service, input.rollback?.[service.name]);
    const pin =
      (input.archived && pinArchivedImage(input.archived, desired, service, index)) ??
      (target && (current || isObtainable(input, target))
        ? target
        : current
          ? selectSuccessor(input, service, current)
          : (findAdoptedImage(input, service) ?? findEarlierBuild(input, service)));
    if (!pin) continue;
    pins[service.name] = pin;
    if (current && pin.id !== current.id) updates[service.name] = pin;
    else if (current && isNewestRejected(input, service, current)) skipped.add(service.image);
  }
  return { pins, updates, isRollback: input.rollback !== undefined, skipped: [...skipped] };
}

function keepIfApplicable(input: ImageInput, service: DesiredService, pin: ImagePin | undefined): ImagePin | undefined {
  if (!pin || !isSameReference(pin.reference, service.image)) return undefined;
  if (pin.build !== findBuildDigest(input.desired, service)) return undefined;
  // A built image that was pruned can only be built again, from the same inputs.
  return pin.build === undefined || isObtainable(input, pin) ? pin : undefined;
}

const isObtainable = ({ index, desired }: ImageInput, pin: ImagePin): boolean =>
  pin.digest !== null ||
  findPinnedImage(index, pin) !== undefined ||
  listProjectContainers(index, desired.project).some((container) => container.imageId === pin.id);

/**
 * Chooses the image for a service that runs `current`: the same one, or an update. Returns undefined if the service is
 * to run whatever its tag points to.
 */
function selectSuccessor(input: ImageInput, service: DesiredService, current: ImagePin): ImagePin | undefined {
  const { updates } = input;
  if (!updates || input.rollback) return current;
  const { found, begun } = findUpdates(input, service, current, (pin) => keepIfApplicable(input, service, pin));
  if (begun) return begun;
  const moved = findMovedTag(input, service, current);
  if (updates === 'manual' && moved && moved.id !== found?.id && moved.id !== found?.staleTagId) return moved;
  if (found) return found;
  if (isPulledAgain(input, service) || (moved && isRedefined(input, service))) return undefined;
  return updates === 'manual' && !isObtainable(input, current) ? undefined : current;
}

/** `found` is what a registry check has found, and `begun` the image of an unfinished update, which takes precedence. */
export function findUpdates(
  { updates, attempt, rejected, registry }: ImageInput,
  service: DesiredService,
  current: ImagePin,
  keepApplicable: (pin: ImagePin | undefined) => ImagePin | undefined,
): { readonly found: ImagePin | undefined; readonly begun?: ImagePin } {
  const finding = registry[service.name];
  const isUsable = finding?.replaces === current.id && !rejected.includes(finding.pin.id);
  const found = isUsable ? keepApplicable(finding.pin) : undefined;
  if (updates !== 'automatic' || !attempt || attempt.operation === 'rollback') return { found };
  // The hooks of the unfinished update may have migrated data for its image. That image therefore stays the target,
  // unless it was rolled back or a later registry check has found another.
  const begun = keepApplicable(attempt.imageUpdates?.[service.name]);
  const isReplaced = found && finding && finding.foundAtMs > attempt.startedAtMs;
  return begun && !isReplaced && !rejected.includes(begun.id) ? { found, begun } : { found };
}

function findMovedTag(input: ImageInput, service: DesiredService, current: ImagePin): ImagePin | undefined {
  const { index, desired, rejected } = input;
  const image = findObservedImage(index, service.image);
  if (!image || image === findPinnedImage(index, current) || image.id === current.id) return undefined;
  if ([current.staleTagId, current.adoptedTagId, ...rejected].includes(image.id)) return undefined;
  // After a failed deploy or a rollback, the tag of a built image points to the build of another revision.
  if (current.build !== undefined && image.labels[LABELS.build] !== current.build) return undefined;
  return createPin(desired, service, image.id, index);
}

function isNewestRejected(
  { registry, index, rejected }: ImageInput,
  service: DesiredService,
  current: ImagePin,
): boolean {
  const newest = registry[service.name]?.pin.id ?? findObservedImage(index, service.image)?.id ?? current.id;
  return newest !== current.id && rejected.includes(newest);
}

function isRedefined({ applied }: ImageInput, service: DesiredService): boolean {
  const before = applied?.desired.services.find(({ name }) => name === service.name);
  return !before || diffFields(before, service).length > 0 || findChangedMounts(before, service).length > 0;
}

/** `pull_policy: always` pulls when its service changes, and the services that share the image stay on one version. */
const isPulledAgain = (input: ImageInput, { image }: DesiredService): boolean =>
  input.desired.services.some(
    (service) =>
      service.pullPolicy === 'always' && isSameReference(service.image, image) && isRedefined(input, service),
  );

function findEarlierBuild({ reusesBuilds, desired, index }: ImageInput, service: DesiredService): ImagePin | undefined {
  const build = reusesBuilds ? findBuildDigest(desired, service) : undefined;
  if (!build || findObservedImage(index, service.image)?.labels[LABELS.build] === build) return undefined;
  // An image with a tag of its own only inherited the label from its base.
  const image = index.observed.images.find(({ labels, tags }) => labels[LABELS.build] === build && tags.length === 0);
  return image && createPin(desired, service, image.id, index);
}
