// Starts, stops, restarts and scales stacks manually.

import { Fault } from '../../core/fault.ts';
import type { OperationContext } from '../../operations/context.ts';
import { scaleStack } from '../../operations/lifecycle/scale.ts';
import { runLifecycleAction } from '../../operations/lifecycle/start-stop.ts';
import type { LifecycleAction } from '../../operations/runtime/control-types.ts';
import type { ScaledService } from '../../operations/runtime/stack-runtime.ts';
import type { Call, StackInput } from '../call.ts';
import { requireEvaluation } from '../deployments/diff.ts';
import { createPlan } from '../deployments/plan.ts';
import { notifyController } from '../system/controller-link.ts';
import { requireStack } from './lookup.ts';

export interface RunStateInput extends StackInput {
  readonly action: LifecycleAction;
}

export interface RunStateResult extends StackInput {
  readonly act: LifecycleAction;
  readonly containers: readonly string[];
  /** The reason why the services' post_start and pre_stop hooks were skipped, if they were. */
  readonly unhooked?: string;
}

export interface ScaleInput extends StackInput {
  /** The new replica count of each service. */
  readonly replicas: Readonly<Record<string, number>>;
}

export interface ScaleResult extends StackInput {
  readonly scaled: readonly ScaledService[];
}

export async function changeRunState(
  ctx: OperationContext,
  { stack, action }: RunStateInput,
  { signal }: Call,
): Promise<RunStateResult> {
  await requireStack(ctx, stack);
  const { containers, unhooked } = await runLifecycleAction(ctx, stack, action, signal);
  await notifyController(ctx, stack);
  return { stack, act: action, containers, ...(unhooked === null ? {} : { unhooked }) };
}

/** Changes the replica counts of a suspended stack's services. */
export async function scaleServices(
  ctx: OperationContext,
  { stack, replicas }: ScaleInput,
  { signal }: Call,
): Promise<ScaleResult> {
  const evaluation = requireEvaluation(
    stack,
    (await createPlan(ctx, [stack], { followsLocalTags: false })).evaluations,
  );
  const evaluated =
    evaluation.kind === 'evaluated' ? evaluation : evaluation.kind === 'refused' ? evaluation.evaluated : null;
  if (evaluated) return { stack, scaled: await scaleStack(ctx, evaluated, new Map(Object.entries(replicas)), signal) };
  if (evaluation.kind === 'refused') throw evaluation.fault;
  throw new Fault('USAGE', `stack ${stack} is invalid; run \`windlass validate\` for details`);
}
