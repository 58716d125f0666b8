// Resolves and checks the archive that a new request names, using what a controller is known to have.

import { formatRestoreCaveat } from '../../core/archive/caveats.ts';
import { describeFailedDrill } from '../../core/archive/failed-drill.ts';
import { compareNewestFirst } from '../../core/archive/order.ts';
import { describeOtherChoice, isNewerThanGroup } from '../../core/archive/recovery-choice.ts';
import { isArchiveIdPrefix, LATEST, selectArchive } from '../../core/archive/select-archive.ts';
import { isChoosable } from '../../core/archive/wholeness.ts';
import { oneLine } from '../../core/escape-text.ts';
import { Fault } from '../../core/fault.ts';
import type { PublishedArchive, SharedServer } from '../../core/published/document.ts';
import { isInPlaceRequest, type Request } from '../../core/spec/kinds/request.ts';
import { findClosestMatch, formatNameList } from '../../core/spec/suggest.ts';
import { getProjectName } from '../../core/state/stack-id.ts';
import type { SharedPlace } from '../../core/storage/shared-places.ts';
import { UsageError } from '../../core/usage-error.ts';

export type ReadableArchive = Exclude<PublishedArchive, { kind: 'damaged' }>;

export interface ControllerInventory {
  /** Where the lists come from, such as `the status document`. */
  readonly origin: string;
  /** Set if it was read from this machine's state directory, which can answer further questions. */
  readonly isLocal?: true;
  readonly stacks: readonly string[];
  readonly sharedServers?: readonly SharedServer[] | undefined;
  readonly sharedData?: readonly SharedPlace[] | undefined;
  /** Null if the archives could not be listed. */
  readonly archives: readonly PublishedArchive[] | null;
  /** The IDs of further archives that only a replica has. Null if a replica may have any. */
  readonly replicaOnly?: readonly string[] | null | undefined;
  /** Whether the lists are current, whole and about this fleet, so that absence from them proves something. */
  readonly isComplete: boolean;
}

export const listArchiveStacks = (archive: ReadableArchive): readonly string[] =>
  archive.kind === 'archive' ? [archive.stack] : archive.members.map(({ stack }) => stack);

export const listKnownStacks = (inventory: ControllerInventory | null): readonly string[] => [
  ...new Set([
    ...(inventory?.stacks ?? []),
    ...(inventory?.archives ?? []).flatMap((archive) => (archive.kind === 'damaged' ? [] : listArchiveStacks(archive))),
  ]),
];

/**
 * Describes what the request's archives cannot bring back. For a clone or move of the live stack, its newest archive
 * tells what to expect, but not the cure, because the container may have been replaced since.
 */
export function describeKnownCaveats(request: Request, archives: readonly PublishedArchive[]): readonly string[] {
  if (isInPlaceRequest(request)) return [];
  const own = archives.filter((archive) => archive.kind === 'archive');
  if (request.kind !== 'Recover' && request.archive === undefined) {
    const [newest] = own.filter(({ stack }) => stack === request.stack).sort(compareNewestFirst);
    // A move carries the files of a database, in which its subscriptions stay as they are.
    return (newest?.caveats ?? [])
      .filter(({ kind }) => request.kind !== 'Move' || kind !== 'subscription')
      .map(({ message }) => `as of the last backup, ${message}; the request's outcome will give the cure`);
  }
  const lines = listUsedArchives(request, archives).flatMap(({ stack, caveats = [] }) =>
    caveats.map((caveat) => `in the archive of ${stack}, ${formatRestoreCaveat(caveat)}`),
  );
  return [...lines, ...describeOtherChoice(request, archives)];
}

export const describeFailedDrills = (request: Request, archives: readonly PublishedArchive[]): readonly string[] =>
  listUsedArchives(request, archives).flatMap(({ id, failedDrill }) =>
    failedDrill ? oneLine(describeFailedDrill(id, failedDrill)) : [],
  );

type StackArchive = Extract<PublishedArchive, { kind: 'archive' }>;

function listUsedArchives(request: Request, archives: readonly PublishedArchive[]): readonly StackArchive[] {
  if (isInPlaceRequest(request)) return [];
  const { stacks = [], from = {}, moreArchives = [] } = request.kind === 'Recover' ? request : {};
  const named = [request.archive, ...moreArchives];
  const members = archives.flatMap((group) =>
    group.kind === 'group' && named.includes(group.id) ? group.members : [],
  );
  const isNamed = (id: string): boolean => named.includes(id) || members.some(({ archive }) => archive === id);
  const isUsed = ({ id, stack }: StackArchive): boolean =>
    Object.values(from).some(({ archive }) => archive === id) ||
    (isNamed(id) && (request.kind !== 'Recover' || (stacks.includes(stack) && !Object.hasOwn(from, stack))));
  return archives.filter((archive) => archive.kind === 'archive').filter(isUsed);
}

export interface ArchiveNeed {
  readonly stacks: readonly string[];
  /** Only a recovery accepts a group archive. */
  readonly acceptsGroup: boolean;
}

const fitsNeed = (archive: ReadableArchive, { stacks, acceptsGroup }: ArchiveNeed): boolean =>
  (acceptsGroup || archive.kind === 'archive') && stacks.every((stack) => listArchiveStacks(archive).includes(stack));

