// Validates and groups paths that are relative to a project folder.
import { isStrictlyWithin } from '../../core/paths.ts';
import { UnsafeEntryError } from './files-fault.ts';

const MAX_LINK_BYTES = 4_096;

/** Checks whether an obsolete file is where a folder is now needed, or is below a path that becomes a file. */
export function isObstacle(
  obsolete: string,
  wanted: ReadonlySet<string>,
  folders: ReadonlyMap<string, readonly unknown[]>,
): boolean {
  if (folders.has(obsolete)) return true;
  for (const folder of folders.keys()) if (isStrictlyWithin(folder, obsolete)) return true;
  for (let parent = getParentPath(obsolete); parent !== ''; parent = getParentPath(parent))
    if (wanted.has(parent)) return true;
  return false;
}

/**
 * Returns the target of a symlink, or throws if it could leave the project folder. `..` is allowed only at the start,
 * because after a name it could escape through another link.
 */
export function parseLinkTarget(path: string, bytes: Uint8Array): string {
  if (bytes.length === 0 || bytes.length > MAX_LINK_BYTES)
    throw new UnsafeEntryError(path, 'is a link with an empty or overlong target');
  const target = Buffer.from(bytes).toString('utf8');
  const parts = target.split('/').filter((part) => part !== '' && part !== '.');
  const firstName = parts.findIndex((part) => part !== '..');
  const descent = firstName < 0 ? [] : parts.slice(firstName);
  const depth = path.split('/').length - 1;
  const isInside = (firstName < 0 ? parts.length : firstName) <= depth && !descent.includes('..');
  if (target.startsWith('/') || !isInside || target.includes('\0') || !Buffer.from(target).equals(bytes)) {
    throw new UnsafeEntryError(
      path,
      `is a link to ${JSON.stringify(target)}, which may point outside the project folder`,
    );
  }
  return target;
}

/** Callers have validated the path already. It is checked again because a bad one would write outside the folder. */
export function checkPath(path: string): void {
  const isUnsafe =
    path === '' ||
    path.includes('\0') ||
    path.split('/').some((part) => part === '' || part === '.' || part === '..' || part.toLowerCase() === '.git');
  if (isUnsafe) throw new UnsafeEntryError(JSON.stringify(path), 'is not a safe relative path');
  if (!path.isWellFormed()) throw new UnsafeEntryError(JSON.stringify(path), 'has a name that is not UTF-8');
}

/** Groups items by parent folder, in order of first appearance. */
export function groupByFolder<Item>(
  items: readonly Item[],
  getPath: (item: Item) => string,
): ReadonlyMap<string, Item[]> {
  return Map.groupBy(items, (item) => getParentPath(getPath(item)));
}

export function getParentPath(path: string): string {
  return path.slice(0, Math.max(0, path.lastIndexOf('/')));
}

export function getBaseName(path: string): string {
  return path.slice(path.lastIndexOf('/') + 1);
}
