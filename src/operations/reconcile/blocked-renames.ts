// Finds the removed stacks that must not be pruned, because their data may belong to a new stack that cannot be
// deployed. Once they are pruned, nothing would keep that stack from starting on empty data.

import { listProjectContainers } from '../../core/diff/containers.ts';
import type { ObservedIndex } from '../../core/diff/observed-index.ts';
import type { Applied } from '../../core/state/applied.ts';
import { listServiceMounts } from '../../core/state/service-mounts.ts';
import { filterByNode } from '../../state/inventory.ts';
import type { OperationContext } from '../context.ts';
import { getEvaluatedStack, listChangedStacks, type StackEvaluation } from '../resolve/evaluated-stack.ts';
import { findHandovers, type Handover } from './handover.ts';
import { excludeNeighbours } from './node-handover.ts';
import { listKeptStacks } from './renamed-stacks.ts';

/** The `resource` of a `Handover` from a removed stack to a new one that may need its data, but cannot be deployed. */
export const DATA_HANDOVER = 'data';

/** Lists each stack of `outgoing` that waits for a successor on the context's node, whether or not that one can be deployed. */
export async function findAllHandovers(
  ctx: OperationContext,
  evaluations: readonly StackEvaluation[],
  index: ObservedIndex,
  outgoing: readonly Applied[],
): Promise<readonly Handover[]> {
  const blocked = await findBlockedRenames(ctx, evaluations, index, outgoing);
  const others = outgoing.filter((applied) => !blocked.some(({ predecessor }) => predecessor === applied));
  return [...blocked, ...findHandovers(listChangedStacks(evaluations), index, others)];
}

export async function findBlockedRenames(
  ctx: OperationContext,
  evaluations: readonly StackEvaluation[],
  index: ObservedIndex,
  pruned: readonly Applied[],
): Promise<readonly Handover[]> {
  const outgoing = filterByNode(pruned, ctx.node.name);
  if (outgoing.length === 0) return [];
  const unreadable = evaluations
    .filter((evaluation) => getEvaluatedStack(evaluation) === null && ctx.deps.store.applied(evaluation.name) === null)
    .map(({ name }) => name);
  const blocked: Handover[] = [];
  for (const predecessor of outgoing) {
    const successor =
      evaluations.find(
        (evaluation) => evaluation.kind === 'refused' && listKeptStacks(evaluation.fault).includes(predecessor.stack),
      )?.name ?? (await findPossibleSuccessor(ctx, predecessor, unreadable, index));
    if (successor !== undefined) blocked.push({ predecessor, resource: DATA_HANDOVER, successor });
  }
  return blocked;
}

/**
 * Finds a new stack that may be a rename of the removed `predecessor`. The `unreadable` stacks could not be evaluated,
 * so each counts as a possible rename unless git once declared it next to the removed stack.
 */
async function findPossibleSuccessor(
  ctx: OperationContext,
  predecessor: Applied,
  unreadable: readonly string[],
  index: ObservedIndex,
): Promise<string | undefined> {
  if (unreadable.length === 0) return undefined;
  const { project, desired } = predecessor;
  // The data outlives a removed container, and only a container shows the volumes that its image declares.
  const hasMounts =
    desired.services.some((service) => listServiceMounts(service).length > 0) ||
    listProjectContainers(index, project).some(({ mounts }) => mounts.length > 0);
  if (!hasMounts) return undefined;
  return (await excludeNeighbours(ctx, predecessor, unreadable))[0];
}
