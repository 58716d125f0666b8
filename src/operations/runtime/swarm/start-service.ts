// Assesses whether a single Swarm service is available, and starts it ahead of the rest of a deploy.
import { listSuccessors } from '../../../core/storage/service-uses.ts';
import { isPaused } from '../../../core/swarm/halted-updates.ts';
import { assessService } from '../../../core/swarm/health.ts';
import { listLeavingWriters, type Transition } from '../../../core/swarm/leaving-writers.ts';
import { listReplicas, type Replica } from '../../../core/swarm/replicas.ts';
import { requireSwarm } from '../../../core/swarm/require-swarm.ts';
import { findService, isOnReadyNode, listLiveTasks } from '../../../core/swarm/stack-objects.ts';
import type { Dependencies } from '../../dependencies.ts';
import type { EvaluatedStack } from '../../resolve/evaluated-stack.ts';
import type { Availability, RunContext } from '../stack-runtime.ts';
import { applyChanges } from './apply.ts';
import { assertWritersReachable, stopLeavingWriters } from './leaving-writers.ts';

/**
 * How long a task may find no node before its service counts as down. The task before it may still have to release a
 * port or its reservations.
 */
const PLACEMENT_MS = 15_000;

export function assessAvailability({ index, resolved }: EvaluatedStack, key: string): Availability {
  const swarm = requireSwarm(index.observed);
  const nowMs = index.observed.atMs;
  const service = findService(swarm, resolved.desired.project, key);
  if (!service) return 'down';
  const { state, ready } = assessService({ swarm, service, key, oneShot: false, nowMs, awaitsProof: true });
  // The tasks that a paused update has not reached go on serving.
  const pausedSinceMs = isPaused(service) ? Date.parse(service.UpdateStatus?.StartedAt ?? '') : 0;
  const hasOldTask = listLiveTasks(swarm, service).some(
    (task) =>
      task.Status.State === 'running' && isOnReadyNode(swarm, task) && Date.parse(task.CreatedAt) < pausedSinceMs,
  );
  if (ready > 0 || hasOldTask) return 'working';
  const replicas = listReplicas(swarm, service, nowMs);
  const isUnplaced = ({ task }: Replica): boolean => task.Status.State === 'pending' && Boolean(task.Status.Err);
  const changedAtMs = Math.max(...[service.UpdatedAt, ...replicas.map(({ task }) => task.CreatedAt)].map(Date.parse));
  if (replicas.every(isUnplaced) && nowMs - changedAtMs >= PLACEMENT_MS) return 'down';
  return state === 'waiting' ? 'starting' : 'down';
}

/**
 * Starts one service. Any other service whose data it takes over is removed first, or stopped if it stays in the stack.
 */
export async function startService(
  deps: Dependencies,
  stack: EvaluatedStack,
  key: string,
  ctx: RunContext,
): Promise<void> {
  const { applied, resolved, index, diff } = stack;
  const { desired } = resolved;
  const specs = (await resolved.model(ctx.signal)).swarm?.services;
  const spec = specs?.get(key);
  if (!specs || !spec) throw new Error(`the resolved stack has no service ${key}`);
  const observed = await deps.swarm.observe(ctx.signal);
  const transition: Transition = {
    project: desired.project,
    sent: [spec],
    declared: [...specs.values()],
    removed: diff.changes.flatMap(({ repair, id }) => (repair === 'remove' && id) || []),
  };
  assertWritersReachable(observed, transition);
  const writers = listLeavingWriters(observed, transition);
  const listPorts = (state: typeof desired | undefined, name: string): readonly number[] =>
    state?.services.find((service) => service.name === name)?.ports.flatMap(({ published }) => published || []) ?? [];
  const isPredecessor = (name: string, id: string | null): boolean =>
    writers.some(({ ServiceID }) => ServiceID === id) ||
    listPorts(applied?.desired, name).some((port) => listPorts(desired, key).includes(port)) ||
    (applied !== null && listSuccessors(applied.desired, desired, index, name).includes(key));
  const changes = diff.changes.filter(
    ({ service, repair, id }) => service === key || (repair === 'remove' && isPredecessor(service, id)),
  );
  await stopLeavingWriters(deps, observed, { ...transition, removed: [] }, diff.changes, ctx);
  await applyChanges(deps, { ...stack, diff: { ...diff, changes } }, ctx);
}
