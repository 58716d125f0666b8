// Records a rollback as `windlass rollback` does, but leaves its deploy to the test.
import { prepareRollback } from '../../src/app/deployments/rollback-plan.ts';
import type { OperationContext } from '../../src/operations/context.ts';
import { recordManualRollback } from '../../src/operations/deploy/rollback.ts';

export async function recordRollback(ctx: OperationContext, stack: string, to: string | undefined): Promise<void> {
  const { plan, newest } = await prepareRollback(ctx, { stack, to });
  await recordManualRollback(ctx, stack, newest, plan.to.id);
}
