// Compares what a stack's containers mount now with what they will mount after an operation, to find data at risk.
// Every operation uses this comparison. It does not know whether a location holds data, so callers must look there.
import { isWithin } from '../paths.ts';
import { contains, descend, findPathWithin, isSameLocation, type Location, overlaps } from './location.ts';
import type { Use } from './uses.ts';

export interface Finding {
  /**
   * - `left-behind`: no service will mount the data.
   * - `replaced`: the service gets other storage, while the data stays mounted somewhere else.
   * - `deleted`: Docker deletes the data with its container.
   * - `second-writer`: a container outside the operation writes to data that the operation copies or restores.
   */
  readonly kind: 'left-behind' | 'replaced' | 'deleted' | 'second-writer';
  /** The mount that has the data now. It may be read-only. For `second-writer`, it is the other container's. */
  readonly use: Use;
  /** What the service, or its successor, will find at that target. Null if nothing is mounted there. */
  readonly replacement: Pick<Use, 'service' | 'location'> | null;
  /** The relative paths below the location that stay mounted, or that the operation copies or restores elsewhere. */
  readonly except: readonly string[];
}

/** An operation copies or restores the contents of `from` to `to`. */
export interface Carried {
  readonly from: Location;
  readonly to: Location;
}

/**
 * Compares the mounts `before` and `after` an operation. `before` comes from the engine and never from git. `others`
 * are the mounts of the running containers that the operation leaves alone. Each location has at most one finding of a
 * kind, which names a writable mount if there is one.
 */
export function compareStorage(
  before: readonly Use[],
  after: readonly Use[],
  carried: readonly Carried[] = [],
  others: readonly Use[] = [],
): readonly Finding[] {
  const writersFirst = before.toSorted((a, b) => Number(b.isWritable) - Number(a.isWritable));
  const findings: Finding[] = [];
  for (const use of writersFirst) {
    const finding = compareUse(use, before, after, carried, others);
    if (finding && !findings.some((known) => isSameLocation(known.use.location, use.location))) findings.push(finding);
  }
  const secondWriters = others.filter(
    ({ location, isWritable }) => isWritable && carried.some(({ from }) => overlaps(from, location)),
  );
  return [
    ...findings,
    ...secondWriters.map((use): Finding => ({ kind: 'second-writer', use, replacement: null, except: [] })),
  ];
}

function compareUse(
  use: Use,
  before: readonly Use[],
  after: readonly Use[],
  carried: readonly Carried[],
  others: readonly Use[],
): Finding | null {
  if (after.includes(use)) return null;
  const copy = findCopy(use.location, carried);
  const data = copy ?? use.location;
  const successors = listSuccessors(use, before, after);
  if (successors.some(({ location }) => isSameLocation(location, data))) return null;
  const replacement = successors[0] ?? null;
  // Another stack that mounts a parent folder, as a backup tool does, does not keep the data in use.
  const isMounted =
    after.some(({ location }) => contains(location, data)) ||
    others.some(({ location }) => isSameLocation(location, data));
  if (isMounted) return replacement && { kind: 'replaced', use, replacement, except: [] };
  const kept = [...after.map(({ location }) => location), ...carried.map(({ from }) => from)];
  const except = [...new Set(kept.flatMap((location) => findPathWithin(use.location, location) || []))];
  return { kind: use.isEphemeral && !copy ? 'deleted' : 'left-behind', use, replacement, except };
}

function findCopy(location: Location, carried: readonly Carried[]): Location | null {
  for (const { from, to } of carried) {
    const path = findPathWithin(from, location);
    if (path !== null) return descend(to, path);
  }
  return null;
}

/**
 * Lists what the service will find at the mount's target. If the service is gone, a new service with the same target
 * counts as its successor.
 */
function listSuccessors(
  { service, target }: Use,
  before: readonly Use[],
  after: readonly Use[],
): readonly Pick<Use, 'service' | 'location'>[] {
  const own = after.filter((use) => use.service === service);
  const candidates =
    own.length > 0
      ? own.filter((use) => isWithin(target, use.target))
      : after.filter((use) => use.target === target && !before.some((old) => old.service === use.service));
  const depth = Math.max(...candidates.map((use) => use.target.length));
  return candidates
    .filter((use) => use.target.length === depth)
    .map((use) => ({ service: use.service, location: descend(use.location, target.slice(depth + 1)) }));
}
