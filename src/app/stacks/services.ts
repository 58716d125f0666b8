// Lists a stack's services with their live containers or Swarm tasks.

import { listProjectContainers } from '../../core/diff/containers.ts';
import { Fault } from '../../core/fault.ts';
import type { Applied } from '../../core/state/applied.ts';
import type { PublishedPort } from '../../core/state/desired.ts';
import type { ObservedContainer } from '../../core/state/observed.ts';
import type { RuntimeKind } from '../../core/state/placement.ts';
import { getNodeName } from '../../core/state/stack-id.ts';
import type { ObservedSwarm } from '../../core/swarm/objects.ts';
import { hasFailed } from '../../core/swarm/replicas.ts';
import { getSlot, listServices, reportService } from '../../core/swarm/service-report.ts';
import { hasEnded } from '../../core/swarm/stack-objects.ts';
import type { OperationContext } from '../../operations/context.ts';
import { withNodeTimeout } from '../../operations/reconcile/node-data.ts';
import { readHealthChecks } from '../../operations/reconcile/read-health-checks.ts';
import { findStartObstacle, isRunning } from '../../operations/runtime/compose/select-restart.ts';
import { findInInventory } from '../../state/inventory.ts';
import type { StackInput } from '../call.ts';
import { requireStack } from './lookup.ts';

/** A container, or a task of a Swarm service. */
export interface ServiceInstance {
  readonly id: string;
  readonly name: string;
  /** As Docker reports it, such as `running`, `exited` or `pending`. */
  readonly state: string;
  readonly health: ObservedContainer['health'];
  readonly exitCode: number | null;
  /** Whether the kernel killed it for lack of memory. Swarm does not tell. */
  readonly oomKilled: boolean;
  /**
   * How often the restart policy has restarted the container. For a Swarm task, this counts the other failed tasks in
   * the same replica slot that Swarm still lists.
   */
  readonly restartCount: number;
  /** What the health check of an unhealthy container printed, redacted and shortened. It may have several lines. */
  readonly healthCheck: string | null;
  readonly image: string;
  /** The host name of the Swarm node that runs a task. */
  readonly swarmNode: string | null;
  /** Null for a task. */
  readonly createdAtMs: number | null;
  readonly ports: readonly PublishedPort[];
  readonly error: string | null;
}

export interface ServiceStatus {
  readonly name: string;
  readonly image: string;
  /** The number of instances that should exist. */
  readonly replicas: number;
  readonly running: number;
  readonly isOneShot: boolean;
  /** The ports of the deployed revision. `published` is 0 if the engine chooses the port. */
  readonly ports: readonly PublishedPort[];
  readonly instances: readonly ServiceInstance[];
  /** Why a restart would be refused, if no container of a Compose service runs. */
  readonly restartObstacle?: string;
}

export interface StackServices extends StackInput {
  /** Null if no deploy of the stack has started. */
  readonly runtime: RuntimeKind | null;
  readonly services: readonly ServiceStatus[];
  /** Why the engine cannot be read. The services are then those of the last deploy, and their instances are unknown. */
  readonly error: { readonly code: string; readonly message: string; readonly help: string } | null;
}

type LiveService = Pick<ServiceStatus, 'name' | 'image' | 'running' | 'instances'> & { readonly replicas?: number };

async function observeCompose(ctx: OperationContext, applied: Applied): Promise<readonly LiveService[]> {
  const containers = listProjectContainers(await ctx.observer.observeFor(applied, [applied.project]), applied.project)
    .filter(({ service }) => service !== '')
    .toSorted((a, b) => a.number - b.number);
  const healthChecks = await readHealthChecks(ctx, applied.stack, containers);
  return [...Map.groupBy(containers, ({ service }) => service)].map(([name, members]) => ({
    name,
    image: members[0]?.image ?? '',
    running: members.filter(({ state }) => state === 'running').length,
    instances: members.map(({ id, name, state, health, exitCode, image, createdAtMs, ports, detail }) => {
      const error = detail?.oomKilled ? 'killed for running out of memory' : detail?.error || null;
      const causes = {
        oomKilled: detail?.oomKilled ?? false,
        restartCount: detail?.restartCount ?? 0,
        healthCheck: healthChecks.get(id) ?? null,
      };
      return { id, name, state, health, exitCode, ...causes, image, swarmNode: null, createdAtMs, ports, error };
    }),
  }));
}

function readTaskCauses({ tasks }: ObservedSwarm, id: string) {
  const task = tasks.find(({ ID }) => ID === id);
  const slot = tasks.filter((other) => other.ServiceID === task?.ServiceID && getSlot(other) === getSlot(task));
  return {
    exitCode: task && hasEnded(task) ? (task.Status.ContainerStatus?.ExitCode ?? null) : null,
    oomKilled: false,
    restartCount: slot.filter((other) => other !== task && hasFailed(other)).length,
    healthCheck: null,
  };
}

async function observeSwarm(ctx: OperationContext, { project }: Applied): Promise<readonly LiveService[]> {
  const swarm = await ctx.observer.observeSwarm();
  return listServices(swarm, project)
    .map((service) => reportService(swarm, service))
    .map(({ service, image, running, desired, tasks }) => ({
      name: service,
      image,
      running,
      replicas: desired,
      instances: tasks.map(({ id, name, node, state, error }) => ({
        id,
        name,
        state,
        health: 'none',
        ...readTaskCauses(swarm, id),
        image,
        swarmNode: node,
        createdAtMs: null,
        ports: [],
        error,
      })),
    }));
}

/** Includes services that run without being part of the deployed revision, as during a deploy that adds one. */
function mergeServices({ desired, roles }: Applied, live: readonly LiveService[]): readonly ServiceStatus[] {
  const names = new Set([...desired.services, ...live].map(({ name }) => name));
  return [...names].sort().map((name) => {
    const deployed = desired.services.find((service) => service.name === name);
    const observed = live.find((service) => service.name === name);
    return {
      name,
      image: deployed?.image ?? observed?.image ?? '',
      replicas: observed?.replicas ?? deployed?.replicas ?? observed?.instances.length ?? 0,
      running: observed?.running ?? 0,
      isOneShot: roles[name] === 'completed' || deployed?.oneShot === true,
      ports: deployed?.ports ?? [],
      instances: observed?.instances ?? [],
    };
  });
}

/** Throws NOT_FOUND for an unknown stack. */
export async function listStackServices(ctx: OperationContext, { stack }: StackInput): Promise<StackServices> {
  const applied = findInInventory(ctx.deps, stack);
  if (!applied) {
    await requireStack(ctx, stack);
    return { stack, runtime: null, services: [], error: null };
  }
  const runtime = applied.runtime ?? 'compose';
  try {
    const observe = runtime === 'swarm' ? observeSwarm : observeCompose;
    const live = await withNodeTimeout(getNodeName(stack), observe(ctx.forStack(stack), applied));
    const services = mergeServices(applied, live).map((service) => {
      const isDown = runtime === 'compose' && !service.instances.some(isRunning);
      const restartObstacle = isDown && findStartObstacle(ctx.deps, ctx.deps.store.applied(stack), service.name);
      return restartObstacle ? { ...service, restartObstacle } : service;
    });
    return { stack, runtime, services, error: null };
  } catch (error) {
    if (!(error instanceof Fault)) throw error;
    const { code, message, help } = error;
    return { stack, runtime, services: mergeServices(applied, []), error: { code, message, help } };
  }
}
