// Rollbacks through the API. An API client may only return to a commit that has been deployed, and only with the plan
// that it was shown.
import { Fault } from '../../core/fault.ts';
import type { OperationContext } from '../../operations/context.ts';
import { recordManualRollback } from '../../operations/deploy/rollback.ts';
import type { Call } from '../call.ts';
import { findDeployedRevision } from '../deployments/commit-ids.ts';
import type { RollbackResult } from '../deployments/rollback.ts';
import {
  prepareRollback,
  type RollbackInput,
  type RollbackPlan,
  revalidateRollback,
} from '../deployments/rollback-plan.ts';
import { requireStack } from '../stacks/lookup.ts';
import { notifyController } from '../system/controller-link.ts';
import { assertNoDataHold } from './actions.ts';

export async function planServedRollback(ctx: OperationContext, input: RollbackInput): Promise<RollbackPlan> {
  return (await prepareRollback(ctx, await checkInput(ctx, input))).plan;
}

/**
 * Records a rollback for the controller to deploy, and never deploys by itself. A controller that is starting finds the
 * record in its first pass.
 */
export async function requestRollback(
  ctx: OperationContext,
  { digest, ...input }: RollbackInput & { readonly digest: string },
  { trigger }: Call,
): Promise<RollbackResult> {
  const { stack } = input;
  const { plan, newest } = await revalidateRollback(ctx, await checkInput(ctx, input), digest);
  const { to } = await recordManualRollback(ctx, stack, newest, plan.to.id, trigger, { hold: input.hold });
  await notifyController(ctx, stack, false, trigger);
  return { stack, to, by: 'controller' };
}

/**
 * Checks that the target commit was once deployed successfully. Being in the git history is not enough for an API
 * client, because the history also holds versions that nobody meant to run.
 */
async function checkInput(ctx: OperationContext, { stack, to }: RollbackInput): Promise<RollbackInput> {
  await requireStack(ctx, stack);
  assertNoDataHold(ctx, stack, 'roll back', `windlass rollback ${stack}`);
  if (to === undefined) return { stack };
  const commit = await findDeployedRevision(ctx, stack, to);
  if (commit !== undefined) return { stack, to: commit };
  throw new Fault('NOT_FOUND', `stack ${stack} has no successful deploy of commit ${to} in its history`, {
    data: {
      cure: `choose one from \`windlass history ${stack}\`, or run \`windlass rollback ${stack} --to ${to}\` on the controller's host, without --server`,
    },
  });
}
