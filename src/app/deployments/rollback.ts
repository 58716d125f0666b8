// Rolls a stack back to an earlier revision.
import type { OperationContext } from '../../operations/context.ts';
import { previewRollback, type RollbackPreview } from '../../operations/deploy/preview-rollback.ts';
import { recordManualRollback } from '../../operations/deploy/rollback.ts';
import { requireStack } from '../stacks/lookup.ts';
import { createPlan } from './plan.ts';

/** Returns the changes that a rollback would make. */
export async function planRollback(
  ctx: OperationContext,
  stack: string,
  to: string | undefined,
): Promise<RollbackPreview> {
  await requireStack(ctx, stack);
  return previewRollback(ctx, stack, to);
}

export async function recordRollback(
  ctx: OperationContext,
  stack: string,
  to: string | undefined,
): Promise<{ readonly from: string; readonly to: string }> {
  const { snapshot, rejection } = await createPlan(ctx, [stack]);
  if (rejection) throw rejection;
  return recordManualRollback(ctx, stack, snapshot, to);
}
