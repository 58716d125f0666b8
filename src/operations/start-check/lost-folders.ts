// Finds the running services that still have a folder which is gone from its path, so that a restart would take it away.
import type { Desired } from '../../core/state/desired.ts';
import { isExpendable } from '../../core/storage/expendable.ts';
import { getHostPath } from '../../core/storage/location.ts';
import { isSameStart, listWatchableUses, type WatchedUse } from '../../core/storage/watched-data.ts';
import type { OperationContext } from '../context.ts';
import { identifyStorage } from '../storage/identify-storage.ts';
import { readWatchedData } from '../storage/vanished-data.ts';

/** It only reads. The engine deletes no volume that a container has, so only folders are looked at. */
export async function listLostFolders(
  ctx: OperationContext,
  desired: Desired,
  services: readonly string[],
): Promise<readonly WatchedUse[]> {
  const { stack: name, project } = desired;
  const { uses, vanished } = readWatchedData(ctx.deps, name);
  const folders = [...uses, ...vanished.map(({ use }) => use)].filter(
    (use) => use.identity && getHostPath(use.location) && services.includes(use.service) && !isExpendable(desired, use),
  );
  if (folders.length === 0 || desired.swarm) return [];
  const index = await ctx.observer.observe([project]);
  const observed = listWatchableUses(desired, index);
  const lost: WatchedUse[] = [];
  for (const use of folders.filter((folder) => observed.some((other) => isSameStart(folder, other)))) {
    const { state } = await identifyStorage(ctx.deps, { name, index }, use);
    if (state === 'missing' || state === 'replaced') lost.push(use);
  }
  return lost;
}
