// Rolls a stack back to an earlier revision.

import type { Fault } from '../../core/fault.ts';
import type { Hold } from '../../core/state/applied.ts';
import type { RunRecord } from '../../core/status/event.ts';
import type { OperationContext } from '../../operations/context.ts';
import { previewRollback, type RollbackPreview } from '../../operations/deploy/preview-rollback.ts';
import { recordManualRollback } from '../../operations/deploy/rollback.ts';
import type { ConfirmedCall, Detailed, StackInput } from '../call.ts';
import { requireStack } from '../stacks/lookup.ts';
import { notifyController } from '../system/controller-link.ts';
import { applyPlan } from './apply-plan.ts';
import { createPlan } from './plan.ts';

export interface RollbackInput extends StackInput {
  /** The target commit. By default, the previously deployed revision. */
  readonly to?: string | undefined;
}

export interface RollbackResult extends StackInput {
  readonly to: string;
  readonly by: 'controller' | 'this process';
  readonly runs?: readonly RunRecord[];
}

export interface LocalRollback {
  readonly failures: ReadonlyMap<string, Fault>;
  /** The hold that postpones the rollback, if any. */
  readonly hold: Hold | null;
}

/** Records the rollback and deploys it. If a controller is running, it deploys instead and the details are null. */
export async function rollBackStack(
  ctx: OperationContext,
  input: RollbackInput,
  { onPreview, confirm, ...call }: ConfirmedCall<RollbackPreview>,
): Promise<Detailed<RollbackResult, LocalRollback | null>> {
  const { stack } = input;
  await requireStack(ctx, stack);
  const preview = await previewRollback(ctx, stack, input.to);
  onPreview(preview);
  if (preview.evaluation.kind === 'refused') throw preview.evaluation.fault;
  await confirm();
  const to = preview.snapshot.revision.commit;
  await recordRollback(ctx, stack, to);
  if (await notifyController(ctx, stack)) return { result: { stack, to, by: 'controller' }, details: null };
  const view = await createPlan(ctx, [stack], { followsLocalTags: false });
  const { outcome, failures } = await applyPlan(ctx, view, { ...call, trigger: 'rollback', prune: false });
  return {
    result: { stack, to, by: 'this process', runs: outcome?.runs ?? [] },
    details: { failures, hold: view.held.get(stack) ?? null },
  };
}

/** Throws HISTORY_REWRITTEN or NOT_VERIFIED if the newest commit or the target is rejected. */
export async function recordRollback(ctx: OperationContext, stack: string, to: string | undefined): Promise<void> {
  const { snapshot, rejection } = await createPlan(ctx, [stack]);
  if (rejection) throw rejection;
  await recordManualRollback(ctx, stack, snapshot, to);
}
