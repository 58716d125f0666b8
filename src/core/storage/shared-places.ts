// Lists the volumes and folders that several stacks mount, and tells a signer what a restore does to them.
import { dirname } from 'node:path';
import { contains, formatLocation, getAddress, isUnnamed } from './location.ts';
import type { StackMounts } from './ownership.ts';

export interface SharedPlace {
  readonly place: string;
  /** The stacks that mount it, or a folder around it. */
  readonly stacks: readonly string[];
  /** The stacks with the closest writable mount around the place. The list is empty if all stacks only read it. */
  readonly owners: readonly string[];
}

export function listSharedPlaces(fleet: readonly StackMounts[]): readonly SharedPlace[] {
  const mounts = fleet.flatMap(({ stack, uses }) =>
    uses.flatMap((use) => (isUnnamed(use.location) ? [] : { stack, ...use })),
  );
  const byAddress = Map.groupBy(mounts, ({ location }) => getAddress(location));
  const listStacks = (found: typeof mounts): string[] => [...new Set(found.map(({ stack }) => stack))].sort();
  const places = new Map<string, SharedPlace>();
  for (const { location } of mounts) {
    const closestFirst: (typeof mounts)[] = [];
    for (let address = getAddress(location); address !== '.'; address = dirname(address))
      closestFirst.push((byAddress.get(address) ?? []).filter((outer) => contains(outer.location, location)));
    const stacks = listStacks(closestFirst.flat());
    const writers = closestFirst.map((level) => level.filter(({ isWritable }) => isWritable));
    const owners = listStacks(writers.find((level) => level.length > 0) ?? []);
    const place = formatLocation(location);
    if (stacks.length > 1) places.set(`${place} ${stacks}`, { place, stacks, owners });
  }
  return [...places.values()];
}

/**
 * `restored` are the stacks whose data a request replaces. The text does not depend on their archives, which the
 * signer's git clone does not have.
 */
export const describeSharedPlaces = (places: readonly SharedPlace[], restored: readonly string[]): readonly string[] =>
  places.flatMap(({ place, stacks, owners }) => {
    const others = stacks.filter((stack) => !restored.includes(stack));
    if (others.length === 0 || others.length === stacks.length) return [];
    return owners.length > 0 && owners.every((stack) => others.includes(stack))
      ? `${place} belongs to ${owners.join(', ')}, so it is not replaced unless it is empty`
      : `${place} is also used by ${others.join(', ')}; if the archive holds it, it is replaced for all of them`;
  });
