// The resolve stage for the secrets and configs that a Compose stack mounts by an absolute path. It notes them for
// backups, and gives a restored stack the copies that its archive brought.
import { join, normalize } from 'node:path';
import { SYSTEM_PATHS } from '../../core/archive/coverage.ts';
import { archivedHostPath } from '../../core/archive/sealed-path.ts';
import { parseProject } from '../../core/compose/project.ts';
import { isWithin } from '../../core/paths.ts';
import { listMountSources, rewriteMountSources } from '../../core/render/mounts/mount-sources.ts';
import type { Scratch } from './inputs/scratch.ts';
import type { Resolution } from './resolution.ts';

/** Returns null if the model stays as it is. Its relative paths point into `scratch`, where Compose has resolved it. */
export function placeAbsoluteFiles(
  { stack, absoluteFiles }: Resolution,
  model: string,
  scratch: Scratch,
): string | null {
  // A Swarm stack mounts no such file: the controller reads it and sends it to the cluster.
  if (stack.runtime === 'swarm') return null;
  const copies = new Map<string, string>();
  for (const { kind, path } of listMountSources(parseProject(model))) {
    if ((kind !== 'secret' && kind !== 'config') || isWithin(path, scratch.root)) continue;
    if (path === '/dev/null' || (kind === 'config' && SYSTEM_PATHS.test(path))) continue;
    const copy = stack.files.find((file) => file.isMounted && file.path === archivedHostPath(path));
    if (copy) copies.set(path, join(scratch.tree, copy.path));
    else if (!absoluteFiles.has(path)) absoluteFiles.set(path, { path: normalize(path), repositoryPath: null, kind });
  }
  if (copies.size === 0) return null;
  return rewriteMountSources(model, ({ kind, path }) =>
    kind === 'secret' || kind === 'config' ? copies.get(path) : undefined,
  );
}
