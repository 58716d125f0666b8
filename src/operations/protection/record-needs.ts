// Stores what git says about a stack's backups, so that its status can be read without git.

import { canonicalText } from '../../core/archive/canonical-json.ts';
import type { LoadedStack } from '../../core/spec/loaded.ts';
import { findInInventory } from '../../state/inventory.ts';
import { findBackupNeeds } from '../backup/backup-needs.ts';
import { getDeclaredSchedule, recordBackupSchedule, recordFirstBackupTime } from '../backup/backup-schedule.ts';
import type { OperationContext } from '../context.ts';
import type { Dependencies } from '../dependencies.ts';
import { recordDrillSchedule } from '../restore/drill/drill-schedule.ts';
import { readCurrentFleet } from '../source/current-fleet.ts';

/** Call this when a commit is accepted and after a deploy. It writes only what has changed. */
export function recordBackupNeeds(deps: Dependencies, stack: LoadedStack): void {
  const { backupNeeds } = deps.state.stack;
  const deployed = findInInventory(deps, stack.name);
  if (!deployed) return;
  const needs = findBackupNeeds(deps, stack, deployed.desired);
  if (canonicalText(needs) !== canonicalText(backupNeeds.get(stack.name))) backupNeeds.put(stack.name, needs);
  // A stack whose first deploy failed gets no schedule here, because only its node can tell whether it has any data.
  if (deps.store.applied(stack.name)) recordBackupSchedule(deps, stack.name, getDeclaredSchedule(deps, stack));
  recordFirstBackupTime(deps, stack.name, stack);
  recordDrillSchedule(deps, stack);
}

/**
 * Records the backup settings of all stacks. A command that accepts a commit or deploys calls this, since no controller
 * may be running.
 */
export async function recordCurrentNeeds(ctx: OperationContext): Promise<void> {
  const snapshot = await readCurrentFleet(ctx);
  ctx.deps.store.flushOnce(() => {
    for (const stack of snapshot?.fleet.stacks.values() ?? []) recordBackupNeeds(ctx.deps, stack);
  });
}
