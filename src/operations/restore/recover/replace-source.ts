// Lets a recovered stack take the place of the original stack (the "old copy") on another node, which may be dead.
import type { Hold } from '../../../core/state/applied.ts';
import type { RecoverStep } from '../../../state/records/recover.ts';
import type { OperationContext } from '../../context.ts';
import { dropUnfinishedWork, markReplaced, stopReachableCopies } from '../../lifecycle/replaced-copies.ts';
import { describeReplacement, followStack } from '../clone/follow-stack.ts';

/** Stores the replacements before any target starts, so that an old copy is stopped whenever its node returns. */
export async function beginReplacements(
  ctx: OperationContext,
  id: string,
  steps: readonly RecoverStep[],
  signal: AbortSignal,
): Promise<void> {
  for (const { stack, target } of steps) {
    markReplaced(ctx.deps, stack, target, `request ${id} is recovering the stack as ${target}`);
    dropUnfinishedWork(ctx.deps, stack);
  }
  if (steps.length > 0) await stopReachableCopies(ctx, signal);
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
