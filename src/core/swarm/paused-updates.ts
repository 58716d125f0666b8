// Decides when an update that Swarm has paused may go on. Swarm updates all services at once, so a good release is paused
// if its first task starts while the database restarts.
import type { ObservedIndex } from '../diff/observed-index.ts';
import type { Attempt } from '../state/applied.ts';
import type { Health } from '../status/health.ts';
import type { ObservedSwarm, SwarmService } from './objects.ts';
import { getProbationMs, hasSpecOf, listReplicas } from './replicas.ts';
import { findService } from './stack-objects.ts';

const DEFAULT_MONITOR_NS = 5e9;

export interface PausedUpdate {
  readonly key: string;
  readonly service: SwarmService;
  readonly hasOldTasks: boolean;
  /**
   * Whether Windlass may continue the update. It may not once the attempts are used up, or if what Swarm paused is a
   * rollback, which is not the deploy's update.
   */
  readonly mayContinue: boolean;
  /** When the new tasks will have run long enough to count as stable. It is infinite while one of them does not run. */
  readonly provenAtMs: number;
}

interface StackInput {
  readonly stack: { readonly oneShotAttempts: number };
  readonly resolved: { readonly desired: { readonly project: string } };
  readonly index: ObservedIndex;
  readonly health: Health;
}

export function listPausedUpdates(input: StackInput, attempt: Attempt | null): readonly PausedUpdate[] {
  const { swarm, atMs } = input.index.observed;
  return input.health.problems.flatMap(({ code, service: key }) => {
    const service = code === 'UPDATE_PAUSED' && swarm && findService(swarm, input.resolved.desired.project, key);
    if (!service) return [];
    const hasAttempts = (attempt?.continuations?.[key] ?? 0) < input.stack.oneShotAttempts;
    return {
      key,
      service,
      hasOldTasks: listReplicas(swarm, service, atMs).some(({ state }) => state === 'outdated'),
      mayContinue: hasAttempts && service.UpdateStatus?.State === 'paused',
      provenAtMs: findProofTime(swarm, service, atMs),
    };
  });
}

/**
 * Returns when the service's new tasks will have run long enough to count as stable. Each task is read directly,
 * because with start-first the replica's state may be that of the old task in the same slot.
 */
function findProofTime(swarm: ObservedSwarm, service: SwarmService, nowMs: number): number {
  const { Monitor } = (service.Spec['UpdateConfig'] ?? {}) as { Monitor?: number };
  const monitorMs = (Monitor || DEFAULT_MONITOR_NS) / 1e6;
  const times = listReplicas(swarm, service, nowMs)
    .filter(({ task }) => hasSpecOf(task, service))
    .map(({ task: { Status, DesiredState }, failures: [last] }) =>
      Status.State === 'running' && DesiredState === 'running'
        ? Date.parse(Status.Timestamp) + Math.max(monitorMs, getProbationMs(last))
        : Infinity,
    );
  return times.length > 0 ? Math.max(...times) : Infinity;
}

/**
 * Returns when a deploy that failed because Swarm paused an update may be retried, or Infinity. A retry resends all
 * paused updates, so each of them must be ready.
 */
export function findContinuationTime(input: StackInput, attempt: Attempt | null): number {
  const paused = attempt?.lastFault?.code === 'UPDATE_PAUSED' ? listPausedUpdates(input, attempt) : [];
  if (paused.length === 0 || input.health.problems.some(({ code }) => code === 'UPDATE_ROLLED_BACK')) return Infinity;
  return Math.max(...paused.map((one) => (one.mayContinue || !one.hasOldTasks ? one.provenAtMs : Infinity)));
}
