// Tells an image that came from its registry from one that was built or loaded by hand. The classic image store gives
// only the former a digest. The containerd store gives every image one, which is also its ID.
import { normalizeImageTag } from '../../core/diff/observed-index.ts';
import { Fault } from '../../core/fault.ts';
import type { ImagePin } from '../../core/state/image-pin.ts';
import type { Dependencies } from '../dependencies.ts';

const MAX_PULLED_IMAGES = 200;

/**
 * Records that these images came from their registry. Asking again later may fail, because a registry may delete a
 * manifest once its tag has moved on.
 */
function addPulledImages({ state }: Dependencies, stack: string, ids: readonly string[]): void {
  const { pulledImages } = state.stack;
  pulledImages.put(stack, [...new Set([...(pulledImages.get(stack) ?? []), ...ids])].slice(-MAX_PULLED_IMAGES));
}

/** Records that the images came from their registry. Call this after a pull, with the `deps` of the stack's node. */
export async function recordPulledImages(
  deps: Dependencies,
  stack: string,
  references: readonly string[],
  signal: AbortSignal,
): Promise<void> {
  const tags = references.map(normalizeImageTag);
  const images = await deps.engine.observeImages(signal);
  const isPulled = (tag: string): boolean => tags.includes(normalizeImageTag(tag));
  const ids = images.filter((image) => image.tags.some(isPulled)).map(({ id }) => id);
  addPulledImages(deps, stack, ids);
}

/**
 * Whether the image came from its registry, and was not built or loaded by hand. `readDigest` asks the registry for a
 * reference. Its error is passed on, unless it says that the registry lacks the image.
 */
export async function isFromRegistry(
  deps: Dependencies,
  stack: string,
  { id, digest, staleTagId }: ImagePin,
  readDigest: (reference: string) => Promise<string>,
): Promise<boolean> {
  if (digest === null) return false;
  const wasFoundByCheck = staleTagId !== undefined;
  if (!digest.endsWith(`@${id}`) || wasFoundByCheck || deps.state.stack.pulledImages.get(stack)?.includes(id))
    return true;
  try {
    await readDigest(digest);
  } catch (error) {
    if (error instanceof Fault && error.data['isUnknown'] === true) return false;
    throw error;
  }
  addPulledImages(deps, stack, [id]);
  return true;
}
