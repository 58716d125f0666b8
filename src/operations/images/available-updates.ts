// Lists the images that a registry check has found and that are not deployed yet. It reads only the stored state.
import { formatImage, type RegistryUpdate } from '../../core/state/image-pin.ts';
import type { Dependencies } from '../dependencies.ts';

export interface AvailableUpdate {
  readonly service: string;
  /** The service's `image`, whose tag has moved. */
  readonly image: string;
  /** The abbreviated digest of the new image. */
  readonly digest: string;
  readonly foundAtMs: number;
}

export interface Finding extends RegistryUpdate {
  readonly service: string;
  /** Whether the image was rolled back. */
  readonly isRejected: boolean;
}

/**
 * Returns the updates that registry checks have found, by service. One that was found while another image was being
 * deployed counts as replacing that image once it is deployed.
 */
export function readFindings(
  { state, store }: Pick<Dependencies, 'state' | 'store'>,
  stack: string,
): readonly (readonly [string, RegistryUpdate])[] {
  return Object.entries(state.stack.imageChecks.get(stack)?.updates ?? {}).map(([service, update]) => {
    const { follows } = update;
    const isNext = follows !== undefined && follows === store.applied(stack)?.images?.[service]?.id;
    return [service, isNext ? { ...update, replaces: follows } : update];
  });
}

export function listUndeployedFindings({ state, store }: Dependencies, stack: string): readonly Finding[] {
  const findings = readFindings({ state, store }, stack);
  const applied = findings.length === 0 ? null : store.applied(stack);
  if (!applied) return [];
  const rejected = state.stack.rejectedImages.get(stack) ?? [];
  return findings.flatMap(([service, update]) => {
    const deployed = applied.images?.[service];
    // A deploy record that lists no images is older than any registry check, so the update counts as not deployed.
    const isCurrent =
      !applied.images || (deployed?.id === update.replaces && deployed.reference === update.pin.reference);
    return isCurrent ? { ...update, service, isRejected: rejected.includes(update.pin.id) } : [];
  });
}

/** Lists the image updates that wait to be deployed. It leaves out an image that was rolled back, as a deploy does. */
export const listAvailableUpdates = (deps: Dependencies, stack: string): readonly AvailableUpdate[] =>
  listUndeployedFindings(deps, stack).flatMap(({ service, pin, foundAtMs, isRejected }) =>
    isRejected ? [] : { service, image: pin.reference, digest: formatImage(pin), foundAtMs },
  );
