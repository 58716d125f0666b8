// Decides which parts of an archive a restore must not put back, because they are the data of another stack.
// Data belongs to the stacks whose writable mount is the closest one around it.
import { contains, descend, findPathWithin, isSameLocation, type Location, overlaps } from './location.ts';
import type { Use } from './uses.ts';

export interface StackMounts {
  readonly stack: string;
  readonly uses: readonly Pick<Use, 'location' | 'isWritable'>[];
}

/** One volume, folder or file in an archive. */
export interface ArchivedPlace {
  readonly stack: string;
  /** Where a restore puts it. */
  readonly location: Location;
  /** The stack's own writable mounts that reach it. */
  readonly writes: readonly Location[];
  readonly madeAtMs: number;
  readonly excludedGlobs: readonly string[];
  /** Whether the archive has this relative path, or left it out. */
  holds(path: string): boolean;
  /** A database in it is rebuilt from a dump. */
  readonly hasDump: boolean;
  /** Files changed while the backup read them. */
  readonly isTorn: boolean;
}

/** A part of an archived place that keeps its live contents. */
export interface KeptPart {
  /** Relative to the place, where '' is all of it. */
  readonly path: string;
  /** The other stack that writes the part, or whose archive in the same recovery has a better version of it. */
  readonly stack: string;
  readonly reason: 'writer' | 'archive';
  /** The paths inside the part that only the restored stack writes, and that are restored all the same. */
  readonly except: readonly string[];
}

/** Of two locations that overlap, returns the one that lies in both. */
const intersect = (a: Location, b: Location): Location => (contains(a, b) ? b : a);

function holds(place: ArchivedPlace, location: Location): boolean {
  const path = findPathWithin(place.location, location);
  return path !== null && place.holds(path);
}

/**
 * Lists the parts of `place` that a restore must leave alone. `rivals` are the volumes and folders in the archives of
 * the other stacks that the same recovery restores.
 */
export function listKeptParts(
  place: ArchivedPlace,
  others: readonly StackMounts[],
  rivals: readonly ArchivedPlace[],
): readonly KeptPart[] {
  const toPath = (location: Location): string => findPathWithin(place.location, location) ?? '';
  const written = others.flatMap(({ stack, uses }) =>
    uses.flatMap(({ location, isWritable }): readonly KeptPart[] => {
      if (!isWritable || !overlaps(location, place.location)) return [];
      const part = intersect(place.location, location);
      if (place.writes.some((own) => contains(own, part) && contains(location, own))) return [];
      // If the same recovery restores the writing stack too, the two archives are compared below instead.
      if (rivals.some((rival) => rival.stack === stack && holds(rival, part))) return [];
      const except = place.writes.filter((own) => contains(part, own)).map(toPath);
      return [{ path: toPath(part), stack, reason: 'writer', except }];
    }),
  );
  const superseded = rivals.flatMap((rival): readonly KeptPart[] => {
    if (!overlaps(rival.location, place.location)) return [];
    const part = intersect(place.location, rival.location);
    if (!holds(rival, part) || (holds(place, part) && !isBetterCopy(rival, place, part))) return [];
    return [{ path: toPath(part), stack: rival.stack, reason: 'archive', except: [] }];
  });
  return [...new Map([...written, ...superseded].map((part) => [`${part.stack} ${part.path}`, part])).values()];
}

/**
 * Whether archive `a` has a better version of `part` than `b`. One with a database dump wins. Otherwise the newer one
 * wins, unless it is known to be less complete or less consistent.
 */
function isBetterCopy(a: ArchivedPlace, b: ArchivedPlace, part: Location): boolean {
  const isWriter = ({ writes }: ArchivedPlace): boolean => writes.some((own) => overlaps(own, part));
  const hasDump = (place: ArchivedPlace): boolean => place.hasDump && isSameLocation(place.location, part);
  const isFlawed = (place: ArchivedPlace, other: ArchivedPlace): boolean =>
    !isWriter(place) &&
    isWriter(other) &&
    (place.isTorn ||
      (isSameLocation(place.location, other.location) &&
        place.excludedGlobs.some((glob) => !other.excludedGlobs.includes(glob))));
  const lead =
    Number(hasDump(a)) - Number(hasDump(b)) ||
    Number(isFlawed(b, a)) - Number(isFlawed(a, b)) ||
    a.madeAtMs - b.madeAtMs ||
    Number(isWriter(a)) - Number(isWriter(b));
  return lead === 0 ? a.stack < b.stack : lead > 0;
}

/** Lists the other stacks that mount something that the restore replaces. */
export function listOtherUsers(
  place: ArchivedPlace,
  kept: readonly KeptPart[],
  others: readonly StackMounts[],
): readonly { readonly stack: string; readonly isWriter: boolean }[] {
  const at = (path: string): Location => descend(place.location, path);
  const isKept = (part: Location): boolean =>
    kept.some(({ path, except }) => contains(at(path), part) && !except.some((own) => overlaps(at(own), part)));
  return others.flatMap(({ stack, uses }) => {
    const affected = uses.filter(
      ({ location }) => overlaps(location, place.location) && !isKept(intersect(place.location, location)),
    );
    return affected.length === 0 ? [] : { stack, isWriter: affected.some(({ isWritable }) => isWritable) };
  });
}
