// Validates and groups paths that are relative to a project folder.
import { NotToWrite } from './files-fault.ts';

const MAX_LINK_BYTES = 4_096;

/** Is `gone` a file where a folder is wanted, or does it lie below a name that is to be a file? */
export function isObstacle(
  gone: string,
  wanted: ReadonlySet<string>,
  folders: ReadonlyMap<string, readonly unknown[]>,
): boolean {
  if (folders.has(gone)) return true;
  for (const folder of folders.keys()) if (folder.startsWith(`${gone}/`)) return true;
  for (let at = folderOf(gone); at !== ''; at = folderOf(at)) if (wanted.has(at)) return true;
  return false;
}

/**
 * The target of a link, when it stays inside the project folder whatever other links there are: steps up first, then
 * only down. A step up after a name could leave through a link that the name is.
 */
export function linkTarget(path: string, bytes: Uint8Array): string {
  if (bytes.length === 0 || bytes.length > MAX_LINK_BYTES)
    throw new NotToWrite(path, 'is a link with an unusable target');
  const target = Buffer.from(bytes).toString('utf8');
  const parts = target.split('/').filter((part) => part !== '' && part !== '.');
  const ups = parts.findIndex((part) => part !== '..');
  const down = ups < 0 ? [] : parts.slice(ups);
  const depth = path.split('/').length - 1;
  const isInside = (ups < 0 ? parts.length : ups) <= depth && !down.includes('..');
  if (target.startsWith('/') || !isInside || target.includes('\0') || !Buffer.from(target).equals(bytes)) {
    throw new NotToWrite(path, `is a link to ${JSON.stringify(target)}, which leaves the folder`);
  }
  return target;
}

/** The paths were judged before; here a mistake would write outside the folder, so they are looked at again. */
export function checkPath(path: string): void {
  const isBad =
    path === '' ||
    path.includes('\0') ||
    path.split('/').some((part) => part === '' || part === '.' || part === '..' || part.toLowerCase() === '.git');
  if (isBad) throw new NotToWrite(JSON.stringify(path), 'is not a path that may be written');
  if (!path.isWellFormed()) throw new NotToWrite(JSON.stringify(path), 'has a name that is not UTF-8');
}

/** In the order of their first appearance. */
export function byFolder<Item>(items: readonly Item[], pathOf: (item: Item) => string): ReadonlyMap<string, Item[]> {
  const folders = new Map<string, Item[]>();
  for (const item of items) {
    const folder = folderOf(pathOf(item));
    const group = folders.get(folder);
    if (group === undefined) folders.set(folder, [item]);
    else group.push(item);
  }
  return folders;
}

export function folderOf(path: string): string {
  return path.slice(0, Math.max(0, path.lastIndexOf('/')));
}

export function nameOf(path: string): string {
  return path.slice(path.lastIndexOf('/') + 1);
}
