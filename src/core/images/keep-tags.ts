// Defines the keep tag, an extra tag that stops the engine from deleting an image that Windlass still needs. The
// containerd store deletes an image when a build takes its last tag, and `docker image prune` deletes any without a tag.
import { digestParts } from '../render/content-digests.ts';
import { formatImage } from '../state/image-pin.ts';
import { LABELS } from '../state/labels.ts';
import type { ObservedImage } from '../state/observed.ts';
import { getRepository } from './pins.ts';

const REPOSITORY = 'windlass-kept';

/** The state's salt tells the controllers that share an engine apart, so that none removes the tags of another. */
export const getKeepTagPrefix = (salt: string): string => `${REPOSITORY}:${digestParts(REPOSITORY, salt).slice(0, 8)}-`;

export const toKeepTag = (salt: string, id: string): string =>
  getKeepTagPrefix(salt) + formatImage({ id, digest: null });

export const isKeepTag = (name: string): boolean => name.startsWith(`${REPOSITORY}:`);

/**
 * Sets the keep tags apart from an image's names. The containerd store lists the digest under only one of those names,
 * which may be the keep tag's. Unless the image was built here, its digest then goes back to the names of its own tags.
 */
export function separateKeepTags(image: ObservedImage): ObservedImage {
  const keepTags = image.tags.filter(isKeepTag);
  if (keepTags.length === 0) return image;
  const tags = image.tags.filter((tag) => !isKeepTag(tag));
  const repositories = LABELS.build in image.labels ? [] : tags.filter((tag) => !tag.includes('@')).map(getRepository);
  const digests = image.digests.flatMap((digest) =>
    digest.startsWith(`${REPOSITORY}@`) ? repositories.map((repository) => `${repository}@${image.id}`) : digest,
  );
  return { ...image, tags, digests: [...new Set(digests)], keepTags };
}

/**
 * Whether a needed image should get a keep tag. A pulled image in the classic store survives the move of its tag, and so
 * gets one only afterwards. The containerd store is recognized by a digest that is also the image's ID.
 */
export const isAtRisk = ({ id, tags, digests, labels }: ObservedImage): boolean =>
  tags.length === 0 || LABELS.build in labels || digests.some((digest) => digest.endsWith(`@${id}`));
