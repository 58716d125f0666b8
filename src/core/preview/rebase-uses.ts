// Finds the real storage behind the mounts of a model that was resolved with placeholders.
import { isAnonymous, isSameLocation } from '../storage/location.ts';
import type { Use } from '../storage/uses.ts';

/**
 * Predicts the real mounts after a pull request. `proposed` are its mounts and `baseline` those of an earlier revision,
 * both with placeholders for private values. If a proposed mount has the location of a baseline mount, it gets the
 * location that the baseline mount has in `live`. A mount that only the stack's definition (`defined`) has comes from a
 * file that the preview did not read, and stays.
 */
export function rebaseUses(
  live: readonly Use[],
  baseline: readonly Use[],
  proposed: readonly Use[],
  defined: readonly Use[],
): readonly Use[] {
  const hasTarget = (uses: readonly Use[], { service, target }: Use): boolean =>
    uses.some((use) => use.service === service && use.target === target);
  const hidden = live.filter(
    (use) => !isAnonymous(use.location) && hasTarget(defined, use) && !hasTarget([...baseline, ...proposed], use),
  );
  const visible = proposed.map((use) => {
    const former = baseline.filter(({ location }) => isSameLocation(location, use.location));
    const real = live.find(
      ({ service, target, location }) =>
        location.kind === use.location.kind &&
        location.swarmNode === use.location.swarmNode &&
        former.some((other) => other.service === service && other.target === target),
    );
    return real ? { ...use, location: real.location } : use;
  });
  return [...visible, ...hidden];
}
