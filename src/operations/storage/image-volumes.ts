// Reads the volumes that images declare. An image that is not pulled yet is unknown, so the deploy looks again before it
// replaces a container.
import { findObservedImage } from '../../core/diff/observed-index.ts';
import type { ImagePin } from '../../core/state/image-pin.ts';
import { isSameLocation } from '../../core/storage/location.ts';
import { type ImageLayout, listMovedUses } from '../../core/storage/moved-data.ts';
import type { Use } from '../../core/storage/uses.ts';
import type { Dependencies } from '../dependencies.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';
import { createLocator } from './swarm-nodes.ts';

const IMAGE_TIMEOUT_MS = 30_000;

/**
 * Returns the name under which the engine finds a service's recorded image. For a Swarm stack the record has a registry
 * digest in place of the image ID, and the engine finds a digest only together with its repository.
 */
const getReference = (pin: ImagePin | undefined): string | undefined =>
  pin?.digest?.endsWith(`@${pin.id}`) ? pin.digest : pin?.id;

const getNewImage = ({ images, resolved }: EvaluatedStack, service: string): string | undefined =>
  getReference(images.pins[service]) || resolved.desired.services.find(({ name }) => name === service)?.image;

/**
 * Returns the image that a service ran before the deploy. The deployed record takes precedence over the container,
 * which has the rejected image after a failed update.
 */
const getOldImage = ({ applied, index }: EvaluatedStack, { service, container }: Use): string | undefined =>
  getReference(applied?.images?.[service]) ||
  applied?.desired.services.find(({ name }) => name === service)?.image ||
  index.observed.containers.find(({ id }) => id === container)?.imageId;

async function readLayout({ engine }: Dependencies, image: string | undefined): Promise<ImageLayout | undefined> {
  if (!image) return undefined;
  const signal = AbortSignal.timeout(IMAGE_TIMEOUT_MS);
  try {
    const volumes = await engine.listImageVolumes(image, signal);
    return { volumes, environment: (await engine.readImageDefaults(image, signal)).environment };
  } catch {
    return undefined;
  }
}

export const readImageVolumes = async (
  deps: Dependencies,
  evaluated: EvaluatedStack,
  service: string,
): Promise<readonly string[] | undefined> => (await readLayout(deps, getNewImage(evaluated, service)))?.volumes;

/**
 * Lists the mounts in which a service's new image no longer keeps its data. `ending` are the mounts of the containers
 * that the deploy replaces, and `after` are all mounts after the deploy.
 */
export async function findMovedUses(
  deps: Dependencies,
  evaluated: EvaluatedStack,
  ending: readonly Use[],
  after: readonly Use[],
): Promise<readonly Use[]> {
  const { index } = evaluated;
  const moved: Use[] = [];
  for (const [service, own] of Map.groupBy(ending, (use) => use.service)) {
    const next = after.filter((use) => use.service === service);
    const uses = own.filter(
      (use) =>
        use.isWritable &&
        next.some(({ target, location }) => target === use.target && isSameLocation(location, use.location)),
    );
    const [oldImage, newImage] = [getOldImage(evaluated, own[0]!), getNewImage(evaluated, service)];
    if (!uses[0] || !newImage || newImage === oldImage || findObservedImage(index, newImage)?.id === oldImage) continue;
    const host = await createLocator(deps, index)(uses[0].location);
    const [old, now] = host ? await Promise.all([readLayout(host, oldImage), readLayout(host, newImage)]) : [];
    if (old && now)
      moved.push(
        ...listMovedUses(
          await evaluated.resolved.project(),
          service,
          { uses, mounted: next.map(({ target }) => target) },
          old,
          now,
        ),
      );
  }
  return moved;
}
