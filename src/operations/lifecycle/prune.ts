// Uninstalls the stacks that git no longer declares, for the controller, `apply` and `prune`.

import { asFault, Fault } from '../../core/fault.ts';
import type { LoadedFleet } from '../../core/spec/loaded.ts';
import type { Applied } from '../../core/state/applied.ts';
import { getNodeName } from '../../core/state/stack-id.ts';
import type { Condition } from '../../core/status/condition.ts';
import type { RunRecord, StackEvent } from '../../core/status/event.ts';
import { isOutageCode } from '../../core/status/fault-reason.ts';
import { truncateMessage } from '../../core/status/format-condition.ts';
import { publishEvent } from '../../state/event-bus.ts';
import { isInInventory, listInventory } from '../../state/inventory.ts';
import { listUndeclaredInventory } from '../../state/undeclared-stacks.ts';
import type { OperationContext } from '../context.ts';
import type { Dependencies } from '../dependencies.ts';
import type { Handover } from '../reconcile/handover.ts';
import { findNodeHandovers } from '../reconcile/node-handover.ts';
import type { OutgoingStacks } from '../reconcile/port-and-name-conflicts.ts';
import { assertTasksHoldNoData } from '../storage/task-volumes.ts';
import { digestPruneList, findNodeGuard, type PrunePlan, planPrune } from './prune-plan.ts';
import { UNINSTALL_PHASES, type UninstallPhase, uninstall } from './uninstall.ts';

export interface PruneOptions {
  readonly trigger: string;
  /** The commit that does not declare the stacks. */
  readonly revision: string;
  readonly signal: AbortSignal;
  /** Lets the running uninstall finish, and starts no other. */
  readonly stop?: AbortSignal | undefined;
  /** Called just before each uninstall. An error that it throws counts as that stack's failure. */
  readonly shouldKeep?: (applied: Applied) => boolean;
  /** The operator named the stacks, so they do not wait for a successor on another node. */
  readonly isNamed?: boolean;
  /** The phase whose hooks the operator has asked to go without. */
  readonly skippedHook?: UninstallPhase | undefined;
  readonly onRemoved?: (applied: Applied) => void;
  readonly onEvent?: (event: StackEvent) => void;
}

export interface PruneOutcome {
  readonly removed: readonly RunRecord[];
  readonly failures: ReadonlyMap<string, Fault>;
  /** The stacks that keep running until their successor on another node is deployed. */
  readonly kept: readonly Handover[];
}

/** Lists the stacks that may be pruned without the operator's confirmation. */
export const listUnguarded = ({ guard, removable }: PrunePlan): readonly Applied[] => (guard === null ? removable : []);

/** Lists the undeclared stacks, and those of them whose ports and container names a deploy may take over. */
export function listOutgoingStacks(deps: Dependencies, fleet: LoadedFleet): OutgoingStacks {
  const undeclared = listUndeclaredInventory(deps, fleet);
  if (!undeclared.some(({ prune }) => prune)) return { pruned: [], undeclared };
  const plan = planPrune(deps, fleet, listInventory(deps));
  return {
    pruned: plan.removable.filter(({ stack }) => findNodeGuard(plan, getNodeName(stack)) === null),
    undeclared,
  };
}

/** Uninstalls the stacks one after another. A failing stack does not stop the others. */
export async function uninstallUndeclared(
  ctx: OperationContext,
  stacks: readonly Applied[],
  { trigger, revision, signal, stop, shouldKeep, isNamed, skippedHook, onRemoved, onEvent = () => {} }: PruneOptions,
): Promise<PruneOutcome> {
  const { deps } = ctx;
  const removed: RunRecord[] = [];
  const failures = new Map<string, Fault>();
  const kept =
    isNamed || stacks.length === 0 ? [] : await findNodeHandovers(ctx, await ctx.reader.read(revision), stacks);
  for (const applied of stacks) {
    if (stop?.aborted || signal.aborted) break;
    const { stack } = applied;
    try {
      // A successor's deploy or another process may have removed the stack since the list was made.
      if (!isInInventory(deps, stack) || shouldKeep?.(applied)) continue;
      if (kept.some(({ predecessor }) => predecessor === applied)) continue;
      if (!isNamed) await assertTasksHoldNoData(ctx, applied, `windlass prune ${stack}`);
      removed.push(await uninstall(ctx, applied, trigger, signal, skippedHook));
      onRemoved?.(applied);
      onEvent(publishUninstalled(deps, stack, revision));
    } catch (error) {
      const fault = asFault(error, 'ENGINE_REFUSED');
      const skip = suggestSkip(applied, fault);
      const data = { ...fault.data, cure: `fix the cause, or ${skip}` };
      failures.set(stack, skip ? new Fault(fault.code, fault.message, { data, cause: fault }) : fault);
      // The process that holds the lease reports on the stack.
      if (fault.code === 'LOCK_HELD') continue;
      if (fault.code !== 'CANCELLED' && !isOutageCode(fault.code))
        storeFailedRemoval(deps, stack, revision, fault, skip);
      const message = skip ? `${fault.message}; fix the cause, or ${skip}` : fault.message;
      onEvent(publishEvent(deps, { stack, level: 'error', reason: 'UninstallFailed', message, revision }));
    }
  }
  return { removed, failures, kept };
}

/**
 * Names the command that removes the stack without its failing hook, or returns null for any other failure. The hooks
 * come from the deployed commit, and a stack that cannot start cannot be deployed with other ones.
 */
function suggestSkip(applied: Applied, { code, data }: Fault): string | null {
  const phase = UNINSTALL_PHASES.find((name) => name === data['phase']);
  const mayJobRun = code === 'RESTORE_FAILED' && !data['isStartRefused'];
  if (phase === undefined || code === 'CANCELLED' || mayJobRun) return null;
  return `remove it without that hook with \`windlass prune ${applied.stack} --skip-hook ${phase} --confirm ${digestPruneList([applied])}\``;
}

/** Marks the stack as not Ready. No reconcile does that, because git no longer declares the stack. */
function storeFailedRemoval(
  { store, clock, redact }: Dependencies,
  stack: string,
  revision: string,
  fault: Fault,
  skip: string | null,
): void {
  const message = truncateMessage(
    `cannot remove the stack; fix the cause and run \`windlass prune ${stack}\`${skip ? `, or ${skip}` : ''}: ${redact(fault.message)}`,
  );
  const values: Partial<Record<Condition['type'], Pick<Condition, 'status' | 'reason' | 'message'>>> = {
    Ready: { status: 'False', reason: 'UninstallFailed', message },
    Reconciling: { status: 'True', reason: 'Retrying', message },
    Stalled: { status: 'False', reason: 'Idle', message: '' },
  };
  const conditions = store.conditions(stack).map((before) => {
    const value = values[before.type];
    if (!value) return before;
    return { ...before, ...value, revision, sinceMs: before.reason === value.reason ? before.sinceMs : clock.nowMs() };
  });
  store.putConditions(stack, conditions);
}

/**
 * Publishes the event for an uninstalled stack. Also call this for each stack that a deploy has removed to take over
 * its port or container name.
 */
export function publishUninstalled(deps: Dependencies, stack: string, revision: string): StackEvent {
  const message = 'removed the stack, which git does not declare; its volumes were kept';
  return publishEvent(deps, { stack, level: 'info', reason: 'Uninstalled', message, revision });
}
