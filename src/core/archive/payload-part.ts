// Describes the part of an archived volume or folder that a drill or rehearsal restores, for tar and for restic.
import { normalizeEntryName, type TarEntry } from './tar-listing.ts';

/** Paths are relative to the root of the volume or folder, which is ''. */
export interface PayloadPart {
  /**
   * The contents of these folders are left out, except for `emptyFolders`, `kept` and the folders that lead to them.
   */
  readonly without: readonly string[];
  /** These folders are restored without their contents. */
  readonly emptyFolders: readonly string[];
  /** These files, links and folders are restored in full. */
  readonly kept: readonly string[];
}

/** Lists the folders that lead to a path, from the root down. */
export function listParents(path: string): readonly string[] {
  const parents = path === '' ? [] : [''];
  for (let end = path.indexOf('/'); end >= 0; end = path.indexOf('/', end + 1)) parents.push(path.slice(0, end));
  return parents;
}

export function toPartPath(entryName: string): string {
  const name = normalizeEntryName(entryName);
  return name === '.' ? '' : name;
}

/** Returns a function that tells whether an entry of a tar belongs to the part. */
export function createPartFilter(
  part: PayloadPart,
): (entry: Pick<TarEntry, 'path' | 'type' | 'linkTarget'>) => boolean {
  const [without, kept] = [new Set(part.without), new Set(part.kept)];
  const alone = new Set([...part.emptyFolders, ...[...part.emptyFolders, ...part.kept].flatMap(listParents)]);
  const includes = (entryName: string): boolean => {
    const path = toPartPath(entryName);
    const parents = listParents(path);
    if (kept.has(path) || alone.has(path) || parents.some((parent) => kept.has(parent))) return true;
    return !parents.some((parent) => without.has(parent));
  };
  // tar stores the content of a hard link under its first name, and cannot create the link without that.
  return ({ path, type, linkTarget }) => includes(path) && (type !== 'hardlink' || includes(linkTarget ?? ''));
}

/**
 * Returns the patterns for `restic restore --include`. A pattern also matches everything below its path, and the last
 * one that matches decides, so each folder comes before what lies in it.
 */
export function toResticIncludes({ without, emptyFolders, kept }: PayloadPart): readonly string[] {
  const toPattern = (path: string): string => (path === '' ? '' : `/${path.replace(/[\\*?[\]]/g, '\\$&')}`);
  return [
    '/*',
    ...without.map((folder) => `!${toPattern(folder)}/*`),
    ...emptyFolders.toSorted().flatMap((folder) => [toPattern(folder), `!${toPattern(folder)}/*`]),
    ...kept.map((path) => toPattern(path) || '/*'),
  ];
}
