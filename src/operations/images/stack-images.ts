// Selects a stack's images from its stored state, and stores what a deploy or rollback did to them.

import { findObservedImage, type ObservedIndex } from '../../core/diff/observed-index.ts';
import { readAppliedImages } from '../../core/images/pins.ts';
import { type ImageInput, type ImageOptions, selectImages } from '../../core/images/select-images.ts';
import type { LoadedStack } from '../../core/spec/loaded.ts';
import { type Applied, type Attempt, type AttemptTarget, hasSameTarget } from '../../core/state/applied.ts';
import type { Desired } from '../../core/state/desired.ts';
import type { ImagePins, ImageSelection } from '../../core/state/image-pin.ts';
import { listUnpinnedServices, selectSwarmImages } from '../../core/swarm/images.ts';
import type { Dependencies } from '../dependencies.ts';
import type { EngineObserver } from '../nodes/engine-observer.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';
import { readFindings } from './available-updates.ts';
import { dropEqualUpdates } from './equal-images.ts';

const MAX_REJECTED_IMAGES = 100;

export function selectStackImages(
  { store, state }: Dependencies,
  stack: LoadedStack,
  desired: Desired,
  index: ObservedIndex,
  options: ImageOptions,
): ImageSelection {
  const takesFindings = stack.imageSchedule && (!stack.onlyNotifiesOfImages || options.updates === 'manual');
  const findings = readFindings({ store, state }, stack.name).filter(
    ([, { isRequested }]) => takesFindings || isRequested,
  );
  const input: ImageInput = {
    ...options,
    desired,
    index,
    applied: store.applied(stack.name),
    installing: state.stack.installing.get(stack.name),
    attempt: store.attempt(stack.name),
    registry: Object.fromEntries(findings),
    rejected: state.stack.rejectedImages.get(stack.name) ?? [],
  };
  const selection = desired.swarm
    ? { ...selectSwarmImages(input), ...(stack.imageSchedule ? { unfollowed: listUnpinnedServices(input) } : {}) }
    : selectImages(input);
  const isDeployed = input.applied?.desired.digest === desired.digest && !input.attempt && !hasImageUpdates(selection);
  // A restore brings back the data of its images, and with `drift: warn` or `off`, only a command repairs drift.
  const isUnhealed = stack.drift !== 'heal' && options.updates !== 'manual' && isDeployed;
  return 'archived' in options || isUnhealed ? selection : { ...selection, outside: {} };
}

/** Like `selectStackImages`, but a tag that was pulled by hand is no update if the service would run the same content. */
export async function selectChangedImages(
  deps: Dependencies,
  stack: LoadedStack,
  desired: Desired,
  index: ObservedIndex,
  options: ImageOptions,
): Promise<ImageSelection> {
  const selection = selectStackImages(deps, stack, desired, index, options);
  const applied = deps.store.applied(stack.name);
  const followsTags = options.updates === 'manual' && !options.rollback && !options.archived && !desired.swarm;
  if (!applied || !followsTags) return selection;
  const rejected = deps.state.stack.rejectedImages.get(stack.name) ?? [];
  return dropEqualUpdates(deps, desired, readAppliedImages(applied, index), rejected, selection);
}

/** A deploy keeps the images that it was planned with, but they stop being updates once it has recorded them. */
export function dropRecordedUpdates(images: ImageSelection, applied: Applied | null): ImageSelection {
  const pending = Object.entries(images.updates).filter(([service, { id }]) => applied?.images?.[service]?.id !== id);
  return { ...images, updates: Object.fromEntries(pending) };
}

export const hasImageUpdates = ({ updates }: ImageSelection): boolean => Object.keys(updates).length > 0;

export const getAttemptTarget = ({ name, resolved, snapshot, images }: EvaluatedStack): AttemptTarget => ({
  stack: name,
  digest: resolved.desired.digest,
  revision: snapshot.revision.commit,
  ...(hasImageUpdates(images) && { imageUpdates: images.updates }),
});

/** Whether the attempt was for the same desired state and the same images, so that its progress counts. */
export const isAttemptOf = (attempt: Attempt | null, { resolved, images }: EvaluatedStack): boolean =>
  hasSameTarget(attempt, resolved.desired.digest, images.updates);

/** Keeps the images from being deployed as an update again, until the stack is resumed. */
export function rejectImages({ state }: Dependencies, stack: string, images: ImagePins): void {
  const ids = Object.values(images).map(({ id }) => id);
  if (ids.length === 0) return;
  const before = state.stack.rejectedImages.get(stack) ?? [];
  state.stack.rejectedImages.put(stack, [...new Set([...before, ...ids])].slice(-MAX_REJECTED_IMAGES));
}

/**
 * Points the local tags to the images that came from the registry, as `docker pull` would have. Otherwise a drill or a
 * reinstall would start an older version on the data. This waits for the deploy's success, because tags are shared.
 */
export async function advanceTags(
  { deps: { engine }, observer }: { readonly deps: Dependencies; readonly observer: EngineObserver },
  { images, applied }: EvaluatedStack,
  signal: AbortSignal,
): Promise<void> {
  if (images.isRollback || !applied || !hasImageUpdates(images)) return;
  const index = await observer.observeStacks([applied.desired], 'known');
  const deployed = readAppliedImages(applied, index);
  for (const [service, pin] of Object.entries(images.updates)) {
    const tagged = findObservedImage(index, pin.reference)?.id;
    const isOlder = tagged === undefined || tagged === pin.staleTagId || tagged === deployed[service]?.id;
    if (pin.staleTagId !== undefined && isOlder) await engine.tagImage(pin.id, pin.reference, signal);
  }
}
