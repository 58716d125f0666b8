// Collects everything that is known about one stack.
import { getBackupStatus } from '../../operations/backup/backup-schedule.ts';
import type { OperationContext } from '../../operations/context.ts';
import { listAllServiceFiles } from '../../operations/mounted-files/roots.ts';
import { getDrillStatus } from '../../operations/restore/drill/drill-schedule.ts';
import { requireStack } from './lookup.ts';
import { listStatuses, type StackStatus } from './status.ts';

/** Throws NOT_FOUND if the stack is neither in the state nor in the newest commit. */
export async function getStackStatus(ctx: OperationContext, name: string): Promise<StackStatus> {
  const stored = listStatuses(ctx).find((status) => status.name === name);
  if (stored)
    return {
      ...stored,
      backup: getBackupStatus(ctx, name),
      drill: getDrillStatus(ctx, name),
      serviceFiles: await listAllServiceFiles(ctx.deps, name),
    };
  await requireStack(ctx, name);
  return { name, conditions: [], applied: null, attempt: null, holds: [] };
}
