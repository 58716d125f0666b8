// Finds what makes an automatic rollback unsafe, from all that the controller's host can read about a deployed stack.
import { formatHazards, type Hazard, listRollbackHazards } from '../../core/protect/rollback-hazards.ts';
import type { Applied } from '../../core/state/applied.ts';
import { isAnonymous } from '../../core/storage/location.ts';
import type { OperationContext } from '../context.ts';
import { findUsedDatabases } from '../links/database-uses.ts';
import { loadSettingTexts, type Version } from '../links/host-names.ts';
import { ignoreUnresolved } from '../resolve/invalid-stack.ts';
import { getTreeDir } from '../stack-paths.ts';
import { resolveRevision } from './resolve-revision.ts';

/** `version` is the deployed version of the stack, or an update of it. */
export async function findRollbackHazards(
  ctx: OperationContext,
  applied: Applied,
  version: Version,
  signal: AbortSignal,
): Promise<readonly Hazard[]> {
  const { settings, state } = ctx.deps;
  const { desired } = version.resolved;
  const texts = await loadSettingTexts(ctx, version);
  const treeDir = getTreeDir(settings.stateDir, applied.stack);
  const hazards = new Set(listRollbackHazards({ ...version, desired }, treeDir, texts));
  // Only the containers show the volumes that their images declare, and which services have turned out to be one-shots.
  const uses = state.stack.storage.get(applied.stack)?.uses ?? [];
  if (uses.some(({ location, isWritable }) => isWritable && isAnonymous(location))) hazards.add('mount');
  if ((await findUsedDatabases(ctx, applied, signal, version)).length > 0) hazards.add('database');
  if (Object.values(applied.roles).includes('completed')) hazards.add('migration');
  return [...hazards];
}

/** Says why `onFailure: rollback-if-safe` must not roll the failed version back, or returns null if it may. */
export async function findRollbackObstacle(
  ctx: OperationContext,
  applied: Applied,
  failed: Version,
): Promise<string | null> {
  const { signal } = new AbortController();
  const judge = (version: Version | null) => version && findRollbackHazards(ctx, applied, version, signal);
  let hazards = await judge(failed)?.catch(ignoreUnresolved);
  if (hazards?.length === 0)
    hazards = await resolveRevision(ctx, applied.stack, applied.revision).then(judge).catch(ignoreUnresolved);
  if (!hazards) return 'Windlass cannot tell whether the update has changed data';
  return hazards.length > 0 ? `it has ${formatHazards(hazards)}, so the update may have changed data` : null;
}
