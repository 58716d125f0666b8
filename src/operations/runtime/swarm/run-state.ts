// Stops, starts and restarts the services of a Swarm stack, and waits for their tasks to follow.
import { Fault } from '../../../core/fault.ts';
import { getProjectName } from '../../../core/state/stack-id.ts';
import type { ObservedSwarm, ServiceSpec, SwarmService } from '../../../core/swarm/objects.ts';
import {
  getServiceKey,
  getTaskName,
  listActiveTasks,
  listServices,
  reportService,
} from '../../../core/swarm/service-report.ts';
import { isStoppedSpec, toStartedSpec, toStoppedSpec } from '../../../core/swarm/stopped.ts';
import type { OperationContext } from '../../context.ts';
import type { LifecycleAction, RunStateChange, RunStateRequest } from '../control-types.ts';

const POLL_MS = 500;
/** Swarm starts services in no order, so a task may fail a few times before its database is up. */
const MAX_FAILING_MS = 60_000;

const countRestarts = ({ ForceUpdate = 0 }: ServiceSpec['TaskTemplate']): number => ForceUpdate;

/** Each returns null if the action does not affect the service. */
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
  const { swarm, store } = ctx.deps;
  const { stack, action, signal } = request;
  const before = await ctx.observer.observeSwarm();
  const services = listServices(before, getProjectName(stack));
  if (services.length === 0) throw new Fault('NOT_FOUND', `stack ${stack} has no services`);
  const roles = store.applied(stack)?.roles ?? {};
  const edit = EDITS[action];
  const isOneShot = (service: SwarmService): boolean => isJob(service) || roles[getServiceKey(service)] === 'completed';
  const affected = services.filter((service) => !isOneShot(service) && edit(service.Spec) !== null);
  async function update({ ID }: SwarmService): Promise<void> {
    // The update is refused if Swarm has changed the service since it was observed.
    for (;;) {
      const service = (await ctx.observer.observeSwarm()).services.find((candidate) => candidate.ID === ID);
      const spec = service && edit(service.Spec);
      if (!service || !spec || (await swarm.updateService(service, spec, signal))) return;
    }
  }
  request.beforeChange();
  let after = before;
  for (const service of affected) {
    await update(service);
    if (action === 'restart') after = await waitForTasks(ctx, request, [service]);
  }
  request.afterChange();
  // A stop also waits for running jobs, and for the tasks that an interrupted stop left behind.
  if (action !== 'restart') after = await waitForTasks(ctx, request, action === 'stop' ? services : affected);
  const shown = action === 'stop' ? before : after;
  return {
    containers: affected.flatMap((service) =>
      listActiveTasks(shown, service).map((task) => getTaskName(service, task)),
    ),
    unhooked: null,
  };
}

interface Obstacle {
  readonly message: string;
  readonly isFailing: boolean;
}

/** `services` are as they were before the action. Returns the observation in which all have followed it. */
async function waitForTasks(
  { deps: { clock, settings }, observer }: OperationContext,
  { stack, action, signal }: RunStateRequest,
  services: readonly SwarmService[],
): Promise<ObservedSwarm> {
  const deadlineMs = clock.nowMs() + settings.timeoutMs;
  const failingSince = new Map<string, number>();
  for (;;) {
    const observed = await observer.observeSwarm();
    let isDone = true;
    for (const service of services) {
      const obstacle = findObstacle(observed, service, action);
      if (obstacle?.isFailing !== true) failingSince.delete(service.ID);
      else if (!failingSince.has(service.ID)) failingSince.set(service.ID, clock.nowMs());
      if (!obstacle) continue;
      isDone = false;
      const limitMs = Math.min(deadlineMs, (failingSince.get(service.ID) ?? deadlineMs) + MAX_FAILING_MS);
      const key = getServiceKey(service);
      if (clock.nowMs() >= limitMs)
        throw new Fault('SETTLE_TIMEOUT', `service ${key} of stack ${stack} did not ${action}: ${obstacle.message}`, {
          data: { stack, service: key },
        });
    }
    if (isDone) return observed;
    await clock.sleep(POLL_MS, signal);
  }
}

function findObstacle(observed: ObservedSwarm, before: SwarmService, action: LifecycleAction): Obstacle | null {
  const active = listActiveTasks(observed, before);
  if (action === 'stop')
    return active.length === 0 ? null : { message: `${active.length} of its tasks still run`, isFailing: false };
  const service = observed.services.find(({ ID }) => ID === before.ID);
  const key = getServiceKey(before);
  if (!service) throw new Fault('NOT_FOUND', `service ${key} was removed during the ${action}`);
  const { running, desired, tasks, mode } = reportService(observed, service);
  const error = tasks.findLast((task) => task.error !== null)?.error;
  if (action === 'restart') assertRestartContinues(before, service, error);
  const restarts = countRestarts(service.Spec.TaskTemplate);
  const isOld = action === 'restart' && active.some((task) => countRestarts(task.Spec) !== restarts);
  // A global service desires no task until Swarm has created one.
  const isUnscheduled = mode === 'global' && desired === 0;
  if (!isOld && !isUnscheduled && running >= desired) return null;
  return {
    message: isUnscheduled
      ? 'no node runs a task of it'
      : `${running} of ${desired} tasks run${isOld ? ', and not all were replaced' : ''}${error ? `: ${error}` : ''}`,
    isFailing: isUnscheduled || Boolean(error),
  };
}

/** Swarm treats a restart as an update, so `update_config.failure_action` applies to it. */
function assertRestartContinues(before: SwarmService, now: SwarmService, error: string | null | undefined): void {
  const { State, StartedAt, Message } = now.UpdateStatus ?? {};
  if (StartedAt === before.UpdateStatus?.StartedAt) return;
  if (State !== 'paused' && !State?.startsWith('rollback')) return;
  const service = getServiceKey(now);
  throw new Fault('SERVICE_CRASHED', `Swarm gave up restarting service ${service}: ${error ?? Message ?? State}`, {
    data: { service },
  });
}
