// Backs up the stacks of a group in dependency order. The group manifest is written only if all of them succeed.

import { encodeGroup, MANIFEST_VERSION } from '../../core/archive/manifest.ts';
import { Fault } from '../../core/fault.ts';
import { takeNextOrder } from '../../state/archive-order.ts';
import { isInInventory } from '../../state/inventory.ts';
import { type BackupResult, GROUP_BACKUP_EXPIRY_MS, type GroupBackupProgress } from '../../state/records/backup.ts';
import type { OperationContext } from '../context.ts';
import { backup } from './backup.ts';
import type { BackupOptions } from './backup-options.ts';

export interface GroupBackupResult {
  readonly archive: string;
  /** Set if a member is partial. */
  readonly partial?: true;
  readonly members: readonly (BackupResult & { readonly stack: string })[];
}

/**
 * Throws NOT_FOUND if the group is unknown or a member is not deployed. A failure keeps the finished member archives.
 */
export async function backupGroup(
  ctx: OperationContext,
  group: string,
  signal: AbortSignal,
  note: (line: string) => void,
  options: Pick<BackupOptions, 'onTransfer' | 'isFull'> = {},
): Promise<GroupBackupResult> {
  const { deps } = ctx;
  const { archives, source, clock, state, settings } = deps;
  if (!archives) throw new Fault('USAGE', 'no archive store is configured');
  const snapshot = await ctx.reader.read(await source.fetch(signal));
  const stacks = snapshot.fleet.layers.flat().filter((name) => snapshot.fleet.stacks.get(name)?.group === group);
  if (stacks.length === 0) throw new Fault('NOT_FOUND', `group ${group} not found in the fleet`);
  const missing = stacks.find((name) => !isInInventory(deps, name));
  if (missing !== undefined) throw new Fault('NOT_FOUND', `stack ${missing} of group ${group} is not deployed`);
  const members: (BackupResult & { stack: string })[] = [];
  const sinceMs = clock.nowMs();
  for (const [otherId, other] of state.archive.groupBackups.entries())
    if (sinceMs - other.sinceMs >= GROUP_BACKUP_EXPIRY_MS) state.archive.groupBackups.delete(otherId);
  // Use one record per run, so that a concurrent backup of the same group cannot delete this run's record.
  const runId = clock.id();
  try {
    for (const stack of stacks) {
      members.push({
        stack,
        ...(await backup(ctx, stack, { ...options, signal, note: (line) => note(`${stack}: ${line}`) })),
      });
      // Record the finished members' archives as in use. The group may take hours, and a scheduled backup must not
      // prune them meanwhile.
      const progress: GroupBackupProgress = { group, sinceMs, archives: members.map((member) => member.archive) };
      state.archive.groupBackups.put(runId, progress);
    }
    const { bytes } = encodeGroup({
      format: 'windlass-group',
      version: MANIFEST_VERSION,
      ...takeNextOrder(ctx.deps),
      group,
      members: members.map(({ stack, archive }) => ({ stack, archive })),
      edges: stacks.flatMap((consumer) =>
        Object.entries(snapshot.fleet.stacks.get(consumer)?.integrate ?? {}).map(([plug, provider]) => ({
          consumer,
          plug,
          provider,
        })),
      ),
      windlass: settings.version,
    });
    const archive = await archives.store.putManifest(bytes, archives.sign(bytes));
    return { archive, members, ...(members.some(({ partial }) => partial) ? { partial: true } : {}) };
  } finally {
    state.archive.groupBackups.delete(runId);
  }
}
