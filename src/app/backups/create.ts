// Backs up a stack or a group of stacks.
import { stackNotDeployedFault } from '../../core/spec/unknown-stack.ts';
import { backup } from '../../operations/backup/backup.ts';
import { backupGroup, type GroupBackupResult } from '../../operations/backup/backup-group.ts';
import { clearBackupFailures } from '../../operations/backup/backup-schedule.ts';
import type { OperationContext } from '../../operations/context.ts';
import { isInInventory } from '../../state/inventory.ts';
import type { BackupResult } from '../../state/records/backup.ts';
import type { Call, StackInput } from '../call.ts';
import { requireStack } from '../stacks/lookup.ts';

interface BackupInput {
  /** Reads all data, even if it is unchanged. */
  readonly full?: boolean;
}

/** Creates an archive of a deployed stack. */
export async function backUpStack(
  ctx: OperationContext,
  { stack, full = false }: StackInput & BackupInput,
  { signal, note, onTransfer, trigger }: Call,
): Promise<BackupResult> {
  await requireStack(ctx, stack);
  if (!isInInventory(ctx.deps, stack)) throw stackNotDeployedFault(stack);
  const result = await backup(ctx, stack, { signal, note, onTransfer, trigger, isFull: full });
  clearBackupFailures(ctx, stack);
  return result;
}

/** Archives each stack of a group, and stores a group manifest with their dependency graph. */
export async function backUpGroup(
  ctx: OperationContext,
  { group, full = false }: { readonly group: string } & BackupInput,
  { signal, note, onTransfer }: Call,
): Promise<GroupBackupResult> {
  const result = await backupGroup(ctx, group, signal, note, { onTransfer, isFull: full });
  for (const { stack } of result.members) clearBackupFailures(ctx, stack);
  return result;
}
