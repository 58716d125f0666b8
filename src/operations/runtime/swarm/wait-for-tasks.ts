// Waits until the tasks of services have followed a manual command. Swarm accepts an update before it acts on it.
import { Fault } from '../../../core/fault.ts';
import type { ObservedSwarm, ServiceSpec, SwarmService } from '../../../core/swarm/objects.ts';
import { getNamespace, listActiveTasks, reportService } from '../../../core/swarm/service-report.ts';
import { getServiceKey } from '../../../core/swarm/stack-objects.ts';
import type { Dependencies } from '../../dependencies.ts';
import type { LifecycleAction } from '../control-types.ts';

type Action = LifecycleAction | 'scale';

const POLL_MS = 500;
/** Swarm starts services in no order, so a task may fail a few times before its database is up. */
const MAX_FAILING_MS = 60_000;

export const countRestarts = ({ ForceUpdate = 0 }: ServiceSpec['TaskTemplate']): number => ForceUpdate;

interface Obstacle {
  readonly message: string;
  readonly isFailing: boolean;
}

/** `services` are as they were before the action. Returns the observation in which all have followed it. */
export async function waitForTasks(
  { swarm, clock, settings }: Dependencies,
  { stack, action, signal }: { readonly stack: string; readonly action: Action; readonly signal: AbortSignal },
  services: readonly SwarmService[],
): Promise<ObservedSwarm> {
  const deadlineMs = clock.nowMs() + settings.timeoutMs;
  const failingSince = new Map<string, number>();
  for (;;) {
    const observed = await swarm.observe(signal);
    let isDone = true;
    for (const service of services) {
      const obstacle = findObstacle(observed, service, action);
      if (obstacle?.isFailing !== true) failingSince.delete(service.ID);
      else if (!failingSince.has(service.ID)) failingSince.set(service.ID, clock.nowMs());
      if (!obstacle) continue;
      isDone = false;
      const limitMs = Math.min(deadlineMs, (failingSince.get(service.ID) ?? deadlineMs) + MAX_FAILING_MS);
      const key = getServiceKey(service, getNamespace(service));
      if (clock.nowMs() >= limitMs)
        throw new Fault('SETTLE_TIMEOUT', `service ${key} of stack ${stack} did not ${action}: ${obstacle.message}`, {
          data: { stack, service: key },
        });
    }
    if (isDone) return observed;
    await clock.sleep(POLL_MS, signal);
  }
}

function findObstacle(observed: ObservedSwarm, before: SwarmService, action: Action): Obstacle | null {
  const active = listActiveTasks(observed, before);
  if (action === 'stop')
    return active.length === 0 ? null : { message: `${active.length} of its tasks still run`, isFailing: false };
  const service = observed.services.find(({ ID }) => ID === before.ID);
  const key = getServiceKey(before, getNamespace(before));
  if (!service) throw new Fault('NOT_FOUND', `service ${key} was removed during the ${action}`);
  const { running, desired, tasks, mode } = reportService(observed, service);
  const error = tasks.findLast((task) => task.error !== null)?.error;
  if (action === 'restart') assertRestartContinues(before, service, error);
  const restarts = countRestarts(service.Spec.TaskTemplate);
  const isOld = action === 'restart' && active.some((task) => countRestarts(task.Spec) !== restarts);
  // A global service desires no task until Swarm has created one.
  const isUnscheduled = mode === 'global' && desired === 0;
  if (action === 'scale' && active.length > desired)
    return { message: `${active.length} of its tasks still run`, isFailing: false };
  if (!isOld && !isUnscheduled && running >= desired) return null;
  return {
    message: isUnscheduled
      ? 'no node runs a task of it'
      : `${running} of ${desired} tasks run${isOld ? ', and not all were replaced' : ''}${error ? `: ${error}` : ''}`,
    isFailing: isUnscheduled || Boolean(error),
  };
}

/**
 * Throws if Swarm has paused or rolled back the restart. Swarm treats a restart as an update, so
 * `update_config.failure_action` applies to it.
 */
function assertRestartContinues(before: SwarmService, now: SwarmService, error: string | null | undefined): void {
  const { State, StartedAt, Message } = now.UpdateStatus ?? {};
  if (StartedAt === before.UpdateStatus?.StartedAt) return;
  if (State !== 'paused' && !State?.startsWith('rollback')) return;
  const service = getServiceKey(now, getNamespace(now));
  throw new Fault('SERVICE_CRASHED', `Swarm gave up restarting service ${service}: ${error ?? Message ?? State}`, {
    data: { service },
  });
}
