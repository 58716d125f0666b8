// Tracks the images that Windlass built, and removes those that nothing needs any more. A label would not identify
// them, because every image that is based on one inherits its labels.

import { findObservedImage, type ObservedIndex } from '../../core/diff/observed-index.ts';
import { asFault } from '../../core/fault.ts';
import { isSameReference } from '../../core/images/pins.ts';
import { formatImage } from '../../core/state/image-pin.ts';
import type { ObservedImage } from '../../core/state/observed.ts';
import { getNodeName } from '../../core/state/stack-id.ts';
import type { BuiltImage } from '../../state/records/images.ts';
import type { OperationContext } from '../context.ts';
import type { Dependencies } from '../dependencies.ts';

/** Call this after a build, with the names that it gave its images. */
export function recordBuiltImages(
  { state }: Dependencies,
  stack: string,
  references: readonly string[],
  index: ObservedIndex,
): void {
  const built = new Map(state.stack.builtImages.get(stack)?.map((image) => [image.id, image]));
  for (const reference of references) {
    const id = findObservedImage(index, reference)?.id;
    if (id) built.set(id, { id, reference });
  }
  state.stack.builtImages.put(stack, [...built.values()]);
}

/** Covers the context's node. It never throws, because an image that is left over harms no stack. The next call tries again. */
export async function removeUnusedBuiltImages(
  ctx: OperationContext,
  signal: AbortSignal,
  log: (stack: string, message: string) => void,
): Promise<void> {
  const { deps } = ctx;
  // Read the records before observing, so that an image that is built meanwhile does not look removed.
  const records = [...deps.state.stack.builtImages.entries()].filter(([stack]) => getNodeName(stack) === ctx.node.name);
  let observing: Promise<ObservedIndex> | undefined;
  let archived: Promise<ReadonlySet<string>> | undefined;
  for (const [stack, images] of records)
    try {
      observing ??= ctx.observer.observe('known');
      const index = await observing;
      for (const built of images) {
        const image = findObservedImage(index, built.id);
        if (image) {
          if (!isReplaced(deps, stack, built, image) || isNeeded(deps, index, built.id)) continue;
          archived ??= listArchivedImages(deps, signal);
          if ((await archived).has(built.id) || !(await deps.engine.removeImage(built.id, signal))) continue;
          log(stack, `removed the old image ${formatImage({ id: built.id, digest: null })} of ${built.reference}`);
        }
        deleteBuiltImage(deps, stack, built.id);
      }
    } catch (error) {
      if (signal.aborted) return;
      log(stack, `cannot remove old images: ${deps.redact(asFault(error, 'ENGINE_REFUSED').message)}`);
    }
}

function deleteBuiltImage({ state }: Dependencies, stack: string, id: string): void {
  const { builtImages } = state.stack;
  const remaining = (builtImages.get(stack) ?? []).filter((image) => image.id !== id);
  if (remaining.length > 0) builtImages.put(stack, remaining);
  else builtImages.delete(stack);
}

/** An image that still has its tag is only old once the stack is deployed without it. Any other tag protects it. */
function isReplaced({ store }: Dependencies, stack: string, built: BuiltImage, { tags }: ObservedImage): boolean {
  if (tags.length === 0) return true;
  const isDeployed = store.applied(stack) !== null && store.attempt(stack) === null;
  return isDeployed && tags.every((tag) => isSameReference(tag, built.reference));
}

/** Whether a container, a deployed revision or a rollback target has the image. Any stack may run another's build. */
function isNeeded({ store, state }: Dependencies, index: ObservedIndex, id: string): boolean {
  if (index.observed.containers.some(({ imageId }) => imageId === id)) return true;
  return [...store.allApplied(), ...state.stack.previous.list(), ...state.stack.rollbacks.list()].some(({ images }) =>
    Object.values(images ?? {}).some((pin) => pin.id === id),
  );
}

/** Reads each manifest only once, because the archive store may be remote. */
async function listArchivedImages(
  { archives, state }: Dependencies,
  signal: AbortSignal,
): Promise<ReadonlySet<string>> {
  const ids = new Set<string>();
  if (!archives) return ids;
  const { readManifest } = await import('../../core/archive/manifest.ts');
  const store = archives.own ?? archives.store;
  const stale = new Set(state.archive.imageIds.entries().keys());
  for (const { id, kind } of await store.list()) {
    signal.throwIfAborted();
    stale.delete(id);
    let imageIds = state.archive.imageIds.get(id);
    if (!imageIds && kind === 'archive') {
      const read = readManifest((await store.manifest(id)).bytes);
      imageIds = read.kind === 'archive' ? read.manifest.images.flatMap(({ imageId }) => imageId ?? []) : [];
      state.archive.imageIds.put(id, imageIds);
    }
    for (const imageId of imageIds ?? []) ids.add(imageId);
  }
  for (const id of stale) state.archive.imageIds.delete(id);
  return ids;
}
