// Lets a recovered stack take the place of its copy on another node, which may be dead.
import { Fault } from '../../../core/fault.ts';
import type { Hold } from '../../../core/state/applied.ts';
import { getNodeName } from '../../../core/state/stack-id.ts';
import type { RecoverStep } from '../../../state/records/recover.ts';
import { deleteQuiesceRecords } from '../../backup/quiesce.ts';
import type { OperationContext } from '../../context.ts';
import { probeNode } from '../../runtime/node-outage.ts';
import { describeReplacement, followStack } from '../clone/follow-stack.ts';
import { markReplaced, stopReplacedCopies } from '../replaced-copies.ts';

/** A node that is wrongly taken for dead answers at once, and a dead one must not hold up its recovery. */
const ALIVE_TIMEOUT_MS = 2_000;

/** Stores the replacements before any target starts, so that an old copy is stopped whenever its node returns. */
export async function beginReplacements(
  ctx: OperationContext,
  id: string,
  steps: readonly RecoverStep[],
  signal: AbortSignal,
): Promise<void> {
  for (const { stack, target } of steps) {
    markReplaced(ctx.deps, stack, target, `request ${id} is recovering the stack as ${target}`);
    // Crash recovery would start the services of a backup that the outage interrupted.
    deleteQuiesceRecords(ctx, stack);
  }
  for (const name of new Set(steps.map(({ stack }) => getNodeName(stack)))) {
    const node = ctx.nodeNames.includes(name) ? ctx.forNode(name) : null;
    if (node === null || (await probeNode(node, ALIVE_TIMEOUT_MS)) !== null) continue;
    try {
      await stopReplacedCopies(node, await node.observer.observe('known'), signal);
    } catch (error) {
      // The next observation of the node tries again.
      if (!(error instanceof Fault) || signal.aborted) throw error;
    }
  }
}

/** Takes the old copy out of the inventory, or gives it its holds back if nothing has replaced it. It is idempotent. */
export async function endReplacement(
  ctx: OperationContext,
  step: RecoverStep,
  holdsBefore: readonly Hold[],
  signal: AbortSignal,
): Promise<void> {
  const { deps } = ctx;
  const { stack, target } = step;
  if (deps.store.applied(target) === null && deps.store.attempt(target) === null) {
    deps.store.deleteHold(stack, 'held', '');
    for (const hold of holdsBefore) deps.store.putHold(stack, hold);
    return;
  }
  await followStack(ctx, step, holdsBefore, signal);
  const help = await describeReplacement(ctx, stack, target);
  deps.state.clearStack(stack, 'uninstall');
  markReplaced(deps, stack, target, `the stack was recovered as ${target}${help}`);
}
