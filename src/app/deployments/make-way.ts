// Cancels the backups and rehearsals that are in the way of the rollbacks and fixes of a manual run.
import type { OperationContext } from '../../operations/context.ts';
import { makeWay, type WaitOptions } from '../../operations/guards/make-way.ts';
import { observeAgain } from '../../operations/reconcile/observe-again.ts';
import { findRemedy } from '../../operations/reconcile/remedies.ts';
import type { EvaluatedStack } from '../../operations/resolve/evaluated-stack.ts';

/**
 * Returns `work`, with a new observation of each stack whose backup was cancelled, because a cancelled backup restarts
 * the services that it had stopped.
 */
export function makeWayForRemedies(
  ctx: OperationContext,
  work: readonly EvaluatedStack[],
  options: WaitOptions,
): Promise<readonly EvaluatedStack[]> {
  return Promise.all(
    work.map(async (planned) => {
      const remedy = findRemedy(ctx.deps, planned);
      return remedy && (await makeWay(ctx.deps, remedy, options)) ? observeAgain(ctx, planned) : planned;
    }),
  );
}
