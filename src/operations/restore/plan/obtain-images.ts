// Makes sure that the engine has the archived images before a restore is claimed, and describes any other image.

import type { Manifest } from '../../../core/archive/manifest.ts';
import { findObservedImage } from '../../../core/diff/observed-index.ts';
import { isEngineUnavailable } from '../../../core/engine-availability.ts';
import { Fault, getErrorMessage } from '../../../core/fault.ts';
import { type ArchivedImages, pinArchivedImage } from '../../../core/images/archived-images.ts';
import { findBuilder, findPinnedImage } from '../../../core/images/pins.ts';
import { listRequiredImages } from '../../../core/images/required-images.ts';
import type { DesiredService } from '../../../core/state/desired.ts';
import { formatImage, type ImagePin } from '../../../core/state/image-pin.ts';
import { readPlatform } from '../../../core/state/service-fields.ts';
import type { OperationContext } from '../../context.ts';
import { pullImage } from '../../images/fetched-images.ts';
import type { EvaluatedStack } from '../../resolve/evaluated-stack.ts';

export const PULL_TIMEOUT_MS = 30 * 60_000;

/** Pulls the missing images, which moves no tag. Throws IMAGE_MISSING if one cannot be obtained. */
export async function obtainArchivedImages(
  ctx: OperationContext,
  { stack, resolved: { desired }, index, diff, images }: EvaluatedStack,
  archived: ArchivedImages | undefined,
  signal: AbortSignal,
): Promise<void> {
  // Each node of a Swarm pulls for its own tasks.
  if (desired.swarm) return;
  const { deps } = ctx.forStack(stack);
  const pulled = new Set<string>();
  for (const service of desired.services) {
    const pin = archived && pinArchivedImage(archived, desired, service, index);
    if (!pin || findPinnedImage(index, pin)) continue;
    if (pin.build !== undefined) throw createMissingFault(service, pin, 'a new build would be a different image');
    if (pin.digest === null) throw createMissingFault(service, pin, 'it came from no registry');
    if (service.pullPolicy === 'never') throw createMissingFault(service, pin, 'its pull_policy is never');
    if (pulled.has(pin.digest) || deps.settings.plansQuickly) continue;
    try {
      const limited = AbortSignal.any([signal, AbortSignal.timeout(PULL_TIMEOUT_MS)]);
      await pullImage(deps, pin.digest, limited, { platform: readPlatform(service), tag: pin.reference });
      pulled.add(pin.digest);
    } catch (error) {
      const isOutage = error instanceof Fault && isEngineUnavailable(error.code);
      if (signal.aborted || isOutage) throw error;
      throw createMissingFault(service, pin, `its pull failed (${getErrorMessage(error)})`);
    }
  }
  if (archived || deps.settings.plansQuickly) return;
  for (const [image, platform] of listRequiredImages({ desired, diff, pins: images.pins }, index, pulled).pull)
    if (!findObservedImage(index, image))
      await pullImage(deps, image, AbortSignal.any([signal, AbortSignal.timeout(PULL_TIMEOUT_MS)]), { platform }).catch(
        addCurrentImageHelp,
      );
}

/** Only the archived images are copied from another node, so a tag that cannot be pulled may still have a way there. */
function addCurrentImageHelp(error: unknown): never {
  if (!(error instanceof Fault) || !['IMAGE_MISSING', 'IMAGE_PULL_FAILED'].includes(error.code)) throw error;
  const help = "load it on the stack's node with `docker load`, or create a request without --images current";
  throw new Fault(error.code, `${error.message}; ${help}`, { data: error.data, cause: error });
}

const createMissingFault = (service: DesiredService, pin: ImagePin, why: string): Fault =>
  new Fault(
    'IMAGE_MISSING',
    `the archived image ${formatImage(pin)} of service ${service.name} is not on the engine, and ${why}; load it with \`docker load\`, or create a request with --images current to ${pin.build === undefined ? `run what ${service.image} points to now, or else the deployed image` : 'build it again'}`,
    { data: { image: pin.digest ?? pin.id, service: service.name } },
  );

/** Lists the services that will not run their archived image, or whose tag has moved away from it. */
export function describeImageChanges(
  { index, images, resolved, applied }: EvaluatedStack,
  manifest: Manifest,
): readonly string[] {
  return resolved.desired.services.flatMap(({ name, image: reference }) => {
    const recorded = manifest.images.find(({ service }) => service === name);
    if (!recorded) return [];
    const pin = images.pins[name];
    const tagged = findObservedImage(index, reference);
    const isArchived = pin && (pin.id === recorded.imageId || (pin.digest !== null && pin.digest === recorded.digest));
    if (isArchived)
      return tagged?.id === pin.id ? [] : [`${name} runs the archived image ${formatImage(pin)} of ${reference}`];
    const id = pin?.id ?? tagged?.id;
    const deployed = applied?.images?.[name];
    if (deployed && !tagged && id === deployed.id)
      return [
        `${name} keeps its deployed image ${deployed.reference}, because the archived ${reference} cannot be had`,
      ];
    if (deployed && id === undefined && !resolved.desired.swarm && !findBuilder(resolved.desired, reference))
      return [
        `image ${reference} of ${name} is not present and will be pulled; if that fails, --images current keeps the deployed ${deployed.reference}`,
      ];
    if (id === undefined) return [`image ${reference} of ${name} is not present and will be pulled or built`];
    return recorded.imageId === null || id === recorded.imageId
      ? []
      : [`image ${reference} of ${name} has changed since the backup: ${name} does NOT run the archived image`];
  });
}
