// Takes a stack out of the inventory without touching its node, which the settings no longer have.

import type { Applied } from '../../core/state/applied.ts';
import { getNodeName } from '../../core/state/stack-id.ts';
import type { RunRecord } from '../../core/status/event.ts';
import { isInInventory } from '../../state/inventory.ts';
import { listRestoreTargets } from '../../state/request-subjects.ts';
import { findUnfinishedRestore, listUnfinishedRestores } from '../../state/unfinished-restores.ts';
import type { OperationContext } from '../context.ts';
import type { Dependencies } from '../dependencies.ts';
import { withStackRun } from '../guards/with-stack-run.ts';
import { listNodeData } from '../reconcile/node-data.ts';
import { createGivenUpHold } from '../reconcile/request-holds.ts';
import { recordRemovedData } from '../storage/removed-data.ts';
import { dropUnfinishedWork } from './replaced-copies.ts';

/** Ends the work that waits for the stack's node. Crash recovery then starts the clients that a restore has stopped. */
function giveUpWork(deps: Dependencies, stack: string): void {
  const { secretRedirects, uninstallPhases } = deps.state.stack;
  // A restore starts the archived version under a temporary name, which uses the secrets of the stack.
  for (const [name, owner] of secretRedirects.entries()) {
    if (owner !== stack) continue;
    deps.state.clearStack(name, 'drill-end');
    secretRedirects.delete(name);
  }
  uninstallPhases.delete(stack);
  dropUnfinishedWork(deps, stack, `the restore was given up, because node ${getNodeName(stack)} was removed`);
}

/**
 * Gives up the restores of new stacks on removed nodes, once their requests have ended. No prune can name such a stack,
 * because it was never deployed. Its failed request has put a hold on it.
 */
export function abandonNewStacks({ deps, nodeNames }: OperationContext): void {
  const awaited = deps.state.request.intents.list().flatMap(listRestoreTargets);
  for (const { target } of listUnfinishedRestores(deps).map(({ plan }) => plan))
    if (!nodeNames.includes(getNodeName(target)) && !isInInventory(deps, target) && !awaited.includes(target))
      giveUpWork(deps, target);
}

export function abandonStack(ctx: OperationContext, applied: Applied, signal: AbortSignal): Promise<RunRecord> {
  const { state, store, clock, redact } = ctx.deps;
  const { stack, revision, desired } = applied;
  return withStackRun(ctx.deps, { operation: 'abandon', stack }, { signal, outermost: true }, async (_signal, run) => {
    const data = await listNodeData(state, (node) => ctx.forNode(node).deps, applied);
    run.start({ operation: 'uninstall', trigger: 'prune', revision, digest: desired.digest });
    if (data.length > 0) state.stack.leftData.put(stack, data.map(redact));
    await recordRemovedData(ctx.deps, applied);
    const switching = state.request.switchLocks.list().find((lock) => lock.stack === stack);
    const restore = findUnfinishedRestore(ctx.deps, stack);
    const secretRemarks = restore?.secretRemarks ?? [];
    const halfDone = switching?.restore ?? (secretRemarks.length > 0 ? restore?.id : undefined);
    giveUpWork(ctx.deps, stack);
    state.clearStack(stack, 'uninstall');
    // The node may return after all.
    if (halfDone) store.putHold(stack, createGivenUpHold(halfDone, stack, clock.nowMs()));
    const message = `only its record was deleted, because node ${getNodeName(stack)} is not configured; its containers were not touched`;
    return run.finish('succeeded', [message, ...secretRemarks].join('; '));
  });
}
