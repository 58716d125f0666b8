// Records where a backup's data came from, so that retention can tell new storage from the storage of earlier backups.

import { isTmpfsVolume } from '../../core/archive/archived-volumes.ts';
import { toDataKey } from '../../core/archive/lost-data.ts';
import type { Manifest } from '../../core/archive/manifest.ts';
import type { Dependencies } from '../dependencies.ts';
import { getNodePaths } from './capture/host-roots.ts';
import type { CapturePlan } from './capture/plan-capture.ts';

/** `hasDumps` is set if a volume that is not captured holds the data that the dumps were made from. */
export async function describeDataOrigin(
  { hostFiles, state }: Dependencies,
  stack: string,
  { captured, volumes }: CapturePlan,
  hasDumps: boolean,
): Promise<Pick<Manifest, 'dataCreatedAt' | 'restoredFrom'>> {
  const createdAt = new Map<string, string>();
  for (const { key, external, facts } of volumes) {
    const isCaptured = captured.some(({ identity }) => identity.kind === 'volume' && identity.name === key);
    if (facts?.createdAt && (isCaptured || (hasDumps && !external && !isTmpfsVolume(facts))))
      createdAt.set(toDataKey({ kind: 'volume', name: key }), facts.createdAt);
  }
  // Services replace single files in normal operation, and anonymous volumes go with their containers.
  for (const { identity, source } of captured) {
    if (source.kind !== 'folder' || identity.file !== undefined) continue;
    // A folder that only a helper container can read is still compared by its size.
    const info = await (await getNodePaths({ hostFiles })).inspect(source.path).catch(() => null);
    if (info?.createdAtMs !== undefined) createdAt.set(toDataKey(identity), new Date(info.createdAtMs).toISOString());
  }
  const [restore] = state.request.restores
    .list()
    .filter(({ plan, phase }) => plan.target === stack && phase === 'done')
    .toSorted((a, b) => b.endedAtMs - a.endedAtMs);
  // Storage that was created after the restore does not hold the restored data.
  const isRestored = restore && [...createdAt.values()].every((time) => Date.parse(time) <= restore.endedAtMs);
  return {
    dataCreatedAt: Object.fromEntries(createdAt),
    ...(isRestored ? { restoredFrom: restore.plan.archive } : {}),
  };
}
