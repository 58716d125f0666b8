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
  /** Completes "which". */
  readonly use: string;
}

/** Monitors mount folders such as `/` or `/home` only to look at them. */
const holdsData = (path: string, isWritable: boolean): boolean =>
  path.startsWith('/') && !isHostResource(path) && (isWritable || path.lastIndexOf('/') > 0);

/** It works without an engine, because that may be what was lost. `note` then gets a warning. */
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
  // The archived stack may have no containers just now.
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
      // A controller in a container mounts its folders at their host paths.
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
