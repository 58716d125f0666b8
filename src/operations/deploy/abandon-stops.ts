// Starts the services that an unfinished deploy keeps stopped, when no deploy is about to replace them.
import type { ObservedIndex } from '../../core/diff/observed-index.ts';
import type { OperationContext } from '../context.ts';
import { withStackAccess } from '../guards/with-stack-run.ts';
import { restoreStoppedServices } from '../hooks/stopped-services.ts';
import { isAttemptOf } from '../images/stack-images.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';

/**
 * Starts the services that the stack's unfinished deploy left stopped. `blocked` is the commit that cannot be deployed
 * now. If the unfinished deploy is of that version and was only interrupted, nothing is started, as it resumes later.
 */
export async function abandonStops(
  ctx: OperationContext,
  stack: string,
  blocked: { readonly commit: string; readonly evaluated: EvaluatedStack | null },
  index: ObservedIndex,
  signal: AbortSignal,
): Promise<void> {
  const attempt = ctx.deps.store.attempt(stack);
  if (!attempt?.stopped || attempt.operation === 'restore') return;
  const isSameDeploy = blocked.evaluated
    ? isAttemptOf(attempt, blocked.evaluated)
    : attempt.revision === blocked.commit;
  if (isSameDeploy && !attempt.lastFault) return;
  await withStackAccess(ctx.deps, [{ operation: 'heal', stack }], { signal, outermost: true }, async () => {
    if (ctx.deps.store.attempt(stack)?.startedAtMs !== attempt.startedAtMs) return;
    const unfinished = await ctx.evaluator.evaluateStack(stack, await ctx.reader.read(attempt.revision), index);
    if (unfinished.kind === 'evaluated') await restoreStoppedServices(ctx, unfinished);
  });
}
