// What Windlass remembers in order to notice that a volume or folder of a deployed stack was deleted.
import { listProjectContainers } from '../diff/containers.ts';
import type { ObservedIndex } from '../diff/observed-index.ts';
import type { Desired } from '../state/desired.ts';
import { isAnonymous, isSameLocation, isUnnamed, type Location } from './location.ts';
import { isVolume, type LeftBehind } from './record.ts';
import { listDefinedUses, listObservedUses } from './stack-uses.ts';
import type { Use } from './uses.ts';

export interface WatchedUse extends Pick<Use, 'service' | 'target' | 'location' | 'container'> {
  /**
   * Tells the volume or folder from a later one of the same name. If it is absent, only missing storage is noticed. Null
   * means that a deletion would lose nothing, as with a folder from git.
   */
  readonly identity?: string | null | undefined;
  /** The key under which the stack created the volume. Backups keep that name while a container inherits the volume. */
  readonly key?: string;
  /** When the container last started. Each start mounts whatever is at the path by then. */
  readonly startedAt?: string;
  /**
   * When the oldest entry of a folder was created, as seen after that start. Null if none outlasted the start, as with
   * generated files. Absent if no entry was seen.
   */
  readonly filledAtMs?: number | null | undefined;
  /** Set once a pass has seen data in the storage, so that an empty backup no longer excuses its loss. */
  readonly wasFilled?: true;
  /** When a pass found the storage empty although its service had had time to write. Null if it could not look. */
  readonly emptyAtMs?: number | null;
}

export interface Sighting {
  readonly state: 'present' | 'missing' | 'replaced' | 'unreadable';
  readonly identity: WatchedUse['identity'];
  /** The replacement may be a copy of the data. */
  readonly isUncertain?: true;
  /** The size of its files, if it has only new ones that the service may have saved over those of a copy. */
  readonly savedBytes?: number;
  /** The folder is the same one, but none of its entries is. The service itself may have deleted them. */
  readonly isEmptied?: true;
}

export interface Loss {
  /** What the operator must do before a restore can run. */
  readonly preparation?: string;
  readonly use: WatchedUse;
  readonly sighting: Sighting;
}

export interface VanishedData extends Loss {
  readonly isCache: boolean;
  /** A recent backup found the storage empty, and no archive has data of it. The notice then ends by itself. */
  readonly wasEmpty?: boolean;
  /** How to get the data back. */
  readonly advice: string;
  /** The archives that the search could not read. Retention keeps them, because one may be the last with the data. */
  readonly unreadArchives: readonly string[];
  /** When to search the archives again, or null if the last archive is known for certain. */
  readonly searchAtMs: number | null;
  /** When the storage was replaced, or else when it was found missing. */
  readonly lostAtMs: number;
  /** What the status shows. While `isUnplanned` is set, no service starts without the data. */
  readonly notice: LeftBehind;
}

export interface WatchedData {
  /** When the engine showed `uses`. */
  readonly atMs: number;
  readonly uses: readonly WatchedUse[];
  readonly vanished: readonly VanishedData[];
}

/** A pending change of the record, which the code that acts on an evaluation stores. */
export interface WatchUpdate {
  readonly before: WatchedData | null;
  readonly after: WatchedData;
}

export const wasSeenFilled = ({ wasFilled, filledAtMs }: WatchedUse): boolean =>
  wasFilled === true || filledAtMs !== undefined;

/** A network share outlives its volume. */
export function isWorthWatching({ isWritable, isEphemeral, location }: Use): boolean {
  if (!isWritable || isEphemeral || isUnnamed(location)) return false;
  return !(isVolume(location) && location.share);
}

export function listWatchableUses(desired: Desired, index: ObservedIndex): readonly WatchedUse[] {
  return listObservedUses(desired, index)
    .filter((use) => use.container !== undefined && isWorthWatching(use))
    .map(({ isWritable: _isWritable, ...use }) => {
      const volume = isVolume(use.location) ? index.volumes.get(use.location.name) : undefined;
      const key = volume?.project === desired.project && volume.key;
      const container = listProjectContainers(index, desired.project).find(({ id }) => id === use.container);
      return { ...use, ...(key && { key }), ...(container?.detail && { startedAt: container.detail.startedAt }) };
    });
}

/** Whether the container has not started again since `known` was recorded, as far as the observation shows. */
export const isSameStart = (known: WatchedUse, observed: WatchedUse): boolean =>
  known.container === observed.container &&
  known.target === observed.target &&
  (observed.startedAt === undefined || known.startedAt === observed.startedAt);

/** Returns the ID of a container that has started on the storage of `use` since the `known` uses were recorded. */
export const findRestarted = (
  use: WatchedUse,
  known: readonly WatchedUse[],
  observed: readonly WatchedUse[],
): string | undefined =>
  observed.find(
    (other) =>
      other.service === use.service &&
      isSameStorage(other.location, use.location) &&
      !known.some((old) => isSameStart(old, other)),
  )?.container;

/** The subpaths of a volume are deleted together. */
export const isSameStorage = (a: Location, b: Location): boolean =>
  isVolume(a) && isVolume(b) ? a.name === b.name && a.swarmNode === b.swarmNode : isSameLocation(a, b);

/** Lists the services that look for this data. If there is none, git has given the data up or moved it. */
export function listDataUsers(desired: Desired, { service, target, location }: WatchedUse): readonly string[] {
  const defined = listDefinedUses(desired);
  const users = defined.filter(({ location: other }) =>
    isVolume(other) && isVolume(location) ? other.name === location.name : isSameLocation(other, location),
  );
  if (users.length > 0) return users.map((use) => use.service);
  const mount = defined.find((use) => use.service === service && use.target === target);
  const isImplied = mount ? isUnnamed(mount.location) : isAnonymous(location);
  return isImplied && desired.services.some(({ name }) => name === service) ? [service] : [];
}
