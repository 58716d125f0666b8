// Lists the images that must stay on a node. Any stack may run an image that was built or pulled for another.
import type { ObservedIndex } from '../../core/diff/observed-index.ts';
import { listAuxiliaryImages } from '../../core/images/required-images.ts';
import type { Desired } from '../../core/state/desired.ts';
import type { ImagePin } from '../../core/state/image-pin.ts';
import { listInventory } from '../../state/inventory.ts';
import type { OperationContext } from '../context.ts';
import type { Dependencies } from '../dependencies.ts';
import { listContainerJobs } from '../mounted-files/stack-mounts.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';
import { readCurrentFleet } from '../source/current-fleet.ts';

/**
 * Lists the images of the stack's jobs, both as declared and as rendered, because in an app the image may be a
 * template.
 */
function listJobImages(subject: Pick<EvaluatedStack, 'stack' | 'snapshot'>): readonly string[] {
  const declared = Object.values(subject.stack.jobs).flatMap(({ image }) => image ?? []);
  if (declared.length === 0) return [];
  return [...new Set([...declared, ...listContainerJobs(subject).flatMap(({ image }) => image ?? [])])];
}

const listServiceImages = (desired: Desired | null): readonly string[] =>
  desired?.services.flatMap((service) => [service.image, ...listAuxiliaryImages(service)]) ?? [];

/**
 * Records the images of jobs, `pre_start` hooks and image mounts, so that the clean-up keeps them. Call this
 * when a deploy succeeds. With `isNewVersion`, the images recorded so far are kept for a rollback.
 */
export function recordUnpinnedImages({ state }: Dependencies, evaluated: EvaluatedStack, isNewVersion: boolean): void {
  const before = state.stack.unpinnedImages.get(evaluated.name);
  const deployed = [...listJobImages(evaluated), ...evaluated.resolved.desired.services.flatMap(listAuxiliaryImages)];
  const previous = (isNewVersion ? before?.deployed : before?.previous) ?? [];
  if (before || deployed.length > 0) state.stack.unpinnedImages.put(evaluated.name, { deployed, previous });
}

export const listPinNames = (pins: readonly ImagePin[]): readonly string[] =>
  pins.flatMap(({ id, digest }) => (digest === null ? id : [id, digest]));

/** Lists the IDs and digests of the exact images of deployed and previous revisions, rollbacks and waiting updates. */
export function listPinnedImages(deps: Dependencies): readonly string[] {
  const { store, state } = deps;
  const inventory = listInventory(deps);
  return listPinNames([
    ...[...inventory, ...state.stack.previous.list(), ...state.stack.rollbacks.list()].flatMap(({ images }) =>
      Object.values(images ?? {}),
    ),
    ...inventory.flatMap(({ stack }) => Object.values(store.attempt(stack)?.imageUpdates ?? {})),
    ...state.stack.imageChecks.list().flatMap(({ updates }) => Object.values(updates).map(({ pin }) => pin)),
  ]);
}

/** Lists the pinned images, and the IDs and references of those that containers, services, jobs and helpers need. */
export function listNeededImages(deps: Dependencies, { observed }: ObservedIndex): readonly string[] {
  const { store, state, settings } = deps;
  return [
    ...observed.containers.map(({ imageId }) => imageId),
    ...listPinnedImages(deps),
    // `store.resolved` adds the images of a commit that waits to be deployed, or whose deploy has not finished.
    ...listInventory(deps).flatMap(({ stack, desired }) => [desired, store.resolved(stack)].flatMap(listServiceImages)),
    ...state.stack.unpinnedImages.list().flatMap(({ deployed, previous }) => [...deployed, ...previous]),
    ...(settings.helperImages ?? []),
  ];
}

/** Returns the image references in git's newest commit, also for stacks that are not installed yet. */
export async function listDeclaredImages(ctx: OperationContext): Promise<readonly string[]> {
  const snapshot = await readCurrentFleet(ctx);
  if (!snapshot) return [];
  return [...snapshot.fleet.stacks].flatMap(([name, stack]) => [
    ...listJobImages({ stack, snapshot }),
    ...listServiceImages(ctx.deps.store.resolved(name)),
  ]);
}
