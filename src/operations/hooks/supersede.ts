// Decides whether a newer revision or a suspension stops a pre phase.
import { isPrePhase } from '../../core/hook/phase.ts';
import type { HookRun } from '../../core/hook/run-state.ts';
import type { LoadedStack } from '../../core/spec/loaded.ts';
import type { OperationContext } from '../context.ts';
import { selectActiveHold } from '../guards/active-holds.ts';
import type { FleetSnapshot } from '../source/fleet-reader.ts';

export const NEWER_REVISION_MESSAGE = 'a newer revision arrived';
export const SUSPENDED_MESSAGE = 'the stack was suspended';

export const isSuspended = ({ deps: { store, clock } }: OperationContext, stack: LoadedStack): boolean =>
  selectActiveHold(stack, store.holds(stack.name), clock.nowMs())?.kind === 'suspended';

/** A newer revision can supersede these operations until they start to change the stack. */
const SUPERSEDABLE_OPERATIONS: ReadonlySet<string> = new Set(['deploy', 'install', 'update', 'scale', 'rollback']);
export const canBeSuperseded = ({ phase, operation }: HookRun): boolean =>
  isPrePhase(phase) && SUPERSEDABLE_OPERATIONS.has(operation);

/**
 * Applies the same rule as a running deploy: a changed declaration supersedes the run, but an invalid one does not. A
 * rollback supersedes the revision that it reverts, and is itself superseded once git moves on from that revision.
 */
export async function isSuperseded(
  ctx: OperationContext,
  stack: LoadedStack,
  newest: FleetSnapshot | null,
): Promise<boolean> {
  if (!newest || newest.fleet.broken.has(stack.name)) return false;
  // If the revisions of a rollback cannot be read, compare with the newest declaration.
  const snapshot = await ctx.revisions.findEffectiveSnapshot(stack.name, newest).catch(() => newest);
  return snapshot.fleet.stacks.get(stack.name)?.sourceDigest !== stack.sourceDigest;
}
