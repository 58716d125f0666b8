// Refreshes a stack's diff and health after work on it, so that its status describes the result.
import type { OperationContext } from '../context.ts';
import type { EvaluatedStack } from './evaluated-stack.ts';

export async function observeAgain(ctx: OperationContext, evaluated: EvaluatedStack): Promise<EvaluatedStack> {
  return ctx.evaluator.reevaluate(evaluated, await ctx.observer.observe('known'));
}
