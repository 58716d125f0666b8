// Lists the images that a registry check has found and that are not deployed yet. It reads only the stored state.
import { formatImage } from '../../core/state/image-pin.ts';
import type { Dependencies } from '../dependencies.ts';

export interface AvailableUpdate {
  readonly service: string;
  /** The service's `image`, whose tag has moved. */
  readonly image: string;
  /** The abbreviated digest of the new image. */
  readonly digest: string;
  readonly foundAtMs: number;
}

/** Leaves out an image that was rolled back, as a deploy does. */
export function listAvailableUpdates({ state, store }: Dependencies, stack: string): readonly AvailableUpdate[] {
  const findings = Object.entries(state.stack.imageChecks.get(stack)?.updates ?? {});
  const applied = findings.length === 0 ? null : store.applied(stack);
  if (!applied) return [];
  const rejected = state.stack.rejectedImages.get(stack) ?? [];
  return findings.flatMap(([service, { pin, replaces, foundAtMs }]) => {
    const deployed = applied.images?.[service];
    // A record without `images` is older than any finding.
    const isCurrent = !applied.images || (deployed?.id === replaces && deployed.reference === pin.reference);
    if (!isCurrent || rejected.includes(pin.id)) return [];
    return [{ service, image: pin.reference, digest: formatImage(pin), foundAtMs }];
  });
}
