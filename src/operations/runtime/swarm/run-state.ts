// Stops, starts and restarts the services of a Swarm stack, and waits for their tasks to follow.
import { Fault } from '../../../core/fault.ts';
import { getProjectName } from '../../../core/state/stack-id.ts';
import { isExpendable } from '../../../core/storage/expendable.ts';
import { listDefinedUses } from '../../../core/storage/stack-uses.ts';
import type { ServiceSpec, SwarmService } from '../../../core/swarm/objects.ts';
import { getNamespace, getTaskName, listActiveTasks, listServices } from '../../../core/swarm/service-report.ts';
import { getServiceKey } from '../../../core/swarm/stack-objects.ts';
import { isStoppedSpec, toStartedSpec, toStoppedSpec } from '../../../core/swarm/stopped.ts';
import type { OperationContext } from '../../context.ts';
import type { LifecycleAction, RunStateChange, RunStateRequest } from '../control-types.ts';
import { assertCanReturn, returnServicesToNode } from './data/return-to-node.ts';
import { updateService } from './update-service.ts';
import { countRestarts, waitForTasks } from './wait-for-tasks.ts';

/** How each action changes a service's spec. A function returns null if the action does not affect the service. */
const EDITS: Readonly<Record<LifecycleAction, (spec: ServiceSpec) => ServiceSpec | null>> = {
  stop: toStoppedSpec,
  start: toStartedSpec,
  restart: (spec) =>
    isStoppedSpec(spec)
      ? null
      : { ...spec, TaskTemplate: { ...spec.TaskTemplate, ForceUpdate: countRestarts(spec.TaskTemplate) + 1 } },
};

const isJob = ({ Spec }: SwarmService): boolean => Boolean(Spec.Mode?.ReplicatedJob ?? Spec.Mode?.GlobalJob);

/** Jobs and completed one-shot services are left alone, because Swarm would run them again. */
export async function changeSwarmRunState(ctx: OperationContext, request: RunStateRequest): Promise<RunStateChange> {
  const { store, state } = ctx.deps;
  const swarm = returnServicesToNode(ctx.deps);
  const { stack, action, service: only, signal } = request;
  const before = await ctx.observer.observeSwarm();
  const services = listServices(before, getProjectName(stack)).filter(
    (service) => only === undefined || getServiceKey(service, getNamespace(service)) === only,
  );
  if (services.length === 0)
    throw new Fault('NOT_FOUND', `stack ${stack} has no ${only === undefined ? 'services' : `service ${only}`}`);
  const { roles = {}, desired } = store.applied(stack) ?? {};
  const edit = EDITS[action];
  const isOneShot = (service: SwarmService): boolean =>
    isJob(service) || roles[getServiceKey(service, getNamespace(service))] === 'completed';
  const affected = services.filter((service) => !isOneShot(service) && edit(service.Spec) !== null);
  if (action !== 'stop' && !state.stack.storage.get(stack)?.allowsDeletion) {
    const expendable = desired ? listDefinedUses(desired).filter((use) => isExpendable(desired, use)) : [];
    for (const service of affected) assertCanReturn(before, service, edit(service.Spec) ?? service.Spec, expendable);
  }
  await request.beforeChange(affected.map((service) => getServiceKey(service, getNamespace(service))));
  let after = before;
  for (const service of affected) {
    await updateService(swarm, service, ({ Spec }) => edit(Spec) ?? Spec, signal);
    if (action === 'restart') after = await waitForTasks(ctx.deps, request, [service]);
  }
  request.afterChange();
  // A stop also waits for running jobs, and for the tasks that an interrupted stop left behind.
  if (action !== 'restart') after = await waitForTasks(ctx.deps, request, action === 'stop' ? services : affected);
  const shown = action === 'stop' ? before : after;
  return {
    containers: affected.flatMap((service) =>
      listActiveTasks(shown, service).map((task) => getTaskName(service, task)),
    ),
    unhooked: null,
  };
}
