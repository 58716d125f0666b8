// Lists the images that must be pulled or built before a diff can be applied.

import type { StackDiff } from '../diff/change.ts';
import { findObservedImage, type ObservedIndex } from '../diff/observed-index.ts';
import { Fault } from '../fault.ts';
import type { Desired, DesiredService } from '../state/desired.ts';
import { formatImage, type ImagePin, type ImagePins, type ImageSelection } from '../state/image-pin.ts';
import { LABELS } from '../state/labels.ts';
import { listSettings, readPlatform } from '../state/service-fields.ts';
import { listServiceMounts } from '../state/service-mounts.ts';
import { findBuilder, findPinnedImage } from './pins.ts';

export interface RequiredImages {
  /** The platform to pull for, by image. */
  readonly pull: ReadonlyMap<string, string | undefined>;
  readonly build: readonly DesiredService[];
}

const getsNewContainer = ({ changes }: StackDiff, name: string): boolean =>
  changes.some(({ service, repair }) => service === name && (repair === 'create' || repair === 'recreate'));

/**
 * Stops requiring the exact image for each service that needs a new container but whose image is gone. The containerd
 * store deletes an image when a build takes its tag, even while containers run it, so it must be built again. A pull
 * does the same, which the review of a takeover reports as a loss. Returns null if there is no such service.
 */
export function unpinLostBuilds(
  images: ImageSelection,
  diff: StackDiff,
  index: ObservedIndex,
  isTakeover = false,
): ImageSelection | null {
  const isLost = ([service, pin]: readonly [string, ImagePin]): boolean =>
    (pin.build !== undefined || (pin.adoptedTagId !== undefined && isTakeover)) &&
    !findPinnedImage(index, pin) &&
    getsNewContainer(diff, service);
  if (!Object.entries(images.pins).some(isLost)) return null;
  const omitLost = (pins: ImagePins): ImagePins =>
    Object.fromEntries(Object.entries(pins).filter((pin) => !isLost(pin)));
  return { ...images, pins: omitLost(images.pins), updates: omitLost(images.updates) };
}

/** `pulled` holds what this deploy has pulled already, so that `pull_policy: always` pulls only once. */
export function listRequiredImages(
  { desired, diff, pins }: { readonly desired: Desired; readonly diff: StackDiff; readonly pins: ImagePins },
  index: ObservedIndex,
  pulled: ReadonlySet<string>,
): RequiredImages {
  const pull = new Map<string, string | undefined>();
  const build = new Set<DesiredService>();
  const requireImage = (service: DesiredService, image: string, builder: DesiredService | undefined): void => {
    const local = findObservedImage(index, image);
    if (builder) build.add(builder);
    else if (!local && service.pullPolicy === 'never')
      throw new Fault('IMAGE_MISSING', `image ${image} is not on the engine and its pull_policy is never`, {
        data: { image, service: service.name },
      });
    else if (!local || (service.pullPolicy === 'always' && diff.situation !== 'drift' && !pulled.has(image)))
      pull.set(image, readPlatform(service));
  };
  for (const service of desired.services) {
    if (!getsNewContainer(diff, service.name)) continue;
    const pin = pins[service.name];
    if (!pin) requireImage(service, service.image, service.build ? service : findBuilder(desired, service.image));
    else if (!findPinnedImage(index, pin)) pull.set(requireDigest(service, pin), readPlatform(service));
    for (const image of listAuxiliaryImages(service)) {
      // A hook with the image of its service runs the service's pin.
      if (image === service.image && !hasImageMount(service, image)) continue;
      const builder = findBuilder(desired, image);
      if (builder || !findObservedImage(index, image)) requireImage(service, image, builder);
    }
  }
  return { pull, build: listOutdatedBuilds(desired, build, index) };
}

/** Lists those of the `builders` and of their bases whose tag does not point to a build of the current inputs. */
export function listOutdatedBuilds(
  desired: Desired,
  builders: Iterable<DesiredService>,
  index: ObservedIndex,
): DesiredService[] {
  const isOutdated = ({ image, build }: DesiredService): boolean =>
    findObservedImage(index, image)?.labels[LABELS.build] !== build?.digest;
  const outdated = new Set([...builders].filter(isOutdated));
  // Iterating over a set also visits what is added meanwhile.
  for (const { build } of outdated)
    for (const base of desired.services) if (build?.bases?.includes(base.name) && isOutdated(base)) outdated.add(base);
  return [...outdated];
}

/** Groups builds so that each follows its bases. Compose would build them all at once, and `FROM` would find an old image. */
export function orderBuilds(services: readonly DesiredService[]): (readonly DesiredService[])[] {
  const waits = ({ build }: DesiredService): boolean => services.some(({ name }) => build?.bases?.includes(name));
  const { now = [], later = [] } = Object.groupBy(services, (service) => (waits(service) ? 'later' : 'now'));
  return now.length === 0 ? [] : [now, ...orderBuilds(later)];
}

function requireDigest(service: DesiredService, pin: ImagePin): string {
  if (pin.digest !== null && service.pullPolicy !== 'never') return pin.digest;
  throw new Fault(
    'IMAGE_MISSING',
    `image ${formatImage({ ...pin, digest: null })} of service ${service.name} is no longer on the engine and cannot be pulled; ${formatLostImageHelp(service.image)}`,
    { data: { image: pin.id, service: service.name } },
  );
}

/** A heal insists on the deployed image, and only `apply` takes another one under the same tag. */
export const formatLostImageHelp = (tag: string): string =>
  `load it again, or run \`windlass apply\` to deploy what ${tag} points to now`;

const hasImageMount = (service: DesiredService, image: string): boolean =>
  listServiceMounts(service).some((mount) => mount.kind === 'image' && mount.name === image);

/** Lists the images of `pre_start` hooks and `type: image` mounts, which Compose needs only after it stops a container. */
export const listAuxiliaryImages = (service: DesiredService): readonly string[] => [
  ...listSettings(service, /^pre_start\./),
  ...listServiceMounts(service).flatMap((mount) => (mount.kind === 'image' ? mount.name : [])),
];
