// Starts a service on the node of its data although no placement constraint ties it there, as a heal or a rollback
// must. The service has an extra constraint until its tasks are assigned. After a crash that constraint is drift, which
// the next deploy removes.
import { findPinnedNode, listConstraints, toNodeConstraint } from '../../../../core/swarm/constraints.ts';
import { isPaused } from '../../../../core/swarm/halted-updates.ts';
import type { ServiceSpec, SwarmTask } from '../../../../core/swarm/objects.ts';
import { hasSpecOf } from '../../../../core/swarm/replicas.ts';
import { isLive, listLiveTasks, listTasks } from '../../../../core/swarm/stack-objects.ts';
import { withConstraints } from '../../../../core/swarm/stopped.ts';
import { listBindMounts, listVolumeMounts } from '../../../../core/swarm/volume-placement.ts';
import type { Swarm } from '../../../../ports/swarm.ts';
import type { Dependencies } from '../../../dependencies.ts';
import { updateService } from '../update-service.ts';
import { countRestarts } from '../wait-for-tasks.ts';

const POLL_MS = 250;
const ASSIGN_TIMEOUT_MS = 2 * 60_000;

/** `findNodeId` returns the Swarm node that holds a volume or host folder, if it is known. */
export function keepServicesOnNode(
  { swarm, clock }: Pick<Dependencies, 'swarm' | 'clock'>,
  findNodeId: (volume: string, spec: ServiceSpec) => string | undefined,
): Swarm {
  async function addPin(spec: ServiceSpec, signal: AbortSignal): Promise<ServiceSpec | null> {
    const [id] = [...listVolumeMounts(spec.TaskTemplate), ...listBindMounts(spec.TaskTemplate)].flatMap(
      ({ Source }) => findNodeId(Source, spec) ?? [],
    );
    const isIdle = spec.Mode?.Replicated?.Replicas === 0;
    if (id === undefined || isIdle || spec.Mode?.Global || spec.Mode?.GlobalJob || spec.Mode?.ReplicatedJob)
      return null;
    if (findPinnedNode((await swarm.observe(signal)).nodes, listConstraints(spec))) return null;
    return withConstraints(spec, [...listConstraints(spec), toNodeConstraint(id)]);
  }

  /**
   * Removes the extra constraint once the new tasks have a node. If they get none, it stays, and the deploy reports why.
   * The removal is another update, which would end the old task of a start-first update early, so it waits for that too.
   */
  async function removePin(id: string, spec: ServiceSpec, pinned: ServiceSpec, signal: AbortSignal): Promise<void> {
    const pin = listConstraints(pinned).at(-1) ?? '';
    for (const untilMs = clock.nowMs() + ASSIGN_TIMEOUT_MS; clock.nowMs() < untilMs;) {
      await clock.sleep(POLL_MS, signal);
      const observed = await swarm.observe(signal);
      const service = observed.services.find(({ ID }) => ID === id);
      // Swarm takes the constraint away itself if it rolls the update back.
      if (!service || !listConstraints(service.Spec).includes(pin)) return;
      const isNew = (task: SwarmTask): boolean =>
        hasSpecOf(task, service) && countRestarts(task.Spec) === countRestarts(service.Spec.TaskTemplate);
      // A one-shot may have completed between two observations.
      const hasCompleted = ({ Status, Spec }: SwarmTask): boolean =>
        Status.State === 'complete' && Spec.Placement?.Constraints?.includes(pin) === true;
      const assigned = listTasks(observed, service).filter(
        (task) => task.NodeID && isNew(task) && (isLive(task) || hasCompleted(task)),
      );
      const isWaiting = !listLiveTasks(observed, service).every(isNew);
      if (isWaiting && isPaused(service)) return;
      if (assigned.length >= (service.Spec.Mode?.Replicated?.Replicas ?? 1) && (!isWaiting || clock.nowMs() >= untilMs))
        return updateService(swarm, service, ({ Spec }) => withConstraints(Spec, listConstraints(spec)), signal);
    }
  }

  return overrideSwarm(swarm, {
    async createService(spec, signal) {
      const pinned = await addPin(spec, signal);
      const id = await swarm.createService(pinned ?? spec, signal);
      if (pinned) await removePin(id, spec, pinned, signal);
      return id;
    },
    async updateService(service, spec, signal) {
      const pinned = await addPin(spec, signal);
      const isUpdated = await swarm.updateService(service, pinned ?? spec, signal);
      if (isUpdated && pinned) await removePin(service.ID, spec, pinned, signal);
      return isUpdated;
    },
  });
}

export const overrideSwarm = (swarm: Swarm, overrides: Partial<Swarm>): Swarm =>
  new Proxy(swarm, { get: (target, name) => Reflect.get(Object.hasOwn(overrides, name) ? overrides : target, name) });
