// Previews a manual rollback: its target commit and the changes that it would make.
import { Fault } from '../core/fault.ts';
import { neverDeployed } from '../core/spec/unknown-stack.ts';
import type { Judged, Surveyed } from './evaluated-stack.ts';
import type { FleetAt } from './fleet-at.ts';
import { stackAt } from './hook-subject.ts';
import { type HookPreview, previewHooks } from './hooks-of.ts';
import { isOnRecord } from './inventory.ts';
import { rollbackTarget } from './rollback.ts';
import type { Workbench } from './workbench.ts';

export interface RollbackPreview {
  /** The newest commit, whose version of the stack the rollback rejects. */
  readonly from: FleetAt;
  /** True if the newest version was never deployed successfully, so the target is the applied revision. */
  readonly isUndeployed: boolean;
  readonly at: FleetAt;
  readonly one: Surveyed;
  /** The hooks that the rollback would run. */
  readonly hooks: readonly HookPreview[];
}

/** Throws NOT_FOUND if there is no revision to roll back to. */
export async function previewRollback(ctx: Workbench, stack: string, to: string | undefined): Promise<RollbackPreview> {
  const { store, source } = ctx.house;
  const from = await ctx.reader.read(await source.fetch());
  const target = to ?? (await rollbackTarget(ctx, stack, from));
  if (target === undefined && !isOnRecord(store, stack)) throw neverDeployed(stack);
  if (target === undefined)
    throw new Fault('NOT_FOUND', `stack ${stack} was deployed only once; choose a commit with --to`);
  const { at: snapshot } = await stackAt(ctx, (await source.commit(target)).id, stack);
  const [evaluation] = await ctx.surveyor.survey([stack], snapshot, await ctx.look.fresh([stack]));
  if (!evaluation) throw new Error(`stack ${stack} was not evaluated`);
  const isUndeployed = snapshot.revision.commit === store.applied(stack)?.revision;
  return {
    from,
    isUndeployed,
    at: snapshot,
    one: evaluation,
    hooks: evaluation.kind === 'judged' ? previewRollbackHooks(evaluation, from) : [],
  };
}

/** Previews the hooks as if the rollback were already recorded. */
function previewRollbackHooks(evaluated: Judged, from: FleetAt): readonly HookPreview[] {
  const { commit } = from.revision;
  const { sourceDigest } = from.fleet.stacks.get(evaluated.name) ?? evaluated.stack;
  return previewHooks({ ...evaluated, insteadOf: { revision: commit, sourceDigest, reason: 'manual rollback' } });
}
