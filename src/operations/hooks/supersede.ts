// Decides whether a newer revision or a suspension stops a pre phase.
import { isPre } from '../../core/hook/phase.ts';
import type { HookRun } from '../../core/hook/run-state.ts';
import type { LoadedStack } from '../../core/spec/loaded.ts';
import { holdOf } from '../active-holds.ts';
import type { FleetAt } from '../fleet-at.ts';
import type { Workbench } from '../workbench.ts';

export const NEWER_REVISION_MESSAGE = 'a newer revision arrived';
export const SUSPENDED_MESSAGE = 'the stack was suspended';

export const isSuspended = ({ house: { store, clock } }: Workbench, stack: LoadedStack): boolean =>
  holdOf(stack, store.holds(stack.name), clock.nowMs())?.kind === 'suspended';

/** A newer revision can supersede these operations until they start to change the stack. */
const SUPERSEDABLE_OPERATIONS: ReadonlySet<string> = new Set(['deploy', 'install', 'update', 'scale', 'rollback']);
export const canBeSuperseded = ({ phase, operation }: HookRun): boolean =>
  isPre(phase) && SUPERSEDABLE_OPERATIONS.has(operation);

/**
 * Applies the same rule as a running deploy: a changed declaration supersedes the run, but an invalid one does not. A
 * rollback supersedes the revision that it reverts, and is itself superseded once git moves on from that revision.
 */
export async function isSuperseded(ctx: Workbench, stack: LoadedStack, newest: FleetAt | null): Promise<boolean> {
  if (!newest || newest.fleet.broken.has(stack.name)) return false;
  // If the revisions of a rollback cannot be read, compare with the newest declaration.
  const snapshot = await ctx.effective(stack.name, newest).catch(() => newest);
  return snapshot.fleet.stacks.get(stack.name)?.sourceDigest !== stack.sourceDigest;
}
