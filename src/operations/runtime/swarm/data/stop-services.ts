// Stops Swarm services until their containers have ended. Stopping a container would only make Swarm start another.

import { Fault } from '../../../../core/fault.ts';
import type { ServiceSpec, SwarmService, SwarmTask } from '../../../../core/swarm/objects.ts';
import { hasEnded as hasTaskEnded, isLive, listStackServices } from '../../../../core/swarm/stack-objects.ts';
import { toStoppedSpec } from '../../../../core/swarm/stopped.ts';
import type { OperationContext } from '../../../context.ts';
import { listClusterEngines } from '../cluster-nodes.ts';
import { updateService } from '../update-service.ts';
import { hasEnded, SERVICE_ID_LABEL } from './cluster-volumes.ts';

export const POLL_MS = 250;
export const STOP_TIMEOUT_MS = 2 * 60_000;

function getGraceMs({ Spec }: SwarmService): number {
  const nanoseconds = Spec.TaskTemplate.ContainerSpec['StopGracePeriod'];
  return typeof nanoseconds === 'number' ? nanoseconds / 1e6 : 0;
}

/** Updates the service with the spec that `edit` returns. Sends nothing to Swarm if `edit` returns null. */
export async function editService(
  { deps }: OperationContext,
  service: SwarmService,
  edit: (spec: ServiceSpec) => ServiceSpec | null,
  signal: AbortSignal,
): Promise<void> {
  if (edit(service.Spec)) await updateService(deps.swarm, service, ({ Spec }) => edit(Spec) ?? Spec, signal);
}

export async function stopStackServices(ctx: OperationContext, project: string, signal: AbortSignal): Promise<void> {
  const ids = listStackServices(await ctx.deps.swarm.observe(signal), project).map(({ ID }) => ID);
  await stopServices(ctx, ids, toStoppedSpec, signal);
}

/** `stop` returns the stopped spec, or null if the service is stopped already. Throws ENGINE_TIMEOUT if a task stays. */
export async function stopServices(
  ctx: OperationContext,
  ids: readonly string[],
  stop: (spec: ServiceSpec, id: string) => ServiceSpec | null,
  signal: AbortSignal,
): Promise<void> {
  if (ids.length === 0) return;
  const { swarm: port, clock } = ctx.deps;
  const before = await port.observe(signal);
  const services = before.services.filter(({ ID }) => ids.includes(ID));
  const used = before.tasks.flatMap(({ ServiceID, NodeID }) => (NodeID && ids.includes(ServiceID) ? [NodeID] : []));
  const { contexts } = await listClusterEngines(ctx, before, signal, used);
  for (const service of services) await editService(ctx, service, (spec) => stop(spec, service.ID), signal);
  const untilMs = clock.nowMs() + STOP_TIMEOUT_MS + Math.max(0, ...services.map(getGraceMs));
  async function findRemaining(): Promise<string | undefined> {
    const { tasks, nodes } = await port.observe(signal);
    // A node that is down never reports the end of its task. If its engine answers, its containers tell.
    const isUp = (id?: string): boolean => nodes.some(({ ID, Status }) => ID === id && Status.State !== 'down');
    const mayRun = (task: SwarmTask): boolean => isLive(task) || (isUp(task.NodeID) && !hasTaskEnded(task));
    const task = tasks.find((task) => ids.includes(task.ServiceID) && mayRun(task));
    if (task) return task.ServiceID;
    for (const { deps } of contexts.values()) {
      const { containers } = await deps.engine.observe({ inspect: 'known', signal });
      const active = containers.filter((container) => !hasEnded(container) && container.state !== 'created');
      const id = ids.find((id) => active.some(({ labels }) => labels[SERVICE_ID_LABEL] === id));
      if (id !== undefined) return id;
    }
    return undefined;
  }
  // Wait before the first check, because Swarm acts on an update only after the call has returned.
  await clock.sleep(POLL_MS, signal);
  for (let id = await findRemaining(); id !== undefined; id = await findRemaining()) {
    const service = services.find(({ ID }) => ID === id)?.Spec.Name ?? id;
    if (clock.nowMs() >= untilMs)
      throw new Fault('ENGINE_TIMEOUT', `a task of service ${service} did not end in time`, { data: { service } });
    await clock.sleep(POLL_MS, signal);
  }
}
