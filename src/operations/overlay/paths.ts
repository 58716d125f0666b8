// Paths relative to the repository root, where '' is the root.
import { basename } from 'node:path';
import { isWithin } from '../../core/paths.ts';
import type { HostFiles } from '../../ports/host-files.ts';

export const isInNodeOverlay = ({ overlay, isOverlayOnNode }: HostFiles, hostPath: string): boolean =>
  isOverlayOnNode === true && overlay !== null && isWithin(hostPath, overlay);

const KEEP_FILES: ReadonlySet<string> = new Set(['.gitkeep', '.keep', '.gitignore']);

/** Whether the file only exists so that git keeps its directory. */
export const isKeepFile = (path: string): boolean => KEEP_FILES.has(basename(path));

export const leavesRepository = (path: string): boolean => `${path}/`.startsWith('../');

/** Maps a path outside the repository to the path that represents it among the stack's files in the state directory. */
export const toOutsidePath = (path: string): string => `.outside/${path.replaceAll('..', '__')}`;

export const toTreeName = (path: string): string => (leavesRepository(path) ? toOutsidePath(path) : path);

/**
 * Like `isWithin`, but for a path that may leave the repository: the root does not contain a path such as `../data`.
 */
export const isAtOrBelow = (path: string, folder: string): boolean =>
  folder === '' ? !leavesRepository(path) : isWithin(path, folder);

export const overlaps = (a: string, b: string): boolean => isAtOrBelow(a, b) || isAtOrBelow(b, a);

export function trackedBelow<File extends { readonly path: string }>(
  files: readonly File[],
  folder: string,
): readonly File[] {
  return files.filter(({ path }) => path === folder || (isAtOrBelow(path, folder) && !isKeepFile(path)));
}

/** The directory in which `location` has the repository path `path`; null when it is laid out differently. */
export function findCheckoutRoot(location: string, path: string): string | null {
  if (path === '') return location;
  return location.endsWith(`/${path}`) ? location.slice(0, -path.length - 1) || '/' : null;
}
