// Decides which backup setting, if any, should name a volume or folder. Either one is called a place here.
import type { MountCoverage, Verdict } from '../archive/coverage.ts';
import { isStrictlyWithin, isWithin } from '../paths.ts';
import { type BackupDataSource, formatSourceGlob, matchesAnyGlob } from '../spec/backup-selection.ts';
import type { Location } from '../storage/location.ts';
import { type DataKind, DISPENSABLE, isDispensable } from './classify.ts';
import { isLarge } from './subfolders.ts';
import { isSystemFolder } from './system-folders.ts';

/** A subfolder of a volume or folder that a backup of the whole can skip. */
export interface Part {
  readonly path: string;
  readonly kind: keyof typeof DISPENSABLE;
  readonly sizeBytes: number | null;
  /** The stack that writes it and backs it up. */
  readonly owner?: string;
}

/** A large folder of uploads, which a rehearsal can do without. `path` is empty for the place itself. */
export interface BulkFolder {
  readonly path: string;
  readonly sizeBytes: number | null;
}

export interface Place {
  readonly type: MountCoverage['type'];
  readonly location: BackupDataSource;
  /** The volume's name on the engine, or the mounted path. */
  readonly source: string;
  /** `source` with its links resolved. */
  readonly realPath: string;
  /** Where the data is, as all stacks see it. */
  readonly address: Location;
  readonly isWritable: boolean;
  /** Whether only programs that browse or copy the files of others use it. */
  readonly isOnlyManaged: boolean;
  /** Whether the present settings back it up. */
  readonly verdict: Verdict;
  readonly kind: DataKind;
  readonly sizeBytes: number | null;
  /** Whether all of it can be left out of backups, judging by more than its name. */
  readonly isExpendable: boolean;
  /** The subfolders and files for whose sake a media library should be backed up after all. */
  readonly valuables: readonly string[];
  readonly parts: readonly Part[];
  readonly bulk: readonly BulkFolder[];
  /** False on a file system such as NFS or ZFS, where a scan does not prove that nothing has changed. */
  readonly showsChanges: boolean;
  /** The paths inside it that the settings already exclude. */
  readonly excludedPaths: readonly string[];
  /** Set if it belongs to another stack. `isUndecided` means that `protect` has yet to be run for that stack. */
  readonly owner?: { readonly stack: string; readonly isBackedUp: boolean; readonly isUndecided: boolean };
  /** Whether the stack's settings already ask for it. */
  readonly isListed: boolean;
  /** Whether it is a host path that `archives.hostRoots` does not allow yet. */
  readonly needsRoot: boolean;
  /** Why a backup could not read it, with the next step. */
  readonly obstacle: string | null;
  /** Whether its name contains a secret value, which must not get into git. */
  readonly isSecret: boolean;
}

export interface PlaceContext {
  /** The volumes and folders of all stacks that share the settings file. */
  readonly places: readonly Place[];
  /** Whether there is an archive or a backup setting. Without either, no coverage exists that could be reduced. */
  readonly hasBackups: boolean;
  /** False for an app that selects its own volumes. */
  readonly mayExclude: boolean;
  readonly hasSettingsFile: boolean;
}

export type Decision =
  | { readonly change: 'none' | 'exclude' | 'suggest-exclusion' | 'include' }
  | { readonly change: 'refuse'; readonly reason: string };

export function decidePlace(place: Place, context: PlaceContext): Decision {
  const { verdict, location } = place;
  if (verdict.status === 'excluded') return { change: 'none' };
  const glob = formatSourceGlob(location);
  const matched = context.places.filter((other) => matchesAnyGlob([glob], other.location));
  const isNameable = !place.isSecret && /^[^*?\\\u0000-\u001f]{1,200}$/.test(glob);
  // Another stack's data that this stack only reads needs no exclusion. Leaving it unmentioned lets a later run of
  // `protect` notice if the owner has gone.
  if (place.owner && !place.isWritable && !place.isListed && verdict.status === 'uncovered') return { change: 'none' };
  if (isNameable && context.mayExclude && matched.every((other) => mayLeaveOut(other, context)))
    return { change: 'exclude' };
  if (verdict.status === 'captured')
    return { change: context.mayExclude && isSeparable(place, context) ? 'suggest-exclusion' : 'none' };
  if (!['not-included', 'root-not-allowed'].includes(verdict.reason)) return { change: 'none' };
  const reason = isNameable ? findRefusal(place, context) : describeName(place);
  return reason === null ? { change: 'include' } : { change: 'refuse', reason };
}

const isUnwanted = ({ isExpendable, owner }: Place): boolean => isExpendable || owner !== undefined;

function isSeparable(place: Place, { places }: PlaceContext): boolean {
  if (!isUnwanted(place) || place.isListed) return false;
  // A folder is archived together with all mounts inside it, so excluding it could also drop data that is mounted below
  // it.
  const isNested = places.some(({ source, kind }) => kind !== 'system' && isStrictlyWithin(place.source, source));
  return !isNested || places.every((other) => isUnwanted(other) || !isStrictlyWithin(other.source, place.source));
}

function mayLeaveOut(place: Place, context: PlaceContext): boolean {
  if (!isSeparable(place, context)) return false;
  if (place.verdict.status !== 'captured') return true;
  return !context.hasBackups && place.obstacle === null && (place.owner !== undefined || isLarge(place.sizeBytes));
}

/**
 * Lists the subfolders of a volume or folder that the backup settings could exclude, and do not yet. A subfolder that
 * holds another mount is left out, because that mount gets its own decision.
 */
export const listNewParts = (place: Place, { places }: Pick<PlaceContext, 'places'>): readonly Part[] =>
  place.parts.filter(
    ({ path }) =>
      /^[^*?[\]\\\u0000-\u001f]{1,500}$/.test(path) &&
      !place.excludedPaths.some((excluded) => isWithin(path, excluded)) &&
      !places.some(({ source }) => isWithin(source, `${place.source}/${path}`)),
  );

const describeName = ({ isSecret, kind }: Place): string =>
  `its path ${isSecret ? 'contains a secret' : 'is too long or contains a wildcard'}; ${
    isDispensable(kind)
      ? `it looks like ${DISPENSABLE[kind]}, so add a glob for it to \`backup.volumes.exclude\``
      : 'add a folder above it to `backup.hostPaths` and `archives.hostRoots`'
  }`;

function findRefusal({ obstacle, needsRoot, source, realPath }: Place, context: PlaceContext): string | null {
  // The mounts inside a folder are archived as part of that folder, which follows no symlink and skips excluded folders
  // whole.
  const inner = context.places.filter((other) => isStrictlyWithin(other.source, source));
  const isCutOff = (place: Place): boolean =>
    !isStrictlyWithin(place.realPath, realPath) ||
    inner.some((other) => other.verdict.status === 'excluded' && isStrictlyWithin(place.source, other.source));
  const lost = inner.find((other) => other.verdict.status === 'captured' && isCutOff(other));
  if (lost) return `backing it up would drop ${lost.source} from the archives; mount the two side by side`;
  if (obstacle !== null || !needsRoot) return obstacle;
  if (isSystemFolder(source) || isSystemFolder(realPath))
    return `${realPath} is a system folder; add it to \`archives.hostRoots\` yourself, or to \`backup.volumes.exclude\``;
  return context.hasSettingsFile
    ? null
    : 'only windlass.yaml can allow a host folder; create one, or name it with --config';
}
