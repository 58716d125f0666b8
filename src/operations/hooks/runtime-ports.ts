// Selects the hook ports of a stack's runtime, and connects them to the stack's node.

import { withHostnames } from '../../core/archive/hostname-data.ts';
import { withAnonymousVolumes, withInheritedMounts } from '../../core/compose/inherited-mounts.ts';
import { listProjectContainers } from '../../core/diff/containers.ts';
import { ignoreCodes } from '../../core/fault.ts';
import type { RuntimeKind } from '../../core/state/placement.ts';
import {
  createHookPorts,
  type HookAdapters,
  type HookStack,
  type JobProject,
  loadJobProject,
} from '../../hooks/engine-ports.ts';
import type { HookDeps } from '../../hooks/run.ts';
import { createSwarmHookPorts } from '../../hooks/swarm/ports.ts';
import type { HookPorts } from '../../ports/hooks.ts';
import type { OperationContext } from '../context.ts';
import { pullImage } from '../images/fetched-images.ts';
import { startAtFixedAddresses } from '../runtime/compose/fixed-addresses.ts';
import { readKeptHostnames } from '../runtime/compose/kept-hostnames.ts';
import { stopService } from '../runtime/compose/stop-service.ts';
import { findNodeContext } from '../runtime/swarm/cluster-nodes.ts';
import { returnServicesToNode } from '../runtime/swarm/data/return-to-node.ts';
import { createHookService, placeJob } from './swarm-services.ts';

/**
 * Gives the containers that a hook creates their kept host names, and the volumes of a service in `volumes_from` that
 * has no container.
 */
function withPrunedProviders({ deps, observer }: OperationContext, stack: HookStack): HookStack {
  const observe = async ({ desired, model }: JobProject) => {
    if (desired.services.every(({ parents }) => parents.length === 0)) return null;
    const index = await observer.observeStacks([desired]);
    const containers = listProjectContainers(index, desired.project);
    const recorded = deps.state.stack.storage.get(desired.stack)?.uses ?? [];
    return { containers, model: withAnonymousVolumes(model, containers, recorded, index.volumes) };
  };
  return {
    ...stack,
    async model(signal) {
      const model = withHostnames(await stack.model(signal), stack.desired, readKeptHostnames(deps, stack.desired));
      const observed = await observe({ desired: stack.desired, model });
      return observed ? withInheritedMounts(observed.model, observed.containers) : model;
    },
    // The job runner inherits the declared mounts by itself.
    async prepareJob(service, signal) {
      const project = await loadJobProject(stack, service, signal);
      return { ...project, model: (await observe(project))?.model ?? project.model };
    },
  };
}

export function createRuntimePorts(
  ctx: OperationContext,
  runtime: RuntimeKind | undefined,
  http: HookAdapters['http'],
  stack: HookStack,
  { note, timeoutMs }: { readonly note?: HookDeps['note']; readonly timeoutMs?: number | null },
): HookPorts {
  const { engine, jobs, clock } = ctx.deps;
  if (runtime !== 'swarm') {
    const stopSettings = { ...stack, timeoutMs };
    const ports = createHookPorts(
      {
        engine,
        jobs,
        http,
        pull: (image, signal) => pullImage(ctx.deps, image, signal),
        stop: (containers, reason, signal) =>
          stopService({ deps: ctx.deps, signal, note, stopSettings }, containers, reason),
      },
      withPrunedProviders(ctx, stack),
    );
    return {
      ...ports,
      scale: (service, count, signal) =>
        startAtFixedAddresses({ deps: ctx.deps, signal, note, stopSettings }, () =>
          ports.scale(service, count, signal),
        ),
    };
  }
  return createSwarmHookPorts(
    {
      swarm: returnServicesToNode(ctx.deps),
      clock,
      http,
      createService: (spec, desired, model, signal) => createHookService(ctx, spec, desired, model, signal),
      placeJob: (spec, desired, signal) => placeJob(ctx, spec, desired, signal),
      async findEngine(observed, nodeId, signal) {
        const node = await findNodeContext(ctx, observed, nodeId, signal).catch(ignoreCodes('SWARM_NODE_UNKNOWN'));
        return node?.deps.engine ?? null;
      },
    },
    stack,
  );
}
