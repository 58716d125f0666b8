// Finds the hold that blocks a stack's deploy: a stored or declared hold, an unfinished restore or a pending one.
import type { LoadedStack } from '../../core/spec/loaded.ts';
import type { Hold } from '../../core/state/applied.ts';
import type { RestoreRecord } from '../../state/records/restore.ts';
import { isCreatedByRequest } from '../../state/synthetic-commits.ts';
import type { Dependencies } from '../dependencies.ts';
import { isUnexpired, selectActiveHold } from '../guards/active-holds.ts';
import { BLOCKING_STATES, type Blocker } from '../guards/blocking-states.ts';
import { createUnrestoredHold, isRestoredHold } from './request-holds.ts';

/** A blocked stack is shown as held. */
export const toHold = ({ clock }: Dependencies, { reason, sinceMs = clock.nowMs() }: Blocker): Hold => ({
  kind: 'held',
  reason,
  sinceMs,
  untilMs: 0,
  service: '',
});

/**
 * An unfinished restore comes first, because it also explains what an observation shows. A caller that checks many
 * stacks can load `restoring` once and pass it in.
 */
export function findCurrentHold(
  deps: Dependencies,
  stack: LoadedStack,
  restoring?: readonly RestoreRecord[],
): Hold | null {
  const restore = BLOCKING_STATES.restore(deps, { stack: stack.name, restoring });
  return restore ? toHold(deps, restore) : selectActiveHold(stack, deps.store.holds(stack.name), deps.clock.nowMs());
}

/** Lists the holds that are in effect, using only the stored state. */
export function listVisibleHolds({ store, state, clock }: Dependencies, stack: string): readonly Hold[] {
  const applied = store.applied(stack);
  return store.holds(stack).filter(
    (hold) =>
      isUnexpired(hold, clock.nowMs()) &&
      // A restore hold has no effect on a stack that git does not declare.
      !(
        hold.whileDeclared === undefined &&
        isRestoredHold(hold) &&
        applied !== null &&
        isCreatedByRequest(state, applied)
      ),
  );
}

/** The stacks that approved requests are about to restore from an archive. */
export interface PendingRestores {
  /** For each stack, the ID of the request that is queued, scheduled or running. */
  readonly stacks: ReadonlyMap<string, string>;
  /**
   * For each stack, the ID of a request that will no longer restore it: it expired or was rejected, withdrawn, changed
   * or deleted.
   */
  readonly abandoned: ReadonlyMap<string, string>;
  /** Why the pending restores could not be determined, or null if they could. */
  readonly unknown: string | null;
}

export const NO_PENDING_RESTORES: PendingRestores = { stacks: new Map(), abandoned: new Map(), unknown: null };

/** Returns the hold that delays a stack's first deploy until its data is restored, or null if it may be deployed. */
export function findPendingRestoreHold(
  { store, clock }: Dependencies,
  { stacks, abandoned: lost, unknown }: PendingRestores,
  stack: string,
): Hold | null {
  if (store.applied(stack) !== null || store.attempt(stack) !== null) return null;
  const request = stacks.get(stack);
  const abandonedRequest = lost.get(stack);
  if (request === undefined && abandonedRequest === undefined && unknown === null) return null;
  if (request === undefined && abandonedRequest !== undefined)
    return createUnrestoredHold(abandonedRequest, stack, clock.nowMs());
  const reason =
    request !== undefined
      ? `waiting for request ${request} to restore the stack from an archive`
      : `cannot determine whether a restore of the stack is pending: ${unknown}`;
  return { kind: 'held', reason, sinceMs: clock.nowMs(), untilMs: 0, service: '' };
}

/** Returns the hold that a reconcile must obey. The stack's own holds take precedence over a pending restore. */
export function findDeployHold(
  deps: Dependencies,
  stack: LoadedStack,
  pending: PendingRestores,
  unfinished?: readonly RestoreRecord[],
): Hold | null {
  return findCurrentHold(deps, stack, unfinished) ?? findPendingRestoreHold(deps, pending, stack.name);
}
