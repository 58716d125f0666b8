// Uninstalls the pruned stacks whose port or container name a deployed stack takes over.
import type { Applied } from '../../core/state/applied.ts';
import { getNodeName } from '../../core/state/stack-id.ts';
import type { RunRecord } from '../../core/status/event.ts';
import type { StepContext } from '../../engine/step.ts';
import { filterByNode, isInInventory } from '../../state/inventory.ts';
import { uninstall } from '../lifecycle/uninstall.ts';
import { observeAllContainers } from '../nodes/all-containers.ts';
import { findHandovers } from '../reconcile/handover.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';
import { assertTasksHoldNoData } from '../storage/task-volumes.ts';
import type { DeployOptions } from './deploy-options.ts';

/** Call this just before the stack's containers are created. */
export type UninstallPredecessors = (
  evaluated: EvaluatedStack,
  step: Pick<StepContext, 'signal' | 'note'>,
) => Promise<void>;

/** `removed` grows by the run of each uninstall. */
export function trackPredecessors({ ctx, outgoing = [], trigger }: DeployOptions): {
  readonly uninstall: UninstallPredecessors;
  readonly removed: readonly RunRecord[];
} {
  const removed: RunRecord[] = [];
  // Several stacks may take over from the same one, which must be uninstalled only once.
  const removals = new Map<string, Promise<void>>();
  const remove = async (predecessor: Applied, signal: AbortSignal): Promise<void> => {
    await assertTasksHoldNoData(ctx, predecessor, `windlass prune ${predecessor.stack}`);
    removed.push(await uninstall(ctx, predecessor, trigger, signal));
  };
  return {
    removed,
    async uninstall(evaluated, step) {
      const onNode = filterByNode(outgoing, getNodeName(evaluated.name));
      if (onNode.length === 0) return;
      const index = await observeAllContainers(ctx.forStack(evaluated.stack).deps, evaluated.index);
      for (const { predecessor, resource } of findHandovers([evaluated], index, onNode)) {
        if (!removals.has(predecessor.stack) && isInInventory(ctx.deps, predecessor.stack)) {
          step.note(`uninstalling ${predecessor.stack}: it was removed from git and still uses ${resource}`);
          removals.set(predecessor.stack, remove(predecessor, step.signal));
        }
        await removals.get(predecessor.stack);
      }
    },
  };
}
