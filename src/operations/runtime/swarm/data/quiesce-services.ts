// Stops the services of a Swarm stack for a backup, and starts them again on the nodes that hold their volumes.
import { awaitAll } from '../../../../core/async/concurrency.ts';
import { catchRefusal, createStartFault } from '../../../../core/engine-availability.ts';
import { Fault } from '../../../../core/fault.ts';
import type { Quiesce } from '../../../../core/spec/kinds/backup.ts';
import { getProjectName } from '../../../../core/state/stack-id.ts';
import { findPinnedNode, listConstraints, toNodeConstraint } from '../../../../core/swarm/constraints.ts';
import type { ObservedSwarm, ServiceSpec, SwarmService, SwarmTask } from '../../../../core/swarm/objects.ts';
import { getServiceKey, hasEnded, listStackServices } from '../../../../core/swarm/stack-objects.ts';
import { isStoppedSpec, toStartedSpec, toStoppedSpec, withConstraints } from '../../../../core/swarm/stopped.ts';
import {
  classifyVolume,
  formatNodes,
  listBindMounts,
  listVolumeMounts,
} from '../../../../core/swarm/volume-placement.ts';
import { canonicalJson } from '../../../../engine/digest.ts';
import type { QuiescedContainer } from '../../../../state/records/quiesce.ts';
import type { OperationContext } from '../../../context.ts';
import { editService, POLL_MS, stopServices } from './stop-services.ts';
import { assertNoTaskData } from './task-storage.ts';

/** A server that cannot start usually exits within this time. */
const STABLE_MS = 1_000;
/** A service often exits a few times until its database accepts connections. */
const MAX_FAILED_TASKS = 7;

const listTasks = (swarm: ObservedSwarm, id: string): readonly SwarmTask[] =>
  swarm.tasks.filter(({ ServiceID }) => ServiceID === id);

const isRunning = ({ DesiredState, Status }: SwarmTask): boolean =>
  DesiredState === 'running' && Status.State === 'running';

const isJob = ({ Mode }: ServiceSpec): boolean => Boolean(Mode?.ReplicatedJob ?? Mode?.GlobalJob);

/** Lists the services that have a task or may get one at any time. */
function listActiveServices(swarm: ObservedSwarm, project: string): readonly SwarmService[] {
  return listStackServices(swarm, project).filter(({ ID, Spec }) => {
    const isOneShot = isJob(Spec) || /^(none|on-failure)$/.test(Spec.TaskTemplate.RestartPolicy?.Condition ?? '');
    // Scaling a finished one-shot down and up would run it again.
    return (!isOneShot && !isStoppedSpec(Spec)) || listTasks(swarm, ID).some((task) => !hasEnded(task));
  });
}

export const listActiveServiceKeys = async (ctx: OperationContext, project: string, signal: AbortSignal) =>
  listActiveServices(await ctx.deps.swarm.observe(signal), project).map((service) => getServiceKey(service, project));

/** Returns the constraint without which the service could return on a node where its volumes are empty. */
function choosePin(swarm: ObservedSwarm, { ID, Spec }: SwarmService): string | undefined {
  const [mount] = listVolumeMounts(Spec.TaskTemplate).filter((mount) => /^(local|plugin)$/.test(classifyVolume(mount)));
  const hasData = mount !== undefined || listBindMounts(Spec.TaskTemplate).some(({ ReadOnly }) => !ReadOnly);
  if (!hasData || Spec.Mode?.Global || findPinnedNode(swarm.nodes, listConstraints(Spec))) return undefined;
  const tasks = listTasks(swarm, ID).filter((task) => task.DesiredState !== 'shutdown' && !hasEnded(task));
  const nodes = swarm.nodes.filter((node) => tasks.some(({ NodeID }) => NodeID === node.ID));
  if (nodes.length <= 1) return nodes[0] && toNodeConstraint(nodes[0].ID);
  if (!mount) return undefined;
  throw new Fault(
    'VOLUME_AMBIGUOUS',
    `cannot stop service ${Spec.Name}: it uses volume ${mount.Source} on ${formatNodes(nodes)}, and could return on other nodes`,
    { data: { volume: mount.Source, cause: 'several-nodes' } },
  );
}

