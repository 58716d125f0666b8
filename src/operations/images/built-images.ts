// Records the images that Windlass built. A label would not identify them, because every image that is based on one
// inherits its labels.

import { findObservedImage, type ObservedIndex } from '../../core/diff/observed-index.ts';
import type { Dependencies } from '../dependencies.ts';

/** Records the images of a build. Call this after the build, with the names that it gave its images. */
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

export function deleteBuiltImage({ state }: Dependencies, stack: string, id: string): void {
  const { builtImages } = state.stack;
  const remaining = (builtImages.get(stack) ?? []).filter((image) => image.id !== id);
  if (remaining.length > 0) builtImages.put(stack, remaining);
  else builtImages.delete(stack);
}
