// Starts, stops, restarts and scales stacks manually.
import { Fault } from '../../core/fault.ts';
import type { OperationContext } from '../../operations/context.ts';
import { type ScaledService, scaleStack } from '../../operations/lifecycle/scale.ts';
import {
  type LifecycleAction,
  type LifecycleResult,
  runLifecycleAction,
} from '../../operations/lifecycle/start-stop.ts';
import { requireEvaluation } from '../deployments/diff.ts';
import { createPlan } from '../deployments/plan.ts';
import { notifyController } from '../system/controller-link.ts';
import { requireStack } from './lookup.ts';

export async function changeRunState(
  ctx: OperationContext,
  stack: string,
  action: LifecycleAction,
  signal: AbortSignal,
): Promise<LifecycleResult> {
  await requireStack(ctx, stack);
  const result = await runLifecycleAction(ctx, stack, action, signal);
  await notifyController(ctx, stack);
  return result;
}

/** Changes the replica counts of a suspended stack's services. */
export async function scaleServices(
  ctx: OperationContext,
  stack: string,
  wanted: ReadonlyMap<string, number>,
  signal: AbortSignal,
): Promise<readonly ScaledService[]> {
  const evaluation = requireEvaluation(stack, (await createPlan(ctx, [stack])).evaluations);
  const evaluated =
    evaluation.kind === 'judged' ? evaluation : evaluation.kind === 'refused' ? evaluation.evaluated : null;
  if (evaluated) return scaleStack(ctx, evaluated, wanted, signal);
  if (evaluation.kind === 'refused') throw evaluation.fault;
  throw new Fault('USAGE', `stack ${stack} is invalid; run \`windlass validate\` for details`);
}
