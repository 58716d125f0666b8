// Defines the keep tag, an extra tag that stops the engine from deleting an image that Windlass still needs. The
// containerd store deletes an image when a build takes its last tag, and `docker image prune` deletes any without a tag.
import { digestParts } from '../render/content-digests.ts';
import { formatImage } from '../state/image-pin.ts';
import { LABELS } from '../state/labels.ts';
import type { ObservedImage } from '../state/observed.ts';

const REPOSITORY = 'windlass-kept';

/** The state's salt tells the controllers that share an engine apart, so that none removes the tags of another. */
export const getKeepTagPrefix = (salt: string): string => `${REPOSITORY}:${digestParts(REPOSITORY, salt).slice(0, 8)}-`;

export const toKeepTag = (salt: string, id: string): string =>
  getKeepTagPrefix(salt) + formatImage({ id, digest: null });

export const isKeepTag = (name: string): boolean => name.startsWith(`${REPOSITORY}:`);

/** Sets the keep tags apart from an image's names. The containerd store also lists a digest for them, which no registry has. */
export function separateKeepTags(image: ObservedImage): ObservedImage {
  const keepTags = image.tags.filter(isKeepTag);
  if (keepTags.length === 0) return image;
  return {
    ...image,
    tags: image.tags.filter((tag) => !isKeepTag(tag)),
    digests: image.digests.filter((digest) => !digest.startsWith(`${REPOSITORY}@`)),
    keepTags,
  };
}

/**
 * Whether a needed image should get a keep tag. A pulled image in the classic store survives the move of its tag, and so
 * gets one only afterwards. The containerd store is recognized by a digest that is also the image's ID.
 */
export const isAtRisk = ({ id, tags, digests, labels }: ObservedImage): boolean =>
  tags.length === 0 || LABELS.build in labels || digests.some((digest) => digest.endsWith(`@${id}`));
