// Holds a service whose recorded image would come back on data that another image has run on since.
import { findObservedImage } from '../../core/diff/observed-index.ts';
import { findBuildDigest, isSameReference } from '../../core/images/pins.ts';
import { createHoldFault, type Stake } from '../../core/start-check/stake.ts';
import type { DesiredService } from '../../core/state/desired.ts';
import { formatImage, type ImagePin } from '../../core/state/image-pin.ts';
import type { Dependencies } from '../dependencies.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';

export async function listOlderImages(_deps: Dependencies, evaluated: EvaluatedStack): Promise<readonly Stake[]> {
  const { images, diff, attempt, resolved, index } = evaluated;
  // A stack that was rolled back is still evaluated as a rollback when it is only healed.
  const isHeal = diff.situation === 'drift' && (!attempt || attempt.operation === 'heal');
  if ((images.isRollback || evaluated.allowedLoss === 'on-disk') && !isHeal) return [];
  return resolved.desired.services.flatMap((service) => {
    const outside = images.outside?.[service.name];
    // The start of the very container that has the other image takes nothing back.
    const isStarted = diff.changes.some(
      ({ service: name, repair, id }) =>
        name === service.name &&
        repair !== 'remove' &&
        !(repair === 'start' && index.observed.containers.some((one) => one.id === id && one.imageId === outside?.id)),
    );
    return outside && isStarted && goesBack(evaluated, service, outside)
      ? describeStake(evaluated, service, outside)
      : [];
  });
}

/** A heal may have begun with the stop of the very container that a tool has since replaced. */
export async function assertNoNewImage(
  deps: Dependencies,
  planned: EvaluatedStack | undefined,
  current: EvaluatedStack,
): Promise<void> {
  const isNew = (service: string): boolean =>
    planned?.images.outside?.[service]?.id !== current.images.outside?.[service]?.id;
  const stakes = (await listOlderImages(deps, current)).filter(({ services }) => services.some(isNew));
  const fault = createHoldFault(current.name, stakes);
  if (fault) throw fault;
}

/** A commit that gives the service another image, or changes what it is built from, decides the matter. */
function goesBack(
  { applied, images, index, resolved }: EvaluatedStack,
  service: DesiredService,
  outside: ImagePin,
): boolean {
  const before = applied?.desired.services.find(({ name }) => name === service.name);
  if (!applied || !before || !isSameReference(before.image, service.image)) return false;
  const build = findBuildDigest(resolved.desired, service);
  if (build !== undefined) return build === findBuildDigest(applied.desired, before);
  // An update takes the newest image of the tag.
  if (images.updates[service.name] && isSameReference(outside.reference, service.image)) return false;
  return (images.pins[service.name] ?? findObservedImage(index, service.image))?.id !== outside.id;
}

function describeStake({ resolved }: EvaluatedStack, service: DesiredService, outside: ImagePin): Stake {
  const { name, image } = service;
  const isSameTag = isSameReference(outside.reference, image);
  const digest = outside.digest?.split('@')[1];
  const exact = digest ? `${outside.reference}@${digest}` : outside.id;
  const started = isSameTag ? `another ${image} (${formatImage(outside)})` : outside.reference;
  const keep =
    findBuildDigest(resolved.desired, service) === undefined
      ? `commit \`image: ${isSameTag ? exact : outside.reference}\` for ${name}`
      : 'commit the files that it was built from';
  return {
    code: 'IMAGE_REPLACED',
    services: [name],
    message: `${name} would go back to the deployed ${image}, although something else has started it with ${started}, which may have migrated its data`,
    cure: `to keep that image, ${keep}`,
    acceptedBy: 'accept-loss',
  };
}
