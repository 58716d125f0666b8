// Gives images the keep tag of this controller. The clean-up of old images removes the tag once nothing needs the image.
import { findObservedImage, type ObservedIndex } from '../../core/diff/observed-index.ts';
import { Fault, ignoreCodes } from '../../core/fault.ts';
import { getKeepTagPrefix, isAtRisk, toKeepTag } from '../../core/images/keep-tags.ts';
import { findPinnedImage, observeImages } from '../../core/images/pins.ts';
import type { ObservedImage } from '../../core/state/observed.ts';
import type { Dependencies } from '../dependencies.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';

const getKeepTag = ({ state }: Dependencies, id: string): string => toKeepTag(state.controller.salt.get() ?? '', id);

/** Returns this controller's keep tag, if the image has it. */
export const findKeepTag = ({ state }: Dependencies, { keepTags }: ObservedImage): string | undefined =>
  keepTags?.find((tag) => tag.startsWith(getKeepTagPrefix(state.controller.salt.get() ?? '')));

export const findImages = (index: ObservedIndex, names: Iterable<string>): readonly ObservedImage[] =>
  [...names].flatMap((name) => findObservedImage(index, name) ?? []);

/** Call this with the `deps` of the images' node. An image that has been removed meanwhile is skipped. */
export async function keepImages(
  deps: Dependencies,
  images: Iterable<ObservedImage>,
  signal: AbortSignal,
): Promise<void> {
  for (const image of new Set(images))
    if (isAtRisk(image) && !image.keepTags?.includes(getKeepTag(deps, image.id)))
      await deps.engine.tagImage(image.id, getKeepTag(deps, image.id), signal).catch(ignoreCodes('IMAGE_MISSING'));
}

/**
 * Takes the keep tag from an image that Windlass may not delete. The engine deletes an image when its last tag is removed,
 * but not when that tag moves. So a last tag first moves to the image of a container, and stays if there is none.
 */
export async function dropKeepTag(
  deps: Dependencies,
  index: ObservedIndex,
  image: ObservedImage,
  signal: AbortSignal,
): Promise<void> {
  const keepTag = findKeepTag(deps, image);
  if (!keepTag) return;
  if (image.tags.length === 0) {
    const usedIds = index.observed.containers.map(({ imageId }) => imageId);
    const carrier = findImages(index, usedIds).find(({ tags, keepTags }) => tags.length > 0 || keepTags);
    if (!carrier) return;
    await deps.engine.tagImage(carrier.id, keepTag, signal);
  }
  await deps.engine.removeImage(keepTag, signal);
}

/**
 * Keeps the images that a deploy has started, and those that it has replaced. A refusal is only noted, because the
 * services run and the clean-up tries again.
 */
export async function keepDeployedImages(
  deps: Dependencies,
  { resolved, images, applied, index }: EvaluatedStack,
  ctx: { readonly signal: AbortSignal; note(line: string): void },
): Promise<void> {
  const pins = [observeImages(resolved.desired, images.pins, index), applied?.images ?? {}].flatMap(Object.values);
  try {
    await keepImages(
      deps,
      pins.flatMap((pin) => findPinnedImage(index, pin) ?? []),
      ctx.signal,
    );
  } catch (error) {
    if (!(error instanceof Fault && error.code === 'ENGINE_REFUSED')) throw error;
    ctx.note(`warning: cannot tag the images that rollbacks and backups need: ${error.message}`);
  }
}
