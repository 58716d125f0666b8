// Refreshes a stack's diff and health after work on it, so that its status describes the result.
import type { OperationContext } from '../context.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';

export async function observeAgain(ctx: OperationContext, evaluated: EvaluatedStack): Promise<EvaluatedStack> {
  const { evaluator, observer } = ctx.forStack(evaluated.name);
  return evaluator.reevaluate(evaluated, await observer.observeStacks([evaluated.resolved.desired], 'known'));
}
