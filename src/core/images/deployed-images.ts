// Lists the images of a deployed stack, starting with those that say most about its version.
import type { Applied } from '../state/applied.ts';
import { formatImage, type ImagePins } from '../state/image-pin.ts';

export interface DeployedImage {
  readonly image: string;
  /** The abbreviated digest or ID. Absent if the deploy did not record it. */
  readonly digest?: string;
}

/**
 * The images that the last deploy changed come first, and then those that most services share. Built images are left out,
 * because the commit is their version.
 */
export function listDeployedImages(
  { desired, images = {} }: Applied,
  previous: ImagePins = {},
): readonly DeployedImage[] {
  const pulled = desired.services.filter(({ name }) => images[name]?.build === undefined);
  return [...Map.groupBy(pulled, ({ image }) => image)]
    .map(([image, services]) => ({
      image,
      pin: images[services[0]?.name ?? ''],
      users: services.length,
      isChanged: services.some(({ name }) => images[name]?.id !== previous[name]?.id),
    }))
    .sort((a, b) => Number(b.isChanged) - Number(a.isChanged) || b.users - a.users)
    .map(({ image, pin }) => ({ image, ...(pin && { digest: formatImage(pin) }) }));
}
