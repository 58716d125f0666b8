// Finds the real storage behind the mounts of a model that was resolved with placeholders.
import { isSameLocation } from '../storage/location.ts';
import type { Use } from '../storage/uses.ts';

/** A location that the baseline mounts too is the one that the service of the baseline has at that target now. */
export function rebaseUses(live: readonly Use[], baseline: readonly Use[], proposed: readonly Use[]): readonly Use[] {
  return proposed.map((use) => {
    const former = baseline.filter(({ location }) => isSameLocation(location, use.location));
    const real = live.find(
      ({ service, target, location }) =>
        location.kind === use.location.kind &&
        location.swarmNode === use.location.swarmNode &&
        former.some((other) => other.service === service && other.target === target),
    );
    return real ? { ...use, location: real.location } : use;
  });
}
