// Recognises the updates of a deploy that Swarm has rolled back or paused. Sending one again would take more replicas
// down, so that happens only if the operator asks, the desired state changes, or the new tasks have run stably.
import type { Attempt, SentUpdate } from '../state/applied.ts';
import type { HealthProblem } from '../status/health.ts';
import type { ObservedSwarm, SwarmService } from './objects.ts';
import { describeTask, hasFailed, hasSpecOf } from './replicas.ts';
import { listTasks } from './stack-objects.ts';

export type HaltCode = 'UPDATE_ROLLED_BACK' | 'UPDATE_PAUSED';

export function getHaltFault(attempt: Attempt | null): { readonly code: HaltCode; readonly message: string } | null {
  const { code, message = '' } = attempt?.lastFault ?? {};
  return code === 'UPDATE_ROLLED_BACK' || code === 'UPDATE_PAUSED' ? { code, message } : null;
}

/** Describes the service just before an update is sent. */
export const toSentUpdate = ({ ID, Version, UpdateStatus }: SwarmService): SentUpdate => ({
  id: ID,
  version: Version.Index,
  statusStartedAt: UpdateStatus?.StartedAt ?? null,
});

/**
 * Whether the service's update status belongs to the update in `sent`. A crash may have kept that update from being
 * sent, and the status is then that of an earlier one.
 */
export function hasStatusOf(service: SwarmService, sent: SentUpdate | undefined): boolean {
  return (
    service.ID === sent?.id &&
    service.Version.Index > sent.version &&
    service.UpdateStatus?.StartedAt !== sent.statusStartedAt
  );
}

export const isRolledBack = (service: SwarmService, sent: SentUpdate | undefined): boolean =>
  hasStatusOf(service, sent) && (service.UpdateStatus?.State?.startsWith('rollback_') ?? false);

export const isPaused = ({ UpdateStatus }: SwarmService): boolean =>
  UpdateStatus?.State === 'paused' || UpdateStatus?.State === 'rollback_paused';

/** Reports the error of the task that made Swarm halt the update. After a rollback, that task has another spec. */
export function describeHalt(swarm: ObservedSwarm, service: SwarmService, key: string, code: HaltCode): HealthProblem {
  const exited = listTasks(swarm, service).filter((task) => hasFailed(task) || task.Status.State === 'complete');
  const task = exited.find((candidate) => hasSpecOf(candidate, service) === (code === 'UPDATE_PAUSED')) ?? exited[0];
  const reason = task ? describeTask(swarm, task) : (service.UpdateStatus?.Message ?? 'no reason was given');
  const isStuck = service.UpdateStatus?.State === 'rollback_paused';
  const event = code === 'UPDATE_PAUSED' ? 'paused' : isStuck ? 'failed to roll back' : 'rolled back';
  return {
    service: key,
    containerId: null,
    ...(task ? { taskId: task.ID } : {}),
    code,
    message: `Swarm ${event} the update of service ${key}: ${reason}`,
  };
}
