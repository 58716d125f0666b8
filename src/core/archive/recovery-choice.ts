// A recovery takes either a group archive, whose stacks were backed up together, or each stack's own backup, which may
// be newer. This file tells the signers about the choice that a request did not make.

import { formatInstant, type Request } from '../spec/kinds/request.ts';
import { compareNewestFirst, type Ordered } from './order.ts';
import { isChoosable } from './wholeness.ts';

interface Dated extends Ordered {
  readonly id: string;
  readonly damagedAtMs?: number | null;
  readonly vanished?: true;
}
type Backup = Dated & { readonly kind: 'archive'; readonly stack: string; readonly purpose: string };
type Group = Dated & {
  readonly kind: 'group';
  readonly members: readonly { readonly stack: string; readonly archive: string }[];
};

const holdsStack = (archive: Backup | Group, name: string): boolean =>
  archive.kind === 'archive' ? archive.stack === name : archive.members.some(({ stack }) => stack === name);

const isMember = ({ id }: Dated, { members }: Group): boolean => members.some(({ archive }) => archive === id);

export const isNewerThanGroup = (backup: Dated, group: Group): boolean =>
  !isMember(backup, group) && compareNewestFirst(backup, group) < 0;

const shortenId = ({ id }: Dated): string => id.slice(0, 12);

/** Names the newer backups if a recovery takes a group archive, and otherwise the group archive that it passes over. */
export function describeOtherChoice(
  request: Request,
  listing: readonly (Backup | Group | { readonly kind: 'damaged' })[],
): readonly string[] {
  if (request.kind !== 'Recover') return [];
  const stacks = request.stacks.filter((stack) => !Object.hasOwn(request.from ?? {}, stack));
  const readable = listing.filter((entry) => entry.kind !== 'damaged').sort(compareNewestFirst);
  const ids = [request.archive, ...(request.moreArchives ?? [])];
  const named = ids.flatMap((id) => readable.find((entry) => entry.id === id) ?? []);
  const taken = stacks.flatMap((stack) => named.find((entry) => holdsStack(entry, stack)) ?? []);
  if (taken.length < stacks.length) return [];
  const usable = readable.filter(({ damagedAtMs }) => (damagedAtMs ?? null) === null).filter(isChoosable);
  const backups = usable.filter((entry) => entry.kind === 'archive');

  const newer = taken.flatMap((archive, index) => {
    const newest = backups.find(({ stack }) => stack === stacks[index]);
    return archive.kind === 'group' && newest && isNewerThanGroup(newest, archive) ? newest : [];
  });
  if (newer.length > 0) {
    const dates = newer.map(({ stack, madeAtMs }) => `${stack} (${formatInstant(madeAtMs)})`).join(', ');
    const rest = taken.filter((_, index) => !newer.some(({ stack }) => stack === stacks[index]));
    // A stack comes from the first archive in the list that holds it.
    const list = [...newer, ...named.filter((entry) => rest.includes(entry))].map(shortenId).join(',');
    return [`a backup newer than the group archive exists of ${dates}; for the newer data, request --archive ${list}`];
  }

  const groups = usable.filter((entry) => entry.kind === 'group');
  const isOfOneMoment =
    new Set(taken).size <= 1 || groups.some((group) => taken.every((archive) => isMember(archive, group)));
  const common = groups.find((group) => stacks.every((stack) => holdsStack(group, stack)));
  if (isOfOneMoment || !common) return [];
  return [
    `these backups were taken separately; for the group archive of ${formatInstant(common.madeAtMs)}, which has the stacks together, request --archive ${shortenId(common)}`,
  ];
}
