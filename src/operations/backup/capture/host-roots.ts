// Confines backups and restores of host paths to the roots that windlass.yaml allows. Both git and archives can name
// any path, so the check uses real paths and runs for a restore too.

import { basename, dirname, join } from 'node:path';
import { isWithin } from '../../../core/paths.ts';
import type { HostPaths } from '../../../ports/host-files.ts';
import type { Dependencies } from '../../dependencies.ts';

type Host = Pick<Dependencies, 'hostFiles' | 'settings' | 'archives'>;

/**
 * Returns access to the node's file system, where mounted data always is. `hostFiles` itself would look up some paths,
 * such as those in the overlay, on the controller.
 */
export const getNodePaths = async ({ hostFiles }: Pick<Host, 'hostFiles'>): Promise<HostPaths> =>
  (await hostFiles.getSides())?.node ?? hostFiles;

/** Resolves the links in the part of `path` that exists. Throws if one of them is dangling. */
export async function resolveRealPath(host: Pick<Host, 'hostFiles'>, path: string): Promise<string> {
  const info = await (await getNodePaths(host)).inspect(path);
  if (info) return info.realPath;
  return path === dirname(path) ? path : join(await resolveRealPath(host, dirname(path)), basename(path));
}

/** Returns why Windlass may not read or replace `realPath`, or null if it may. */
export async function findHostPathObstacle(
  host: Host,
  realPath: string,
): Promise<{ readonly reason: string; readonly detail: string; readonly help: string } | null> {
  const { stateDir, hostRoots = [] } = host.settings;
  for (const directory of [stateDir, host.archives?.directory ?? stateDir]) {
    const own = await resolveRealPath(host, directory);
    if (realPath === '/' || isWithin(realPath, own) || isWithin(own, realPath))
      return {
        reason: 'holds-state',
        detail: `overlaps ${directory}, which belongs to Windlass`,
        help: 'mount a folder that holds only the data of the stack',
      };
  }
  // Try the roots as written first: one that contains a real path has no links, and resolving each costs a call to the
  // node.
  if (hostRoots.some((root) => isWithin(realPath, root))) return null;
  for (const root of hostRoots) if (isWithin(realPath, await resolveRealPath(host, root))) return null;
  return {
    reason: 'root-not-allowed',
    detail: 'is not below any of `archives.hostRoots`',
    help: `add ${realPath} or a folder above it to \`archives.hostRoots\` in windlass.yaml`,
  };
}
