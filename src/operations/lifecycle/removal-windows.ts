// Finds the deploy windows that the removal of a stack obeys, now that its declaration is gone.
import { ignoreCodes } from '../../core/fault.ts';
import type { LoadedFleet } from '../../core/spec/loaded.ts';
import type { Applied } from '../../core/state/applied.ts';
import { type DeployWindow, omitFleetFreezes, selectWindows } from '../../core/status/deploy-window.ts';
import { isInInventory } from '../../state/inventory.ts';
import type { OperationContext } from '../context.ts';
import { findHandovers } from '../reconcile/handover.ts';
import { findNodeHandovers } from '../reconcile/node-handover.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';
import type { FleetSnapshot } from '../source/fleet-reader.ts';
import { listOutgoingStacks } from './prune.ts';

/**
 * Combines the windows that the stack last declared with the controller's current windows and the fleet's current
 * freezes.
 */
export async function listRemovalWindows(
  ctx: OperationContext,
  fleet: LoadedFleet,
  applied: Applied,
): Promise<readonly DeployWindow[]> {
  const { state, settings } = ctx.deps;
  // An uninstall that has completed a hook phase obeys no window, so that it is not left half done.
  if (state.stack.uninstallPhases.get(applied.stack)?.length) return [];
  const own = state.stack.windows.get(applied.stack) ?? (await readDeployedWindows(ctx, applied));
  return selectWindows([...own, ...(fleet.freezes ?? [])], settings.windows);
}

async function readDeployedWindows(
  ctx: OperationContext,
  { stack, revision }: Applied,
): Promise<readonly DeployWindow[]> {
  // A restored stack runs a commit that was built from its archive. That has no windows, and the archive may be out of
  // reach.
  if (ctx.deps.state.archive.syntheticCommits.get(revision)) return [];
  const snapshot = await ctx.versions.readFleet(revision).catch(ignoreCodes('GIT_OBJECT_MISSING'));
  const windows = omitFleetFreezes(snapshot?.fleet.stacks.get(stack)?.windows ?? []);
  // Store the result, because every deploy asks for these windows while the removal waits.
  if (isInInventory(ctx.deps, stack)) ctx.deps.state.stack.windows.put(stack, windows);
  return windows;
}

/**
 * Lists the windows of each removed stack that this one takes over from. The deploy obeys them too, so that both halves
 * of a rename wait together.
 */
export async function listPredecessorWindows(
  ctx: OperationContext,
  evaluated: EvaluatedStack,
  newest: FleetSnapshot,
): Promise<readonly (readonly DeployWindow[])[]> {
  const { name, diff, index, applied, rolledBackFrom } = evaluated;
  if (diff.changes.length === 0 || diff.situation === 'drift' || rolledBackFrom) return [];
  const windows = new Map<Applied, readonly DeployWindow[]>();
  for (const removed of listOutgoingStacks(ctx.deps, newest.fleet).pruned) {
    const found = await listRemovalWindows(ctx, newest.fleet, removed);
    if (found.length > 0) windows.set(removed, found);
  }
  const handovers = [
    ...findHandovers([evaluated], index, [...windows.keys()]),
    ...(applied ? [] : await findNodeHandovers(ctx, newest, [...windows.keys()])),
  ];
  return handovers
    .filter(({ successor }) => successor === name)
    .map(({ predecessor }) => windows.get(predecessor) ?? []);
}