/** Whether `latest` means a group archive: one holds all the stacks, and not each of them has a newer backup. */
export function prefersGroupArchive(inventory: ControllerInventory | null, need: ArchiveNeed): boolean {
  const group = selectLatest(listUsable(inventory, need));
  if (group?.kind !== 'group') return false;
  return need.stacks.some((stack) => {
    const backup = selectLatest(listUsable(inventory, { stacks: [stack], acceptsGroup: false }));
    return !backup || !isNewerThanGroup(backup, group);
  });
}

const listUsable = (inventory: ControllerInventory | null, need: ArchiveNeed): readonly ReadableArchive[] =>
  (inventory?.archives ?? [])
    .filter((archive) => archive.kind !== 'damaged')
    .filter((archive) => archive.damagedAtMs === null && fitsNeed(archive, need))
    .sort(compareNewestFirst);

/** Lists the undamaged archives that could serve the request, newest first. Throws UsageError if there are none. */
export function listCandidates(inventory: ControllerInventory | null, need: ArchiveNeed): readonly ReadableArchive[] {
  if (!inventory?.archives) throw createUnknownListError();
  const candidates = listUsable(inventory, need);
  if (candidates.length > 0) return candidates;
  throw new UsageError(
    `${inventory.origin} lists no usable archive of ${need.stacks.join(', ')}\n  help     see windlass backups list`,
  );
}

function selectLatest(newestFirst: readonly ReadableArchive[]): ReadableArchive | undefined {
  const backups = newestFirst.filter(isChoosable);
  // The main store goes first, because a replica may still have a newer backup that the operator has removed.
  return backups.find(({ store }) => store === undefined) ?? backups[0];
}

export function findLatestArchive(inventory: ControllerInventory | null, need: ArchiveNeed): ReadableArchive {
  const latest = selectLatest(listCandidates(inventory, need));
  if (latest !== undefined) return latest;
  throw new UsageError(
    `${need.stacks.join(', ')} has only safety archives or archives of vanished data\n  help     name one with --archive ID`,
  );
}

/**
 * Finds an archive by its ID, the start of its ID, a stack's name or `latest`. A full ID that is not in the inventory
 * gives null instead of an error if the archive may exist all the same, or if `allowsUnknown` is set.
 */
export function findArchive(
  inventory: ControllerInventory | null,
  prefix: string,
  need: ArchiveNeed,
  allowsUnknown: boolean,
): PublishedArchive | null {
  const archives = inventory?.archives ?? [];
  const [subject, ...others] = need.stacks;
  const namesSubject =
    subject !== undefined && others.length === 0 && [subject, getProjectName(subject)].includes(prefix);
  if (prefix === LATEST || namesSubject) return findLatestArchive(inventory, need);
  const archive = selectListed(archives, prefix);
  if (archive === null) {
    if (!isArchiveIdPrefix(prefix))
      throw new UsageError(
        `--archive takes \`latest\`, a stack with a backup, or 8 to 64 lower-case hex digits, not ${prefix}`,
      );
    const isFull = prefix.length === 64;
    if (isFull && (allowsUnknown || !provesAbsence(inventory, prefix, need))) return null;
    if (!inventory?.archives) throw createUnknownListError();
    const ids = archives.flatMap((entry) => (entry.kind !== 'damaged' && fitsNeed(entry, need) ? entry.id : []));
    const closest = findClosestMatch(prefix.slice(0, 12), ids.map(shortenId));
    throw new UsageError(
      [
        `archive ${prefix} not found in ${inventory.origin}${closest === null ? '' : `; did you mean ${closest}?`}`,
        `  known    ${formatNameList(ids.map(shortenId), 5) || `no archive of ${need.stacks.join(', ')}`}`,
        '  help     if it is newer than that list or yet to be imported, pass its full ID and --allow-unknown',
      ].join('\n'),
    );
  }
  if (archive.kind === 'damaged' || fitsNeed(archive, need)) return archive;
  const member = archive.kind === 'group' && archive.members.find(({ stack }) => stack === need.stacks[0]);
  throw new UsageError(
    member && !need.acceptsGroup
      ? `${shortenId(archive.id)} is a group archive\n  help     use its member ${shortenId(member.archive)}, or restore the group with \`windlass request recover\``
      : `archive ${shortenId(archive.id)} holds ${listArchiveStacks(archive).join(', ')}, not ${need.stacks.join(', ')}\n  help     name the archived stack; --target or --rename gives it another name`,
  );
}

function selectListed(archives: readonly PublishedArchive[], name: string): PublishedArchive | null {
  try {
    return selectArchive(archives, name);
  } catch (error) {
    throw error instanceof Fault ? new UsageError(error.message) : error;
  }
}

function provesAbsence(inventory: ControllerInventory | null, id: string, need: ArchiveNeed): boolean {
  if (!inventory?.archives || !inventory.isComplete) return false;
  if (inventory.replicaOnly === null || inventory.replicaOnly?.includes(id)) return false;
  // A recovery may be requested on a new controller, before its archive is imported.
  return !need.acceptsGroup || inventory.archives.length > 0;
}

const shortenId = (id: string): string => id.slice(0, 12);

const createUnknownListError = (): UsageError =>
  new UsageError(
    "cannot list the archives: this clone has neither a status document nor the controller's state directory\n  help     on the controller's host, run this with sudo. Elsewhere, pass --archive with the full ID from `windlass backups list -o json` on the controller, or set sources[].status there",
  );
