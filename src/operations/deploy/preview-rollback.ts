// Previews a manual rollback: its target commit and the changes that it would make.

import { Fault } from '../../core/fault.ts';
import { stackNotDeployedFault } from '../../core/spec/unknown-stack.ts';
import { isInInventory } from '../../state/inventory.ts';
import type { OperationContext } from '../context.ts';
import { type HookPreview, previewHooks } from '../hooks/due-phases.ts';
import { loadStackAtRevision } from '../hooks/load-revision.ts';
import { hasImageUpdates } from '../images/stack-images.ts';
import type { EvaluatedStack, StackEvaluation } from '../resolve/evaluated-stack.ts';
import type { FleetSnapshot } from '../source/fleet-reader.ts';
import { assertAcceptedTarget, findRollbackImages, findRollbackTarget } from './rollback.ts';

export interface RollbackPreview {
  /** True if the newest version was never deployed successfully, so the target is the applied revision. */
  readonly isUndeployed: boolean;
  readonly evaluation: StackEvaluation;
  /** The hooks that the rollback would run. */
  readonly hooks: readonly HookPreview[];
}

/** `from` is the newest commit. Throws NOT_FOUND if there is no revision to roll back to. */
export async function previewRollback(
  parent: OperationContext,
  stack: string,
  from: FleetSnapshot,
  to: string | undefined,
): Promise<RollbackPreview> {
  const ctx = parent.forStack(stack);
  const { store, source } = ctx.deps;
  const target = to ?? (await findRollbackTarget(ctx, stack, from));
  if (target === undefined && !isInInventory(ctx.deps, stack)) throw stackNotDeployedFault(stack);
  if (target === undefined)
    throw new Fault('NOT_FOUND', `stack ${stack} was deployed only once; choose a commit with --to`);
  const { snapshot } = await loadStackAtRevision(ctx, (await source.commit(target)).id, stack);
  await assertAcceptedTarget(ctx, from, snapshot.revision.commit);
  const earlier = await findRollbackImages(ctx, stack, from, snapshot.revision.commit);
  const index = await ctx.observer.observe([stack]);
  const [evaluation] = await ctx.evaluator.evaluate([stack], snapshot, index, undefined, undefined, {
    rollback: earlier?.images,
  });
  if (!evaluation) throw new Error(`stack ${stack} was not evaluated`);
  const isUndeployed =
    snapshot.revision.commit === store.applied(stack)?.revision &&
    !(evaluation.kind === 'evaluated' && hasImageUpdates(evaluation.images));
  return {
    isUndeployed,
    evaluation,
    hooks: evaluation.kind === 'evaluated' ? previewRollbackHooks(evaluation, from) : [],
  };
}

/** Previews the hooks as if the rollback were already recorded. */
function previewRollbackHooks(evaluated: EvaluatedStack, from: FleetSnapshot): readonly HookPreview[] {
  const { commit } = from.revision;
  return previewHooks({ ...evaluated, rolledBackFrom: { revision: commit, reason: 'manual rollback' } });
}
