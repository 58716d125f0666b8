// Lists the images that must stay on a node. Any stack may run an image that was built or pulled for another.
import type { ObservedIndex } from '../../core/diff/observed-index.ts';
import { Fault } from '../../core/fault.ts';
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

/**
 * Lists the IDs and references of the images that containers, deployed revisions, rollback targets, waiting updates and
 * helpers need.
 */
export function listNeededImages(deps: Dependencies, { observed }: ObservedIndex): readonly string[] {
  const { store, state, settings } = deps;
  const inventory = listInventory(deps);
  const pins: ImagePin[] = [
    ...[...inventory, ...state.stack.previous.list(), ...state.stack.rollbacks.list()].flatMap(({ images }) =>
      Object.values(images ?? {}),
    ),
    ...inventory.flatMap(({ stack }) => Object.values(store.attempt(stack)?.imageUpdates ?? {})),
    ...state.stack.imageChecks.list().flatMap(({ updates }) => Object.values(updates).map(({ pin }) => pin)),
  ];
  return [
    ...observed.containers.map(({ imageId }) => imageId),
    ...pins.flatMap(({ id, digest }) => (digest === null ? id : [id, digest])),
    // `store.resolved` adds the images of a commit that waits to be deployed, or whose deploy has not finished.
    ...inventory.flatMap(({ stack, desired }) => [desired, store.resolved(stack)].flatMap(listServiceImages)),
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

/**
 * Returns the IDs of the images that archives need, which on Swarm may be digests. It reads each manifest only once,
 * because the archive store may be remote.
 */
export async function listArchivedImages(
  { archives, state }: Dependencies,
  signal: AbortSignal,
): Promise<ReadonlySet<string>> {
  const ids = new Set<string>();
  if (!archives) return ids;
  const { readManifest } = await import('../../core/archive/manifest.ts');
  const store = archives.own ?? archives.store;
  const stale = new Set(state.archive.imageIds.entries().keys());
  for (const entry of await store.list()) {
    const { id, kind } = entry;
    signal.throwIfAborted();
    stale.delete(id);
    let imageIds = state.archive.imageIds.get(id);
    // A read error may be temporary, so the archive's images may still be needed. Any other damage rules out a restore,
    // and must not stop the clean-up for good.
    if (!imageIds && entry.kind === 'damaged' && entry.code === 'ARCHIVE_FAILED')
      throw new Fault(entry.code, `cannot tell which images archive ${id.slice(0, 12)} needs: ${entry.why}`);
    if (!imageIds && kind === 'archive') {
      const read = readManifest((await store.manifest(id, 'cached')).bytes);
      imageIds = read.kind === 'archive' ? read.manifest.images.flatMap(({ imageId }) => imageId ?? []) : [];
      state.archive.imageIds.put(id, imageIds);
    }
    for (const imageId of imageIds ?? []) ids.add(imageId);
  }
  for (const id of stale) state.archive.imageIds.delete(id);
  return ids;
}
