// Decides which image each Swarm service runs. The nodes pull for themselves, so a service is pinned to an exact image
// by its registry digest, which is also the pin's `id`. A service whose image is in no registry is not pinned, and each
// node runs what its own tag points to.
import { getRepository, isSameReference } from '../images/pins.ts';
import { findUpdates, type ImageInput } from '../images/select-images.ts';
import type { Desired, DesiredService } from '../state/desired.ts';
import type { ImagePin, ImagePins, ImageSelection } from '../state/image-pin.ts';
import type { ObservedSwarm } from './objects.ts';
import { findService } from './stack-objects.ts';

export function splitImage(image: string): { readonly name: string; readonly digest: string | undefined } {
  const [name = '', digest] = image.split('@');
  return { name, digest };
}

export const createDigestPin = (reference: string, digest: string): ImagePin => ({
  reference,
  id: digest,
  digest: `${getRepository(reference)}@${digest}`,
});

/**
 * Whether a service's image is the declared one. Without a pin any digest is accepted, because `docker stack deploy`
 * and Windlass both append one.
 */
export function runsImage(image: string, declared: string, pin: ImagePin | undefined): boolean {
  if (declared.includes('@')) return isSameReference(image, declared);
  const { name, digest } = splitImage(image);
  return isSameReference(name, declared) && (pin === undefined || pin.id === digest);
}

export function selectSwarmImages(input: ImageInput): ImageSelection {
  const pins: Record<string, ImagePin> = {};
  const updates: Record<string, ImagePin> = {};
  const skipped = new Set<string>();
  for (const service of input.desired.services) {
    const current = keepIfApplicable(service, input.applied?.images?.[service.name]);
    const pin =
      findArchivedPin(input, service) ??
      keepIfApplicable(service, input.rollback?.[service.name]) ??
      (current && selectSuccessor(input, service, current));
    if (!pin) continue;
    pins[service.name] = pin;
    if (current && pin.id !== current.id) updates[service.name] = pin;
    else if (input.rejected.includes(input.registry[service.name]?.pin.id ?? '')) skipped.add(service.image);
  }
  return { pins, updates, isRollback: input.rollback !== undefined, skipped: [...skipped] };
}

/** Lists the deployed services that run a bare tag, as after `docker stack deploy --resolve-image never`. */
export const listUnpinnedServices = ({ desired, applied }: ImageInput): readonly string[] =>
  desired.services
    .filter(
      ({ name, image }) =>
        !image.includes('@') &&
        !applied?.images?.[name]?.digest &&
        applied?.desired.services.some((old) => old.name === name && old.image === image),
    )
    .map(({ name }) => name);

/**
 * Returns the recorded image if it has a registry digest and still matches the service's `image`. The pin is rebuilt
 * from that digest, because one recorded under Compose has a local image ID, which a node cannot pull.
 */
const keepIfApplicable = (
  service: DesiredService,
  pin: Pick<ImagePin, 'reference' | 'digest'> | undefined,
): ImagePin | undefined =>
  pin?.digest &&
  isSameReference(pin.reference, service.image) &&
  getRepository(pin.digest) === getRepository(service.image)
    ? createDigestPin(service.image, splitImage(pin.digest).digest ?? '')
    : undefined;

function findArchivedPin({ archived }: ImageInput, service: DesiredService): ImagePin | undefined {
  const image = archived?.images.find((candidate) => candidate.service === service.name);
  return image && keepIfApplicable(service, image);
}

function selectSuccessor(input: ImageInput, service: DesiredService, current: ImagePin): ImagePin | undefined {
  if (!input.updates || input.rollback) return current;
  const { found, begun } = findUpdates(input, service, current, (pin) => keepIfApplicable(service, pin));
  return begun ?? found ?? current;
}

/** Returns the images that the services of a converged stack are pinned to. */
export function observeSwarmImages(desired: Desired, swarm: ObservedSwarm): ImagePins {
  const pins: Record<string, ImagePin> = {};
  for (const { name, image } of desired.services) {
    const running = findService(swarm, desired.project, name)?.Spec.TaskTemplate.ContainerSpec.Image ?? '';
    const { digest } = splitImage(running);
    if (digest) pins[name] = createDigestPin(image, digest);
  }
  return pins;
}