/** Returns why stopping and starting the service would change more than its uptime. */
function findStopObstacle(swarm: ObservedSwarm, { ID, Spec, UpdateStatus }: SwarmService): string | null {
  if (isJob(Spec)) return 'it is a job that is still running; try again when it has ended';
  if (!/^(updating|paused|rollback_started|rollback_paused)$/.test(UpdateStatus?.State ?? '')) return null;
  const isOutdated = (task: SwarmTask): boolean =>
    isRunning(task) && canonicalJson(task.Spec.ContainerSpec) !== canonicalJson(Spec.TaskTemplate.ContainerSpec);
  return listTasks(swarm, ID).some(isOutdated)
    ? 'its update has not finished, so its working tasks would not return; complete the deploy or roll it back first'
    : null;
}

/** Lists the services to stop for a backup, and changes nothing. Swarm cannot pause a task, so `pause` stops it too. */
export async function planServiceQuiesce(
  ctx: OperationContext,
  project: string,
  modes: ReadonlyMap<string, Quiesce>,
  signal: AbortSignal,
): Promise<readonly QuiescedContainer[]> {
  const swarm = await ctx.deps.swarm.observe(signal);
  const services = listActiveServices(swarm, project).filter(
    (service) => (modes.get(getServiceKey(service, project)) ?? 'none') !== 'none',
  );
  await assertNoTaskData(ctx, swarm, project, services, 'keep the service running with `backup.quiesce: none`', signal);
  return services.map((service): QuiescedContainer => {
    const { ID, Spec } = service;
    const obstacle = findStopObstacle(swarm, service);
    if (obstacle !== null) throw new Fault('LOCK_HELD', `cannot stop service ${Spec.Name}: ${obstacle}`);
    const pin = choosePin(swarm, service);
    return {
      id: ID,
      how: 'stop',
      // A service that is still on its way to a stop is waited for, and stays stopped.
      service: { name: Spec.Name, ...(pin ? { pin } : {}), ...(isStoppedSpec(Spec) ? { wasStopped: true } : {}) },
      ...(isBack(swarm, service) ? {} : { wasFailing: true }),
    };
  });
}

export function quiesceServices(
  ctx: OperationContext,
  quiesced: readonly QuiescedContainer[],
  signal: AbortSignal,
): Promise<void> {
  function stop(spec: ServiceSpec, id: string): ServiceSpec | null {
    const pin = quiesced.find((entry) => entry.id === id)?.service?.pin;
    return toStoppedSpec(pin ? withConstraints(spec, [...listConstraints(spec), pin]) : spec);
  }
  const ids = quiesced.map(({ id }) => id);
  return stopServices(ctx, ids, stop, signal);
}

function isBack(swarm: ObservedSwarm, { ID, Spec, ServiceStatus }: SwarmService): boolean {
  const wanted = Spec.Mode?.Replicated?.Replicas ?? Math.max(1, ServiceStatus?.DesiredTasks ?? 1);
  const hasCompleted = ({ Status }: SwarmTask): boolean =>
    Status.State === 'complete' && (Spec.TaskTemplate.RestartPolicy?.Condition ?? 'any') !== 'any';
  return listTasks(swarm, ID).filter((task) => isRunning(task) || hasCompleted(task)).length >= wanted;
}

export interface RestartControl {
  readonly signal: AbortSignal;
  /** Called when every container has started, before the wait for their health. */
  readonly onStarted?: () => void;
  /** Ends only the wait for the containers' health. The containers start in order all the same. */
  readonly cancelWait?: AbortSignal;
  /** Called if the engine has refused to start a service. */
  readonly onRefused?: () => void;
}

/**
 * Starts the services that a backup stopped. It is idempotent and skips removed services. Returns the error if a
 * service that worked before does not come back, or if Swarm refuses to start one.
 */
