// Stops, starts and restarts the containers of a Compose project.

import { isAbsolute } from 'node:path';
import { hasPreStartHooks } from '../../../core/diff/compose-hooks.ts';
import { listProjectContainers } from '../../../core/diff/containers.ts';
import { Fault } from '../../../core/fault.ts';
import type { Applied } from '../../../core/state/applied.ts';
import type { Desired } from '../../../core/state/desired.ts';
import type { ObservedContainer } from '../../../core/state/observed.ts';
import { getProjectName } from '../../../core/state/stack-id.ts';
import { sortByStartOrder } from '../../../core/state/start-order.ts';
import { withQuiesced } from '../../../state/stops.ts';
import type { OperationContext } from '../../context.ts';
import { recordCoveredData } from '../../storage/covered-data.ts';
import type { LifecycleAction, RunStateChange, RunStateRequest } from '../control-types.ts';
import { createStopSettings, loadComposeHookInput } from './compose-hook-input.ts';
import { startAtFixedAddresses } from './fixed-addresses.ts';
import { isRunning, selectRestarted, selectService } from './select-restart.ts';
import { startInOrder, stopInOrder } from './service-order.ts';
import { stopService } from './stop-service.ts';

export async function changeComposeRunState(ctx: OperationContext, request: RunStateRequest): Promise<RunStateChange> {
  const { deps, observer } = ctx;
  const { stack, action, service: only, signal } = request;
  const applied = deps.store.applied(stack);
  const project = applied?.project ?? getProjectName(stack);
  const index = await observer.observe([project]);
  recordCoveredData(deps, stack, index);
  const containers = orderContainers(listProjectContainers(index, project), applied, action);
  if (containers.length === 0) throw new Fault('NOT_FOUND', `stack ${stack} has no containers`);
  const affected =
    only === undefined
      ? containers.filter((container) =>
          isAffected(action, container, applied?.roles[container.service] === 'completed'),
        )
      : selectRestarted(deps, stack, only, containers);
  const versions = [applied?.desired, deps.store.resolved(stack)];
  // Compose copies inline configs and secrets into a container only when it starts it.
  const mayLackFiles = ({ state, service }: ObservedContainer): boolean =>
    state === 'created' && versions.some((desired) => hasInlineFiles(desired, service));
  const compose = await loadComposeHookInput(ctx, applied, signal, affected.some(mayLackFiles));
  // The deployed model has the wrong files for a container of an unfinished deploy, so that deploy has to start it.
  const hasFiles = compose.up !== null && (deps.store.attempt(stack)?.operation ?? 'heal') === 'heal';
  const selected = affected.filter((container) => hasFiles || !mayLackFiles(container));
  const gated = new Set(applied?.desired.services.filter(hasPreStartHooks).map((service) => service.name));
  if (action !== 'stop' && compose.up === null && gated.size > 0)
    throw new Fault(
      'COMPOSE_FAILED',
      `cannot ${action} ${stack} without the pre_start hooks of ${[...gated].join(', ')}: ${compose.loadError}`,
    );
  await request.beforeChange(selected.map(({ service }) => service));
  const stopSettings = applied ? createStopSettings(applied, async () => compose) : undefined;
  const problems: string[] = [];
  const scope = { deps, signal, stopSettings, onFailure: (problem: string) => void problems.push(problem) };
  const change = async (service: string, replicas: readonly ObservedContainer[]): Promise<void> => {
    signal.throwIfAborted();
    if (action === 'stop') await stopService(scope, replicas, 'interrupt');
    else if (compose.up === null || !(compose.hooked.has(service) || replicas.some(mayLackFiles)))
      for (const { id } of replicas) await startAtFixedAddresses(scope, () => deps.engine[action](id, signal));
    else {
      const up = selectService(compose.up, service, containers);
      const start = () => startAtFixedAddresses(scope, () => deps.engine.up(up));
      const restart = () => stopService(scope, replicas, 'interrupt').then(start);
      const quiesced = replicas.map(({ id }) => ({ id, how: 'stop', by: 'restart' }) as const);
      if (action === 'start') await start();
      // If the `pre_start` hooks fail, the service must stay stopped until a heal runs them again.
      else if (gated.has(service)) await restart();
      else await withQuiesced(deps, stack, quiesced, restart);
    }
  };
  if (action === 'stop') await stopInOrder(applied?.desired, selected, change);
  else if (action === 'start') await startInOrder(applied?.desired, selected, change);
  // A restart takes one service down at a time.
  else
    for (const [service, replicas] of Map.groupBy(selected, ({ service }) => service)) await change(service, replicas);
  request.afterChange();
  const left = affected.filter((container) => !selected.includes(container)).map(({ name }) => name);
  if (left.length > 0)
    throw new Fault(
      'COMPOSE_FAILED',
      `cannot start ${left.join(', ')} without its inline configs and secrets: ${compose.loadError ?? 'a deploy of the stack is unfinished'}`,
      { data: { cure: `run \`windlass get ${stack}\` to see why; the next deploy that succeeds starts it` } },
    );
  if (compose.loadError !== null && selected.some(({ service }) => compose.hooked.has(service)))
    problems.push(compose.loadError);
  return { containers: selected.map(({ name }) => name), unhooked: problems.join('; ') || null };
}

/** The source of every other mount is an absolute path. */
const hasInlineFiles = (desired: Desired | null | undefined, service: string): boolean =>
  desired?.services.some(({ name, mounts }) => name === service && mounts.some(({ source }) => !isAbsolute(source))) ??
  false;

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
