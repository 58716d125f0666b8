// Resolves the bind sources that Windlass mounts itself, without Compose.
import { isAbsolute, join, resolve } from 'node:path';
import { isWithin } from '../paths.ts';
import type { Desired } from './desired.ts';

/** Where a job's bind source is on the host. A job must see the same `./data` as the stack's services. */
export function locateBindSource(
  {
    projectDir,
    overlay,
    privatePaths = {},
    mountRoots = [],
  }: Pick<Desired, 'projectDir' | 'overlay' | 'privatePaths' | 'mountRoots'>,
  source: string,
): string {
  const path = resolve(projectDir, source);
  const [original, copy] = Object.entries(privatePaths).find(([folder]) => isWithin(path, folder)) ?? [];
  if (original !== undefined) return copy + path.slice(original.length);
  if (isAbsolute(source)) return source;
  if (overlay) {
    const location = resolve(overlay.directory, overlay.projectPath, source);
    if (overlay.paths.some((path) => isWithin(location, join(overlay.directory, path)))) return location;
  }
  const shared = mountRoots.findLast(({ declared }) => isWithin(path, declared));
  return shared ? shared.location + path.slice(shared.declared.length) : path;
}

/** Returns the folder that stands for the repository's root in a bind source, or undefined for any other host path. */
export function findMountRoot(
  { overlay, mountRoots = [] }: Desired,
  treeDir: string,
  source: string,
): string | undefined {
  const shared = mountRoots.find(({ root, path }) => isWithin(source, join(root, path)))?.root;
  return [treeDir, shared, overlay?.directory].find((folder) => folder !== undefined && isWithin(source, folder));
}
