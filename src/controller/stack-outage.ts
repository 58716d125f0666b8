// Reports the outage of a node in the status of its stacks.

import type { Fault } from '../core/fault.ts';
import { FAULT_REASONS } from '../core/status/fault-reason.ts';
import { getHoldOutcome } from '../operations/reconcile/decide.ts';
import { findDormantHold } from '../operations/reconcile/dormant-stacks.ts';
import { isInInventory } from '../state/inventory.ts';
import type { ControllerScope } from './scope.ts';

/** Skips the stacks that already show this outage, and the invalid ones that were never deployed. */
export function reportStackOutages(scope: ControllerScope, stacks: readonly string[], fault: Fault): void {
  const { deps, revision, reporter } = scope;
  for (const name of stacks) {
    if (revision.snapshot?.fleet.broken.has(name) && !isInInventory(deps, name)) continue;
    const ready = deps.store.conditions(name).find((condition) => condition.type === 'Ready');
    // The status of a stack that was removed from git keeps the last commit that declared it. That commit tells the
    // stacks that existed beside it from a new stack that may be its successor.
    const commit = (!revision.isManaged(name) && ready?.revision) || revision.commit;
    const isReported = ready?.reason === FAULT_REASONS[fault.code] && ready.revision === commit;
    const dormant = revision.snapshot && findDormantHold(deps, revision.snapshot.fleet, name);
    if (dormant) reporter.updateStatus(name, null, getHoldOutcome(dormant), commit);
    else if (!isReported) reporter.updateStatus(name, null, { kind: 'unknown', fault }, commit);
  }
}
