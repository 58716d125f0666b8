// Lists the paths on this host that hold live data, into which no extracted file may go.

import { join } from 'node:path';
import type { Manifest } from '../../core/archive/manifest.ts';
import { Fault } from '../../core/fault.ts';
import { isWithin } from '../../core/paths.ts';
import { getNodeName } from '../../core/state/stack-id.ts';
import { isHostResource } from '../../core/storage/location.ts';
import { isInInventory } from '../../state/inventory.ts';
import type { OperationContext } from '../context.ts';

export interface LivePath {
  readonly path: string;
  /** What the path is used for, such as "is the state directory". An error message puts it after the word "which". */
  readonly use: string;
}

/**
 * Whether a mounted host path counts as live data. A read-only mount of `/` or a top-level folder such as `/home` does
 * not, because monitoring tools mount those only to look at them.
 */
const holdsData = (path: string, isWritable: boolean): boolean =>
  path.startsWith('/') && !isHostResource(path) && (isWritable || path.lastIndexOf('/') > 0);

/**
 * Lists the paths with live data. If the engine does not answer, `note` gets a warning and the paths that only the
 * engine knows are left out, because the engine may be what was lost.
 */
export async function listLivePaths(
  ctx: OperationContext,
  { stack, mounts = [] }: Manifest,
  signal: AbortSignal,
  note: (line: string) => void,
): Promise<readonly LivePath[]> {
  const { settings, archives, hostFiles } = ctx.deps;
  const paths: LivePath[] = [{ path: settings.stateDir, use: 'is the state directory' }];
  if (archives?.directory !== undefined) paths.push({ path: archives.directory, use: 'is the archive store' });
  if (hostFiles.overlay !== null) paths.push({ path: hostFiles.overlay, use: 'is the overlay' });
  // Add the mounts that the manifest lists, because the archived stack may have no containers just now.
  for (const { source } of getNodeName(stack) === ctx.node.name && isInInventory(ctx.deps, stack) ? mounts : [])
    if (holdsData(source, true)) paths.push({ path: source, use: `is mounted by stack ${stack}` });
  try {
    paths.push(...(await listEnginePaths(ctx, signal)));
  } catch (error) {
    if (signal.aborted || !(error instanceof Fault)) throw error;
    note(`warning: cannot check which folders the containers mount: ${error.message}`);
  }
  return paths;
}

async function listEnginePaths(
  { deps, observer }: OperationContext,
  signal: AbortSignal,
): Promise<readonly LivePath[]> {
  if (!(await deps.sharesFileSystem())) return [];
  const { containers, volumes } = (await observer.observe('known')).observed;
  const disk = await deps.payloads?.findDisk('volumes', signal);
  return [
    ...(disk?.path.endsWith('/volumes') ? [{ path: join(disk.path, '..'), use: 'holds the data of Docker' }] : []),
    ...volumes.flatMap(({ name, backing }) =>
      backing?.device ? { path: backing.device, use: `is volume ${name}` } : [],
    ),
    ...containers
      // Skip a container that runs the controller. It is recognized by mounting the state directory at its host path.
      .filter(
        ({ mounts }) =>
          !mounts.some(({ source, destination }) => source === destination && isWithin(deps.settings.stateDir, source)),
      )
      .flatMap(({ name, mounts }) =>
        mounts.flatMap(({ source, isReadOnly }) =>
          holdsData(source, !isReadOnly) ? { path: source, use: `is mounted by container ${name}` } : [],
        ),
      ),
  ];
}
