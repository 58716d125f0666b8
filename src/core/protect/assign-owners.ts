// Gives each volume or folder that several stacks mount to one of them: to a writer, or to a reader if none writes it.
import { contains, findPathWithin, getAddress, isSameLocation, type Location } from '../storage/location.ts';

/** One stack's mount of one place, which is a volume or a folder. */
export interface Claim {
  readonly stack: string;
  /**
   * The stack's settings file. Stacks that share one file also share their exclusions, so neither can give way to the
   * other.
   */
  readonly file: string;
  readonly address: Location;
  readonly isWritable: boolean;
  /**
   * Whether the volume or folder is a part of the host, or holds the folders of several stacks. Writing to it then does
   * not make it this stack's.
   */
  readonly isGeneral: boolean;
  /** The stack is not examined in this run, and its settings do not exclude the place. */
  readonly isUndecided?: boolean;
  /** Breaks a tie between claims. The highest number wins. */
  readonly preference: number;
  /** Whether the stack would back up this path inside the place, if it were alone. */
  holds(path: string): boolean;
}

/**
 * Positive if `a` has the better claim. A writer beats a reader. Of two writers the inner mount wins, and of two
 * readers the outer one, which holds the data of both.
 */
function compare(a: Claim, b: Claim): number {
  const depth = getAddress(a.address).length - getAddress(b.address).length;
  return (
    Number(a.isWritable) - Number(b.isWritable) ||
    (a.isWritable ? depth : -depth) ||
    Number(a.holds('')) - Number(b.holds('')) ||
    a.preference - b.preference ||
    (a.stack < b.stack ? 1 : a.stack > b.stack ? -1 : 0)
  );
}

/**
 * Decides which stack backs up each shared volume or folder. Maps the mount (claim) of each other stack to the owner's.
 */
export function assignOwners(claims: readonly Claim[]): ReadonlyMap<Claim, Claim> {
  const owners = new Map<Claim, Claim>();
  const standing: Claim[] = [];
  // A mount can lose only to another stack's mount that contains it, so the outer volumes and folders are decided
  // first.
  const ordered = claims.toSorted(
    (a, b) => getAddress(a.address).length - getAddress(b.address).length || compare(b, a),
  );
  for (const claim of ordered) {
    const rivals = standing.filter(
      (other) =>
        contains(other.address, claim.address) &&
        // A stack that writes to the very same volume or folder competes for it even if it would not back it up, since
        // leaving it out is that stack's decision.
        (other.holds(findPathWithin(other.address, claim.address) ?? '') ||
          (other.isWritable && !other.isGeneral && isSameLocation(other.address, claim.address))),
    );
    const best = rivals.sort(compare).at(-1);
    if (best && best.file !== claim.file && compare(best, claim) > 0) owners.set(claim, best);
    else standing.push(claim);
  }
  return owners;
}
