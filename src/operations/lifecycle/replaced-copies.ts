// Keeps a stack down on its old node after a move or recovery has put it on another node. What remains on the old node
// is called the old copy.

import { listProjectContainers } from '../../core/diff/containers.ts';
import type { ObservedIndex } from '../../core/diff/observed-index.ts';
import { isEngineUnavailable } from '../../core/engine-availability.ts';
import { Fault } from '../../core/fault.ts';
import type { Hold } from '../../core/state/applied.ts';
import type { ObservedContainer } from '../../core/state/observed.ts';
import { getNodeName, getProjectName } from '../../core/state/stack-id.ts';
import { publishEvent } from '../../state/event-bus.ts';
import { dropStops } from '../../state/stops.ts';
import { findUnfinishedRestore } from '../../state/unfinished-restores.ts';
import type { OperationContext } from '../context.ts';
import type { Dependencies } from '../dependencies.ts';
import { listOutdatedMarks, updateRetiredMarks } from '../reconcile/retired-marks.ts';
import { stopService } from '../runtime/compose/stop-service.ts';
import { probeNode } from '../runtime/node-outage.ts';
import { mayHaveRestartPolicy, turnOffRestartPolicies } from './restart-policies.ts';
import { isActiveContainer, observeStack } from './running-containers.ts';

type HoldStore = Pick<Dependencies, 'store'>;

/** Maps the ID of each stack that a move or recovery has replaced to the ID of the stack that has taken its place. */
export const listReplacements = ({ store }: HoldStore): ReadonlyMap<string, string> =>
  new Map(
    [...store.allHolds()].flatMap(([stack, holds]) =>
      holds.flatMap(({ replacedBy }) => (replacedBy === undefined ? [] : [[stack, replacedBy] as const])),
    ),
  );

/**
 * Puts a hold on a stack that has been replaced on another node. Unlike the hold of a rename, this one outlasts changes
 * in git, because the old node still has outdated data.
 */
export function markReplaced(deps: Dependencies, stack: string, replacedBy: string, reason: string): void {
  const hold: Hold = { kind: 'held', reason, sinceMs: deps.clock.nowMs(), untilMs: 0, service: '', because: 'moved' };
  deps.store.putHold(stack, { ...hold, replacedBy });
}

/** Ends the work that crash recovery would resume if the stack's node returned, and that would start the stack. */
export function dropUnfinishedWork(
  deps: Dependencies,
  stack: string,
  message = `${stack} was replaced before its restore ended`,
): void {
  const { state, clock } = deps;
  const fault = { code: 'RESTORE_FAILED', message };
  // The end of a restore can uncover the rollback whose place it had taken.
  for (let restore = findUnfinishedRestore(deps, stack); restore; restore = findUnfinishedRestore(deps, stack)) {
    state.request.switchLocks.delete(restore.id);
    state.request.restores.put(restore.id, { ...restore, phase: 'failed', endedAtMs: clock.nowMs(), fault });
  }
  dropStops(deps, stack);
}

/** Stops the stack's containers, so that not even a reboot starts them. Returns them as they were before. */
export async function stopForGood(
  ctx: OperationContext,
  stack: string,
  signal: AbortSignal,
): Promise<readonly ObservedContainer[]> {
  const node = ctx.forStack(stack);
  const containers = await observeStack(ctx, stack);
  await turnOffRestartPolicies(node, containers.filter(mayHaveRestartPolicy), signal);
  // The engine may have restarted a container in the meantime.
  const active = (await observeStack(ctx, stack)).filter(isActiveContainer);
  await stopService({ deps: node.deps, signal }, active, 'halt');
  return containers;
}

/**
 * The IDs of the replaced stacks' containers that this process has already stopped, so that later reconciles make no
 * further engine calls for them.
 */
const disarmed = new WeakMap<OperationContext, Set<string>>();

/**
 * Stops and reports the stacks on the context's node that have been replaced on another node, and keeps their
 * containers and data. Call it with each observation of the node, before anything else acts on it.
 */
export async function stopReplacedCopies(
  ctx: OperationContext,
  index: ObservedIndex,
  signal: AbortSignal,
): Promise<readonly string[]> {
  const known = disarmed.get(ctx) ?? new Set<string>();
  disarmed.set(ctx, known);
  const stopCopy = async (stack: string, replacement: string): Promise<readonly string[]> => {
    const containers = listProjectContainers(index, getProjectName(stack));
    if (containers.every((container) => known.has(container.id) && !isActiveContainer(container))) return [];
    const before = await stopForGood(ctx, stack, signal);
    for (const { id } of before) known.add(id);
    if (before.every((container) => !isActiveContainer(container) && !mayHaveRestartPolicy(container))) return [];
    publishEvent(ctx.deps, {
      stack,
      level: 'warning',
      reason: 'OldCopyStopped',
      message: `stopped the old copy on node ${ctx.node.name}, because ${replacement} has replaced it; its data is kept, and may hold writes that ${replacement} lacks`,
      revision: '',
    });
    return [stack];
  };
  // Stop all replaced stacks in parallel. Each accepts writes until it stops, so none may wait for another's grace
  // period or failure.
  const results = await Promise.allSettled(
    [...listReplacements(ctx.deps)]
      .filter(([stack]) => getNodeName(stack) === ctx.node.name)
      .map(([stack, replacement]) => stopCopy(stack, replacement)),
  );
  const stopped = results.flatMap((result) => {
    if (result.status === 'rejected') throw result.reason;
    return result.value;
  });
  await updateRetiredMarks(ctx.deps, ctx.node.name, signal);
  return stopped;
}

/**
 * How long to wait for a node to answer. A node that is wrongly taken for dead answers at once, and a dead one must not
 * hold up the caller.
 */
const ALIVE_TIMEOUT_MS = 3_000;

/** Runs `stopReplacedCopies` on every node that has a replaced stack and answers. */
export async function stopReachableCopies(ctx: OperationContext, signal: AbortSignal): Promise<readonly string[]> {
  const names = new Set([...listReplacements(ctx.deps).keys(), ...listOutdatedMarks(ctx.deps)].map(getNodeName));
  const nodes = ctx.nodeNames.filter((name) => names.has(name)).map((name) => ctx.forNode(name));
  const stopped = await Promise.all(
    nodes.map(async (node) => {
      if ((await probeNode(node, ALIVE_TIMEOUT_MS)) !== null) return [];
      try {
        return await stopReplacedCopies(node, await node.observer.observe('known'), signal);
      } catch (error) {
        // The next observation of the node tries again.
        if (error instanceof Fault && isEngineUnavailable(error.code)) return [];
        throw error;
      }
    }),
  );
  return stopped.flat();
}