export async function restartServices(
  ctx: OperationContext,
  stack: string,
  quiesced: readonly QuiescedContainer[],
  options: RestartControl,
): Promise<Fault | null> {
  const { swarm: port } = ctx.deps;
  const { signal } = options;
  const before = await port.observe(signal);
  const stopped = before.services.filter(({ ID }) =>
    quiesced.some(({ id, service }) => id === ID && !service?.wasStopped),
  );
  const refusals = new Map<string, Fault>();
  await awaitAll(
    stopped.map(async (service) => {
      const refusal = await catchRefusal(editService(ctx, service, toStartedSpec, signal));
      if (refusal) refusals.set(service.ID, createStartFault(getServiceKey(service, getProjectName(stack)), refusal));
    }),
  );
  const due = quiesced.filter(({ id }) => !refusals.has(id) && stopped.some(({ ID }) => ID === id));
  options.onStarted?.();
  const fault = await waitUntilBack(ctx, stack, due, before, options);
  // Remove the temporary node constraints. That restarts nothing, because Swarm keeps a task whose node still meets the
  // remaining constraints.
  const pinned = due.filter(({ service }) => service?.pin);
  const { services } = pinned.length > 0 ? await port.observe(signal) : before;
  for (const { id, service } of pinned) {
    const unpin = (spec: ServiceSpec): ServiceSpec | null => {
      const others = listConstraints(spec).filter((constraint) => constraint !== service?.pin);
      return others.length < listConstraints(spec).length ? withConstraints(spec, others) : null;
    };
    const current = services.find(({ ID }) => ID === id);
    const refusal = current && (await catchRefusal(editService(ctx, current, unpin, signal)));
    if (refusal) refusals.set(id, refusal);
  }
  if (refusals.size > 0) options.onRefused?.();
  return refusals.values().next().value ?? fault;
}

async function waitUntilBack(
  { deps, reader }: OperationContext,
  stack: string,
  due: readonly QuiescedContainer[],
  before: ObservedSwarm,
  { signal, cancelWait }: RestartControl,
): Promise<Fault | null> {
  const { swarm: port, clock, store, settings } = deps;
  const revision = store.applied(stack)?.revision;
  const snapshot = revision === undefined ? null : await reader.read(revision).catch(() => null);
  const untilMs = clock.nowMs() + (snapshot?.fleet.stacks.get(stack)?.timeoutMs ?? settings.timeoutMs);
  const failures = new Map<string, SwarmTask>();
  const earlier = new Set(before.tasks.map(({ ID }) => ID));
  for (let backSinceMs = clock.nowMs(); ; await clock.sleep(POLL_MS, signal)) {
    const swarm = await port.observe(signal);
    const waiting = swarm.services.filter((service) => {
      const entry = due.find(({ id }) => id === service.ID);
      if (!entry || isBack(swarm, service)) return false;
      if (!entry.wasFailing && !cancelWait?.aborted) return true;
      // The temporary node constraint must stay until Swarm has assigned the task to a node.
      return entry.service?.pin !== undefined && !listTasks(swarm, service.ID).some(({ NodeID }) => NodeID);
    });
    if (waiting.length === 0 && clock.nowMs() - backSinceMs >= STABLE_MS) return null;
    for (const { ID, Spec } of waiting) {
      backSinceMs = clock.nowMs();
      const tasks = listTasks(swarm, ID).filter((task) => !earlier.has(task.ID));
      for (const task of tasks) if (hasEnded(task)) failures.set(task.ID, task);
      const failed = [...failures.values()].filter(({ ServiceID }) => ServiceID === ID);
      if (failed.length < MAX_FAILED_TASKS && clock.nowMs() < untilMs) continue;
      const error = [...failed.toReversed(), ...tasks].find(({ Status }) => Status.Err)?.Status.Err;
      const service = Spec.Name.slice(getProjectName(stack).length + 1);
      const message = `service ${service} did not come back${error ? `: ${deps.redact(error)}` : ' in time'}`;
      return new Fault('SERVICE_UNHEALTHY', message, { data: { service } });
    }
  }
}
