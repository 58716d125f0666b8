// Rollbacks through the API. A token may only return to what has been deployed, and only as it was shown.
import { Fault } from '../../core/fault.ts';
import type { OperationContext } from '../../operations/context.ts';
import { recordManualRollback } from '../../operations/deploy/rollback.ts';
import type { Call } from '../call.ts';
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

const MAX_SEARCHED_RUNS = 1_000;

export async function planServedRollback(ctx: OperationContext, input: RollbackInput): Promise<RollbackPlan> {
  return (await prepareRollback(ctx, await checkInput(ctx, input))).plan;
}

/** Never deploys by itself. A controller that is starting finds the record in its first pass. */
export async function requestRollback(
  ctx: OperationContext,
  { digest, ...input }: RollbackInput & { readonly digest: string },
  { trigger }: Call,
): Promise<RollbackResult> {
  const { stack } = input;
  const { plan, newest } = await revalidateRollback(ctx, await checkInput(ctx, input), digest);
  const { to } = await recordManualRollback(ctx, stack, newest, plan.to.id);
  await notifyController(ctx, stack, false, trigger);
  return { stack, to, by: 'controller' };
}

/** The history of git also holds versions that nobody meant to run, so it does not limit a token enough. */
async function checkInput(ctx: OperationContext, { stack, to }: RollbackInput): Promise<RollbackInput> {
  const { store, state } = ctx.deps;
  await requireStack(ctx, stack);
  assertNoDataHold(ctx, stack, 'roll back', `windlass rollback ${stack}`);
  if (to === undefined) return { stack };
  if (!/^[0-9a-f]{7,64}$/.test(to)) throw new Fault('USAGE', `${to} is not a commit ID of at least 7 hex digits`);
  const deploys = store
    .runs({ stack, outcome: 'succeeded', limit: MAX_SEARCHED_RUNS })
    .filter(({ operation }) => operation === 'deploy' || operation === 'rollback');
  const deployed = [store.applied(stack), state.stack.previous.get(stack), ...deploys];
  const [commit, other] = new Set(deployed.flatMap((found) => (found?.revision.startsWith(to) ? found.revision : [])));
  if (other !== undefined) throw new Fault('USAGE', `${to} matches several commits; give more of its digits`);
  if (commit !== undefined) return { stack, to: commit };
  throw new Fault('NOT_FOUND', `stack ${stack} has no successful deploy of commit ${to} in its history`, {
    data: {
      cure: `choose one from \`windlass history ${stack}\`, or run \`windlass rollback ${stack} --to ${to}\` on the controller's host, without --server`,
    },
  });
}
