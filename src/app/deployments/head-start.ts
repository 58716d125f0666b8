// Speeds up a plan by connecting to the nodes of deployed stacks and inspecting them while the fleet is still being
// fetched and loaded, instead of afterwards.

import { listProjectContainers } from '../../core/diff/containers.ts';
import type { ObservedIndex } from '../../core/diff/observed-index.ts';
import type { Applied } from '../../core/state/applied.ts';
import { getNodeName, getProjectName } from '../../core/state/stack-id.ts';
import type { OperationContext } from '../../operations/context.ts';
import { listInventory } from '../../state/inventory.ts';

/**
 * With more deployed stacks than this, the nodes are not contacted early. Loading the fleet blocks the process, so
 * calls in flight could reach their deadline although the engine has answered.
 */
const MAX_STACKS = 200;

interface EarlyObservation {
  readonly index: Promise<ObservedIndex>;
  readonly inspected: ReadonlySet<string>;
  readonly includesSwarm: boolean;
}

export class HeadStart {
  readonly #nodes = new Map<OperationContext, readonly Applied[]>();
  readonly #observations = new Map<OperationContext, EarlyObservation>();

  /** Connects to the nodes that have a selected deployed stack. Errors are left to the evaluation, which asks again. */
  constructor(ctx: OperationContext, isSelected: (stack: string) => boolean) {
    const inventory = listInventory(ctx.deps);
    if (inventory.length > MAX_STACKS) return;
    for (const [node, deployed] of Map.groupBy(inventory, ({ stack }) => getNodeName(stack))) {
      const selected = deployed.find(({ stack }) => isSelected(stack));
      if (!selected || !ctx.nodeNames.includes(node)) continue;
      const nodeCtx = ctx.forNode(node);
      this.#nodes.set(nodeCtx, deployed);
      nodeCtx.resolver.checkRequirements(selected.stack, selected.runtime).catch(() => {});
    }
  }

  /**
   * Starts inspecting the nodes. Call it after the git fetch, which can take so long that an earlier observation would
   * be outdated.
   */
  startObserving(): void {
    for (const [ctx, deployed] of this.#nodes) {
      const stacks = deployed.map(({ stack }) => stack);
      const index = ctx.observer.observe(stacks);
      // The plan may fail before it awaits the observation.
      index.catch(() => {});
      this.#observations.set(ctx, { index, inspected: new Set(stacks), includesSwarm: ctx.observer.usesSwarm() });
    }
  }

  /**
   * Returns the state of the node, with the details of the stacks' containers. It reuses the observation that
   * `startObserving` began if that covers all the stacks.
   */
  async observe(ctx: OperationContext, stacks: readonly string[]): Promise<ObservedIndex> {
    const early = this.#observations.get(ctx);
    if (early?.includesSwarm === ctx.observer.usesSwarm()) {
      const index = await early.index;
      const isCovered = (stack: string): boolean =>
        early.inspected.has(stack) || listProjectContainers(index, getProjectName(stack)).length === 0;
      if (stacks.every(isCovered)) return index;
    }
    return ctx.observer.observe(stacks);
  }
}
