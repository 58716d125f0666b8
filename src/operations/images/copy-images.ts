// Gives another node the exact images that a stack runs, also those that no registry has.

import { findObservedImage } from '../../core/diff/observed-index.ts';
import { isEngineUnavailable } from '../../core/engine-availability.ts';
import { Fault } from '../../core/fault.ts';
import { findPinnedImage } from '../../core/images/pins.ts';
import type { ImagePin } from '../../core/state/image-pin.ts';
import type { OperationContext } from '../context.ts';
import { fetchImage, pullImage } from './fetched-images.ts';

const TRANSFER_TIMEOUT_MS = 60 * 60_000;

/** Pulls each missing image by its digest, or else streams it from the source. It moves no existing tag. */
export async function copyImages(
  source: OperationContext,
  target: OperationContext,
  pins: readonly ImagePin[],
  cancel: AbortSignal,
): Promise<void> {
  const { engine } = target.deps;
  for (const pin of new Map(pins.map((pin) => [`${pin.id} ${pin.reference}`, pin])).values()) {
    const signal = AbortSignal.any([cancel, AbortSignal.timeout(TRANSFER_TIMEOUT_MS)]);
    const index = await target.observer.observe('known');
    if (!findPinnedImage(index, pin) && !(await tryPull(target, pin, signal))) {
      // Skip an image that neither node has. It is reported when the restore is planned.
      if (!findObservedImage(await source.observer.observe('known'), pin.id)) continue;
      await fetchImage(target.deps, { name: pin.id, tag: pin.reference }, signal, () =>
        engine.loadImage(source.deps.engine.saveImage(pin.id, signal), signal),
      );
    }
    const current = await target.observer.observe('known');
    const image = findPinnedImage(current, pin);
    const isTag = !pin.reference.includes('@') && !pin.reference.startsWith('sha256:');
    if (image && isTag && !findObservedImage(current, pin.reference))
      await engine.tagImage(image.id, pin.reference, signal);
  }
}

async function tryPull(
  { deps }: OperationContext,
  { digest, reference }: ImagePin,
  signal: AbortSignal,
): Promise<boolean> {
  if (digest === null) return false;
  try {
    await pullImage(deps, digest, signal, { tag: reference });
    return true;
  } catch (error) {
    if (signal.aborted || !(error instanceof Fault) || isEngineUnavailable(error.code)) throw error;
    return false;
  }
}
