// Measures the CPU and memory that a stack's containers use.

import { forEachConcurrently } from '../../core/async/concurrency.ts';
import { listProjectContainers } from '../../core/diff/containers.ts';
import type { Applied } from '../../core/state/applied.ts';
import { getNodeName } from '../../core/state/stack-id.ts';
import { listStackTasks } from '../../core/storage/stack-uses.ts';
import type { OperationContext } from '../../operations/context.ts';
import { withNodeTimeout } from '../../operations/reconcile/node-data.ts';
import { findDependencies } from '../../operations/storage/swarm-nodes.ts';
import type { ContainerEngine, ContainerUsage } from '../../ports/container-engine.ts';
import { findInInventory } from '../../state/inventory.ts';
import type { Call, StackInput } from '../call.ts';
import { requireStack } from './lookup.ts';

/** Many containers are read at once, because the engine spends most of a read waiting between its two samples. */
const MAX_PARALLEL_READS = 32;
const TIMEOUT_MS = 30_000;

export interface InstanceUsage extends ContainerUsage {
  /** The ID of the container or Swarm task, as the stack's services list it. */
  readonly id: string;
}

interface Instance {
  readonly id: string;
  readonly container: string;
  readonly engine: ContainerEngine;
}

async function listContainers({ deps, observer }: OperationContext, applied: Applied): Promise<readonly Instance[]> {
  return listProjectContainers(await observer.observeFor(applied), applied.project)
    .filter(({ state }) => state === 'running')
    .map(({ id }) => ({ id, container: id, engine: deps.engine }));
}

/**
 * Lists the Swarm tasks that can be measured. A manager has no statistics of other Swarm nodes, so these are only the
 * tasks on engines that windlass.yaml configures.
 */
async function listTasks({ deps, observer }: OperationContext, { project }: Applied): Promise<readonly Instance[]> {
  const swarm = await observer.observeSwarm();
  const tasksByNode = Map.groupBy(listStackTasks(swarm, project), ({ NodeID }) => NodeID);
  const listOnNode = async (node: (typeof swarm.nodes)[number]): Promise<Instance[]> => {
    const tasks = tasksByNode.get(node.ID) ?? [];
    const engine = tasks.length > 0 ? (await findDependencies(deps, swarm, node))?.engine : undefined;
    return tasks.flatMap(({ ID, Status }) => {
      const container = Status.ContainerStatus?.ContainerID;
      return engine && container ? [{ id: ID, container, engine }] : [];
    });
  };
  return (await Promise.all(swarm.nodes.map(listOnNode))).flat();
}

/** Lists only what is running. Throws NOT_FOUND for an unknown stack. */
export async function measureUsage(
  ctx: OperationContext,
  { stack }: StackInput,
  { stop }: Call,
): Promise<readonly InstanceUsage[]> {
  await requireStack(ctx, stack);
  const applied = findInInventory(ctx.deps, stack);
  if (!applied) return [];
  const list = applied.runtime === 'swarm' ? listTasks : listContainers;
  const instances = await withNodeTimeout(getNodeName(stack), list(ctx.forStack(stack), applied));
  const signal = AbortSignal.any([stop, AbortSignal.timeout(TIMEOUT_MS)]);
  const measured: InstanceUsage[] = [];
  await forEachConcurrently(instances, MAX_PARALLEL_READS, async ({ id, container, engine }) => {
    const usage = await engine.readUsage(container, signal);
    if (usage) measured.push({ id, ...usage });
  });
  return measured;
}
