// Finds the images that something other than Windlass has started on a service's data, such as Watchtower or a
// `docker compose up` in the old checkout. Such an image may have migrated the data.
import { isCacheOrIndex, isServerImage } from '../databases/products.ts';
import { listProjectContainers } from '../diff/containers.ts';
import { findObservedImage, type ObservedIndex } from '../diff/observed-index.ts';
import type { Desired, DesiredService } from '../state/desired.ts';
import type { ImagePin } from '../state/image-pin.ts';
import { LABELS } from '../state/labels.ts';
import { createDigestPin, runsImage, splitImage } from '../swarm/images.ts';
import { findService, listTasks } from '../swarm/stack-objects.ts';
import { createPin, findPinnedImage, isSameReference } from './pins.ts';

/** Builders of reproducible images give them all a fixed date before this one. */
const MIN_BUILD_TIME_MS = Date.UTC(2000, 0, 2);

export interface StartedImage {
  /** Its `reference` is the name under which it was started. */
  readonly pin: ImagePin;
  readonly isRecorded: boolean;
  /** False if the container comes from another folder than the stack's, so that Windlass cannot have created it. */
  readonly mayBeOwn: boolean;
  /** When the container was created. Set only if it has the deployed definition, as a container from Watchtower does. */
  readonly createdAtMs?: number;
}

/** Lists the images of the service's containers that have started, whether or not they still run. */
export function listStartedImages(
  desired: Desired,
  service: DesiredService,
  recorded: ImagePin | undefined,
  index: ObservedIndex,
): readonly StartedImage[] {
  if (desired.swarm) return listTaskImages(desired, service, recorded, index);
  if (!recorded) return [];
  const recordedIds = [recorded.id, findPinnedImage(index, recorded)?.id];
  return listProjectContainers(index, desired.project)
    .filter((container) => container.service === service.name && container.state !== 'created')
    .map(({ image, imageId, detail, workingDir, configHash, createdAtMs }) => {
      const isRebuilt = recorded.build && findObservedImage(index, imageId)?.labels[LABELS.build] === recorded.build;
      const isRecorded = recordedIds.includes(imageId) || Boolean(isRebuilt);
      const pin = isRecorded
        ? recorded
        : createPin(desired, { ...service, image: detail?.imageName ?? image }, imageId, index);
      return {
        pin,
        isRecorded,
        mayBeOwn: workingDir === desired.projectDir,
        ...(configHash === service.hash && { createdAtMs }),
      };
    });
}

function listTaskImages(
  { project }: Desired,
  service: DesiredService,
  recorded: ImagePin | undefined,
  index: ObservedIndex,
): readonly StartedImage[] {
  const { swarm } = index.observed;
  const running = swarm && findService(swarm, project, service.name);
  if (!swarm || !running) return [];
  const image = running.Spec.TaskTemplate.ContainerSpec.Image ?? '';
  const hasStarted = listTasks(swarm, running).some(
    ({ Spec, Status }) => Spec.ContainerSpec.Image === image && Status.ContainerStatus?.ContainerID,
  );
  if (!hasStarted) return [];
  const { name, digest } = splitImage(image);
  const pin = digest ? createDigestPin(name, digest) : { reference: name, id: name, digest: null };
  const isRecorded = runsImage(image, service.image, recorded) || (digest !== undefined && digest === recorded?.id);
  return [{ pin, isRecorded, mayBeOwn: true }];
}

/** Returns when the image was built, or undefined if that cannot be told. */
export function findBuildTime(index: ObservedIndex, pin: ImagePin | undefined): number | undefined {
  const builtAtMs = pin && (findPinnedImage(index, pin)?.builtAtMs ?? pin.builtAtMs);
  return builtAtMs !== undefined && builtAtMs > MIN_BUILD_TIME_MS ? builtAtMs : undefined;
}

/**
 * Whether a version of the service can change data: its own, or that of a database which it depends on. Services that
 * share an image count together, so that a worker or a migration stays on the version of its application.
 */
export function worksOnData({ services }: Desired, { image }: DesiredService, owners: ReadonlySet<string>): boolean {
  const isDatabase = (name: string): boolean =>
    owners.has(name) &&
    services.some((other) => other.name === name && isServerImage(other.image) && !isCacheOrIndex(other.image));
  return services
    .filter((other) => isSameReference(other.image, image))
    .some(({ name, dependsOn }) => owners.has(name) || dependsOn.some(({ service }) => isDatabase(service)));
}
