// Starts, stops, restarts and scales stacks manually.

import { Fault } from '../../core/fault.ts';
import { getProjectName } from '../../core/state/stack-id.ts';
import { getReplicas } from '../../core/swarm/spec-fields.ts';
import { findService } from '../../core/swarm/stack-objects.ts';
import type { OperationContext } from '../../operations/context.ts';
import { formatLossyRestart, type RestartOptions } from '../../operations/lifecycle/recreate.ts';
import { scaleStack } from '../../operations/lifecycle/scale.ts';
import { runLifecycleAction } from '../../operations/lifecycle/start-stop.ts';
import { getEvaluatedStack } from '../../operations/resolve/evaluated-stack.ts';
import { withRunningSecrets } from '../../operations/restore/partial/running-secrets.ts';
import type { LifecycleAction } from '../../operations/runtime/control-types.ts';
import type { ScaledService } from '../../operations/runtime/stack-runtime.ts';
import { assertTasksHoldNoData } from '../../operations/storage/task-volumes.ts';
import type { Call, StackInput } from '../call.ts';
import { requireEvaluation } from '../deployments/diff.ts';
import { createPlan } from '../deployments/plan.ts';
import { notifyController } from '../system/controller-link.ts';
import { requireStack } from './lookup.ts';
import { type ReplacedRelease, replaceRejectedRelease } from './start-rolled-back.ts';

export interface RunStateInput extends StackInput, RestartOptions {
  readonly action: LifecycleAction;
}

export interface RunStateResult extends StackInput {
  readonly act: LifecycleAction;
  readonly containers: readonly string[];
  /** Set if a restart has replaced the containers. */
  readonly isRecreated?: true;
  /** The reason why the services' post_start and pre_stop hooks were skipped, if they were. */
  readonly unhooked?: string;
  /** Set if a start has not started the containers, because they were those of a release that was rolled back. */
  readonly replaced?: ReplacedRelease;
}

export interface ScaleInput extends Omit<RunStateInput, 'action' | 'service' | 'recreate'> {
  /** The new replica count of each service. */
  readonly replicas: Readonly<Record<string, number>>;
}

export interface ScaleResult extends StackInput {
  readonly scaled: readonly ScaledService[];
}

export async function changeRunState(
  ctx: OperationContext,
  { stack, action, ...options }: RunStateInput,
  call: Call,
): Promise<RunStateResult> {
  const { service, recreate, withoutData } = options;
  await requireStack(ctx, stack);
  const replaced = action === 'start' ? await replaceRejectedRelease(ctx, stack, call) : null;
  if (replaced) return { stack, act: action, containers: [], replaced };
  if (action !== 'start' && !withoutData) {
    const command =
      action === 'stop' ? `windlass stack stop ${stack} --without-data` : formatLossyRestart(stack, options);
    const services = service === undefined ? undefined : [service];
    await assertTasksHoldNoData(ctx, ctx.deps.store.applied(stack), command, services);
  }
  // A new Compose container must not get a secret that was rotated since the deploy. A Swarm service keeps its own.
  const keepsSecrets = recreate && ctx.deps.store.applied(stack)?.runtime !== 'swarm';
  const acting = keepsSecrets ? await withRunningSecrets(ctx, stack, call.signal) : ctx;
  const { containers, unhooked } = await runLifecycleAction(acting, stack, action, call.signal, {
    ...options,
    trigger: call.trigger,
  });
  await notifyController(ctx, stack);
  return {
    stack,
    act: action,
    containers,
    ...(recreate && { isRecreated: true }),
    ...(unhooked === null ? {} : { unhooked }),
  };
}

export const restartServices = (
  ctx: OperationContext,
  input: Omit<RunStateInput, 'action'>,
  call: Call,
): Promise<RunStateResult> => changeRunState(ctx, { ...input, action: 'restart' }, call);

/** Changes the replica counts of a suspended stack's services. */
export async function scaleServices(
  ctx: OperationContext,
  { stack, replicas, withoutData }: ScaleInput,
  { signal }: Call,
): Promise<ScaleResult> {
  const evaluation = requireEvaluation(
    stack,
    (await createPlan(ctx, [stack], { followsLocalTags: false })).evaluations,
  );
  const evaluated = getEvaluatedStack(evaluation);
  const swarm = evaluated?.index.observed.swarm;
  const shrinking = Object.entries(replicas).filter(([key, count]) => {
    const service = swarm && findService(swarm, getProjectName(stack), key);
    return service && count < (getReplicas(service.Spec) ?? 0);
  });
  if (shrinking.length > 0 && !withoutData) {
    const counts = Object.entries(replicas).map((pair) => pair.join('='));
    const command = `windlass stack scale ${stack} ${counts.join(' ')} --without-data`;
    await assertTasksHoldNoData(
      ctx,
      evaluated?.applied ?? null,
      command,
      shrinking.map(([key]) => key),
    );
  }
  if (evaluated) return { stack, scaled: await scaleStack(ctx, evaluated, new Map(Object.entries(replicas)), signal) };
  if (evaluation.kind === 'refused') throw evaluation.fault;
  throw new Fault('USAGE', `stack ${stack} is invalid; run \`windlass validate\` for details`);
}
