// Adds the archived copies of secrets and configs to the stacks of a restored commit. A Compose file names them by their
// absolute paths on the host, so the loader does not find the copies.
import type { LoadedFleet, LoadedStack } from '../spec/loaded.ts';
import type { Listing } from '../state/listing.ts';
import { sha256Hex } from './canonical-json.ts';

export function addMountedCopies(fleet: LoadedFleet, { entries }: Listing): LoadedFleet {
  const copies = entries.filter(({ isMounted }) => isMounted);
  if (copies.length === 0) return fleet;
  const extend = (stack: LoadedStack): LoadedStack => {
    const others = stack.files.filter(({ path }) => !copies.some((copy) => copy.path === path));
    return {
      ...stack,
      files: [...others, ...copies].sort((a, b) => (a.path < b.path ? -1 : 1)),
      // The commit's ID is salted, so unlike the IDs of the copies it cannot confirm a guess of a secret.
      sourceDigest: sha256Hex(`${stack.sourceDigest} ${fleet.commit}`),
    };
  };
  return { ...fleet, stacks: new Map([...fleet.stacks].map(([name, stack]) => [name, extend(stack)])) };
}
