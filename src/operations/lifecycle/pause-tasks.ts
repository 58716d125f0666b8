// Pauses the containers of Swarm tasks through the engines of their nodes. Swarm itself can only replace a container.
//
// A backup does this for a service with data under its host name. Refusing that backup would leave the stack without
// archives, and a `backup` hook would block the very deploy that sets `hostname`.
import { awaitAll } from '../../core/async/concurrency.ts';
import { catchRefusal } from '../../core/engine-availability.ts';
import { Fault } from '../../core/fault.ts';
import type { ContainerEngine } from '../../ports/container-engine.ts';
import type { OperationContext } from '../context.ts';
import { listRunningContainers, type RunningContainer } from './running-containers.ts';

interface TaskContainer {
  readonly id: string;
  readonly engine: ContainerEngine;
}

/** Lists the containers of the services that are not paused yet. Throws if one of them cannot be reached. */
export async function planTaskPause(
  ctx: OperationContext,
  project: string,
  services: readonly string[],
  signal: AbortSignal,
): Promise<readonly TaskContainer[]> {
  if (services.length === 0) return [];
  const planned: TaskContainer[] = [];
  for (const container of await listRunningContainers(ctx, project, true, signal)) {
    if (!services.includes(container.service)) continue;
    const task = requireReachable(container, 'pause');
    if ((await readState(task, signal)) !== 'paused') planned.push(task);
  }
  return planned;
}

/** It is idempotent. Returns an error if Swarm has given up one of the tasks since, or if one stays paused. */
export async function unpauseTasks(
  ctx: OperationContext,
  project: string,
  ids: readonly string[],
  signal: AbortSignal,
): Promise<Fault | null> {
  const pending = new Set(ids);
  const refusals = new Map<string, Fault>();
  // Swarm reports a paused task as running, so nobody would notice one that a single listing has missed.
  for (let listing = 0; listing < 2 && pending.size > 0; listing++) {
    const containers = (await listRunningContainers(ctx, project, true, signal)).filter(({ id }) => pending.has(id));
    await awaitAll(
      containers.map(async (container) => {
        const task = requireReachable(container, 'unpause');
        const state = await readState(task, signal);
        const refusal = state === 'paused' && (await catchRefusal(task.engine.unpause(task.id, signal)));
        if (refusal) refusals.set(task.id, refusal);
        else if (state === 'paused' || state === 'running') pending.delete(task.id);
      }),
    );
  }
  const [lost] = pending;
  if (lost === undefined) return null;
  return (
    refusals.get(lost) ??
    new Fault(
      'SERVICE_UNHEALTHY',
      `the paused container ${lost.slice(0, 12)} no longer runs, and its successor may not see the data under its host name`,
    )
  );
}

async function readState({ id, engine }: TaskContainer, signal: AbortSignal): Promise<string | undefined> {
  const { containers } = await engine.observe({ inspect: 'known', signal });
  return containers.find((container) => container.id === id)?.state;
}

function requireReachable({ service, id, engine }: RunningContainer, verb: string): TaskContainer {
  if (engine) return { id, engine };
  throw new Fault(
    'ENGINE_UNREACHABLE',
    `cannot ${verb} service ${service}: the node of one of its tasks cannot be reached`,
    {
      data: { service, cure: 'check that windlass.yaml has that node under `nodes`, and that its engine answers' },
    },
  );
}
