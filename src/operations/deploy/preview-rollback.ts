// Previews a manual rollback: its target commit and the changes that it would make.

import type { OperationContext } from '../context.ts';
import { type HookPreview, previewHooks } from '../hooks/due-phases.ts';
import { loadStackAtRevision } from '../hooks/load-revision.ts';
import { hasImageUpdates } from '../images/stack-images.ts';
import type { EvaluatedStack, StackEvaluation } from '../resolve/evaluated-stack.ts';
import type { FleetSnapshot } from '../source/fleet-reader.ts';
import { assertAcceptedTarget, assertNotRestoring } from './rollback.ts';
import { findRollbackTarget } from './rollback-target.ts';

export interface RollbackPreview {
  /** The revision that the rollback leaves. */
  readonly leaves: string;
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
  const { store } = ctx.deps;
  assertNotRestoring(ctx.deps, stack);
  const target = await findRollbackTarget(ctx, stack, from, to);
  const { snapshot } = await loadStackAtRevision(ctx, target.commit, stack);
  await assertAcceptedTarget(ctx, from, snapshot.revision.commit);
  const index = await ctx.observer.observe([stack]);
  const [evaluation] = await ctx.evaluator.evaluate([stack], snapshot, index, undefined, undefined, {
    rollback: target.version?.images,
  });
  if (!evaluation) throw new Error(`stack ${stack} was not evaluated`);
  const isUndeployed =
    snapshot.revision.commit === store.applied(stack)?.revision &&
    !(evaluation.kind === 'evaluated' && hasImageUpdates(evaluation.images));
  return {
    leaves: target.from,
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
