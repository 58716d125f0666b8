// Resolves the bind sources that Windlass mounts itself, without Compose.
import { isAbsolute, join, resolve } from 'node:path';
import { isWithin } from '../paths.ts';
import type { Desired } from './desired.ts';

/** Where a job's bind source is on the host. A job must see the same `./data` as the stack's services. */
export function locateBindSource(
  { projectDir, overlay, privatePaths = {} }: Pick<Desired, 'projectDir' | 'overlay' | 'privatePaths'>,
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
  return path;
}
