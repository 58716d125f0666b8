// Stops, starts and restarts the containers of a Compose project, and reads their logs.
import { hasPreStartHooks } from '../../../core/diff/compose-hooks.ts';
import { listProjectContainers } from '../../../core/diff/containers.ts';
import { Fault } from '../../../core/fault.ts';
import type { Applied } from '../../../core/state/applied.ts';
import type { ObservedContainer } from '../../../core/state/observed.ts';
import { getProjectName } from '../../../core/state/stack-id.ts';
import { sortByStartOrder } from '../../../core/state/start-order.ts';
import type { OperationContext } from '../../context.ts';
import { withQuiesceRecord } from '../../guards/quiesce-records.ts';
import type { LifecycleAction, LogRequest, RunStateChange, RunStateRequest } from '../control-types.ts';
import { LogMerger, type LogSource } from '../merge-logs.ts';
import { loadComposeHookInput, selectService } from './compose-hook-input.ts';
import { isRunning, selectRestarted } from './select-restart.ts';

export async function changeComposeRunState(ctx: OperationContext, request: RunStateRequest): Promise<RunStateChange> {
  const { deps, observer } = ctx;
  const { stack, action, service: only, signal } = request;
  const applied = deps.store.applied(stack);
  const index = await observer.observe('known');
  const containers = orderContainers(
    listProjectContainers(index, applied?.project ?? getProjectName(stack)),
    applied,
    action,
  );
  if (containers.length === 0) throw new Fault('NOT_FOUND', `stack ${stack} has no containers`);
  const selected =
    only === undefined
      ? containers.filter((container) =>
          isAffected(action, container, applied?.roles[container.service] === 'completed'),
        )
      : selectRestarted(deps, stack, only, containers);
  const compose = await loadComposeHookInput(ctx, applied, signal);
  const gated = new Set(applied?.desired.services.filter(hasPreStartHooks).map((service) => service.name));
  if (action !== 'stop' && compose.up === null && gated.size > 0)
    throw new Fault(
      'COMPOSE_FAILED',
      `cannot ${action} ${stack} without the pre_start hooks of ${[...gated].join(', ')}: ${compose.loadError}`,
    );
  request.beforeChange();
  const affected: string[] = [];
  const handledByCompose = new Set<string>();
  for (const container of selected) {
    signal.throwIfAborted();
    if (compose.up === null || !compose.hooked.has(container.service)) await deps.engine[action](container.id, signal);
    else if (!handledByCompose.has(container.service)) {
      handledByCompose.add(container.service);
      const up = selectService(compose.up, container.service, containers);
      const start = () => deps.engine.up(up);
      const restart = () => deps.engine.stopServices(up).then(start);
      if (action === 'stop') await deps.engine.stopServices(up);
      else if (action === 'start') await start();
      // If the `pre_start` hooks fail, the service must stay stopped until a heal runs them again.
      else if (gated.has(container.service)) await restart();
      else {
        const running = selected.filter((replica) => replica.service === container.service).map(({ id }) => id);
        await withQuiesceRecord(ctx, stack, running, restart);
      }
    }
    affected.push(container.name);
  }
  request.afterChange();
  const hasHooks = containers.some(
    (container) => affected.includes(container.name) && compose.hooked.has(container.service),
  );
  return { containers: affected, unhooked: hasHooks ? compose.loadError : null };
}

/** A container that shares another's namespaces must start after it and stop before it. */
function orderContainers(
  containers: readonly ObservedContainer[],
  applied: Applied | null,
  action: LifecycleAction,
): readonly ObservedContainer[] {
  const names = sortByStartOrder(applied?.desired.services ?? []).map((service) => service.name);
  const sorted = [...containers].sort((a, b) => names.indexOf(a.service) - names.indexOf(b.service));
  return action === 'stop' ? sorted.reverse() : sorted;
}

function isAffected(action: LifecycleAction, container: ObservedContainer, completed: boolean): boolean {
  if (action === 'start') return (container.state === 'exited' || container.state === 'created') && !completed;
  return isRunning(container);
}

export async function readComposeLogs({ deps, observer }: OperationContext, request: LogRequest): Promise<boolean> {
  const { stack, service, follow, signal } = request;
  const index = await observer.observe('known');
  const sources = (index.containers.get(getProjectName(stack)) ?? [])
    .filter((container) => service === undefined || container.service === service)
    .map(({ id, name }): LogSource => ({ name, read: (options) => deps.engine.logs(id, options) }));
  const merger = new LogMerger(request);
  try {
    await merger.readPast(sources);
    if (follow) await Promise.all(sources.map((source) => merger.follow(source, { signal })));
  } catch (error) {
    if (!signal.aborted) throw error;
  }
  return sources.length > 0;
}
