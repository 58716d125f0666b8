// Decides which archive a user means by an ID, the start of an ID, a stack's name or `latest`.

import { Fault } from '../fault.ts';
import { findClosestMatch, formatNameList } from '../spec/suggest.ts';
import { formatStackId, getNodeName, getProjectName } from '../state/stack-id.ts';
import { compareNewestFirst, type Ordered } from './order.ts';
import { isChoosable } from './wholeness.ts';

export const LATEST = 'latest';

/** What is needed of an entry in a store's listing, or in the status document. */
export type SelectableArchive =
  | {
      readonly kind: 'archive';
      readonly id: string;
      readonly stack: string;
      readonly purpose: string;
      readonly madeAtMs: number;
      readonly orderMs?: number;
      readonly damagedAtMs?: number | null;
      readonly vanished?: true;
    }
  | { readonly kind: 'group' | 'damaged'; readonly id: string };

/**
 * Whether the name is at least 8 hex digits of an archive ID. With fewer, a typing error could select another archive.
 */
export const isArchiveIdPrefix = (name: string): boolean => /^[0-9a-f]{8,64}$/.test(name);

const listStacks = (archives: readonly SelectableArchive[]): readonly string[] => [
  ...new Set(archives.flatMap((archive) => (archive.kind === 'archive' ? archive.stack : []))),
];

/**
 * Returns null if nothing matches, and throws USAGE if the name is ambiguous. A stack's name selects its newest backup,
 * and `latest` that of `stack`, or of any stack. Both skip damaged archives, those of vanished data, and safety
 * archives, each of which holds the data that a restore was meant to replace.
 */
export function selectArchive<Archive extends SelectableArchive>(
  archives: readonly Archive[],
  name: string,
  stack?: string,
): Archive | null {
  const byId = isArchiveIdPrefix(name) ? archives.filter(({ id }) => id.startsWith(name)) : [];
  if (byId.length > 1) throw new Fault('USAGE', `archive ID ${name} matches ${byId.length} archives; use more digits`);
  if (byId[0]) return byId[0];
  const owner = name === LATEST ? stack : findOwner(listStacks(archives), name, stack);
  let newest: { readonly archive: Archive; readonly entry: Ordered } | null = null;
  for (const archive of archives) {
    const entry: SelectableArchive = archive;
    if (entry.kind !== 'archive' || !isChoosable(entry) || (entry.damagedAtMs ?? null) !== null) continue;
    if (entry.stack === (owner ?? entry.stack) && (newest === null || compareNewestFirst(entry, newest.entry) < 0))
      newest = { archive, entry };
  }
  return newest?.archive ?? null;
}

/**
 * Returns the ID of the stack that `name` means. A name without `@NODE` is enough if only one node has a stack of that
 * name, or if it is the name of `subject`, the stack that the command is about.
 */
function findOwner(stacks: readonly string[], name: string, subject: string | undefined): string {
  if (name.includes('@')) return formatStackId(getProjectName(name), getNodeName(name));
  if (subject !== undefined && getProjectName(subject) === name) return subject;
  const namesakes = stacks.filter((stack) => getProjectName(stack) === name);
  if (namesakes.length <= 1) return namesakes[0] ?? name;
  const addresses = namesakes.map((stack) => `${name}@${getNodeName(stack)}`);
  throw new Fault('USAGE', `${name} has archives from several nodes; name one of ${addresses.join(', ')}`);
}

/** Explains why `selectArchive` found nothing. */
export function createNoArchiveFault(archives: readonly SelectableArchive[], name: string, stack?: string): Fault {
  if (isArchiveIdPrefix(name)) return new Fault('ARCHIVE_MISSING', `archive ${name} not found`);
  const stacks = listStacks(archives);
  const owner = name === LATEST ? stack : findOwner(stacks, name, stack);
  if (owner === undefined ? stacks.length > 0 : stacks.includes(owner))
    return new Fault(
      'ARCHIVE_MISSING',
      `${owner ?? 'the store'} has only safety archives, damaged archives and archives of vanished data; name one by its ID`,
    );
  if (name === LATEST) return new Fault('ARCHIVE_MISSING', `${owner ?? 'the store'} has no archive`);
  const closest = findClosestMatch(name, [LATEST, ...stacks]);
  const hint =
    closest === null ? `stacks with archives: ${formatNameList(stacks, 10) || 'none'}` : `did you mean ${closest}?`;
  return new Fault(
    'USAGE',
    `${name} is not \`latest\`, a stack with an archive, or at least 8 hex digits of an archive ID; ${hint}`,
  );
}
