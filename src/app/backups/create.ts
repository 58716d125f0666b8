// Backs up a stack or a group of stacks.
import { Fault } from '../../core/fault.ts';
import { isOptedOut } from '../../core/spec/kinds/backup.ts';
import { stackNotDeployedFault } from '../../core/spec/unknown-stack.ts';
import { backup } from '../../operations/backup/backup.ts';
import { backupGroup, type GroupBackupResult } from '../../operations/backup/backup-group.ts';
import { clearBackupFailures } from '../../operations/backup/backup-schedule.ts';
import type { OperationContext } from '../../operations/context.ts';
import { findReplacement } from '../../operations/guards/blocking-states.ts';
import { loadBackupSpec } from '../../operations/hooks/backup-spec.ts';
import { readCurrentFleet } from '../../operations/source/current-fleet.ts';
import { isLeaseHeld, listLiveActivities } from '../../state/activities.ts';
import { isInInventory, listInventory } from '../../state/inventory.ts';
import { isLeaseLost } from '../../state/lease-scope.ts';
import type { BackupResult } from '../../state/records/backup.ts';
import { isTemporaryStack } from '../../state/synthetic-commits.ts';
import type { Call, StackInput } from '../call.ts';
import { requireStack } from '../stacks/lookup.ts';

export type { BackupResult };

const BUSY_POLL_MS = 1_000;

interface BackupInput {
  /** Reads all data, even if it is unchanged. */
  readonly full?: boolean;
}

/** Creates an archive of a deployed stack. With `waits`, it waits for work that is in the way, such as a deploy. */
export async function backUpStack(
  ctx: OperationContext,
  { stack, full = false, waits = false }: StackInput & BackupInput & { readonly waits?: boolean },
  call: Call,
): Promise<BackupResult> {
  await requireStack(ctx, stack);
  if (!isInInventory(ctx.deps, stack)) throw stackNotDeployedFault(stack);
  const { signal, note, onStep, onTransfer, trigger } = call;
  const attempt = (): Promise<BackupResult> =>
    backup(ctx, stack, { signal, note, onStep, onTransfer, trigger, isFull: full });
  const result = await (waits ? retryWhileBusy(ctx, stack, call, attempt) : attempt());
  clearBackupFailures(ctx, stack);
  return result;
}

/** Waits only while a process works on the stack, because the lock of an interrupted restore would never end. */
async function retryWhileBusy<T>(
  { deps }: OperationContext,
  stack: string,
  { stop, note }: Call,
  attempt: () => Promise<T>,
): Promise<T> {
  const isBusy = (): boolean => isLeaseHeld(deps, stack) || listLiveActivities(deps, stack).length > 0;
  for (let mayRetry = true; ;)
    try {
      return await attempt();
    } catch (error) {
      if (!mayRetry || !(error instanceof Fault) || error.code !== 'LOCK_HELD' || isLeaseLost(error)) throw error;
      // The other work may have ended just now, so an idle stack gets one more attempt.
      mayRetry = isBusy();
      if (mayRetry) note(`waiting, because ${error.message}`);
      do await deps.clock.sleep(BUSY_POLL_MS, stop);
      while (isBusy());
    }
}

export interface BackupSelection {
  readonly stacks: readonly string[];
  readonly skipped: readonly { readonly stack: string; readonly why: string }[];
}

/** Selects the stacks for `windlass backup --all`. */
export async function selectAllStacks(ctx: OperationContext): Promise<BackupSelection> {
  const { deps } = ctx;
  const fleet = (await readCurrentFleet(ctx))?.fleet;
  const deployed = listInventory(deps).filter((applied) => !isTemporaryStack(deps.state, applied));
  const stacks: string[] = [];
  const skipped: BackupSelection['skipped'][number][] = [];
  for (const stack of deployed.map((applied) => applied.stack).sort()) {
    const declared = fleet?.stacks.get(stack);
    const replacement = findReplacement(deps, stack);
    if (replacement !== null) skipped.push({ stack, why: `${replacement} has taken its place` });
    else if (declared && isOptedOut(loadBackupSpec(declared), declared.backup))
      skipped.push({ stack, why: 'it has `schedule: never`' });
    else stacks.push(stack);
  }
  return { stacks, skipped };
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
