// Starts, stops or restarts a whole stack on the operator's command. No Windlass hooks run, and the lease keeps the
// controller out.

import { hasPreStartHooks } from '../../core/diff/compose-hooks.ts';
import { listProjectContainers } from '../../core/diff/containers.ts';
import { Fault } from '../../core/fault.ts';
import { stackNotDeployedFault } from '../../core/spec/unknown-stack.ts';
import type { Applied } from '../../core/state/applied.ts';
import type { ObservedContainer } from '../../core/state/observed.ts';
import { getProjectName } from '../../core/state/stack-id.ts';
import { sortByStartOrder } from '../../core/state/start-order.ts';
import { listUnfinishedRestores } from '../../state/unfinished-restores.ts';
import { unquiesceStack, withQuiesceRecord } from '../backup/quiesce.ts';
import type { OperationContext } from '../context.ts';
import { resumeInterruptedHooks } from '../hooks/resume-interrupted.ts';
import { assertNotReplaced } from '../restore/replaced-copies.ts';
import { withLeases } from '../with-leases.ts';
import { loadComposeHookInput, selectService } from './compose-hook-input.ts';
import { isInInventory } from './inventory.ts';

export type LifecycleAction = 'start' | 'stop' | 'restart';

export interface LifecycleResult {
  /** The names of the affected containers. */
  readonly containers: readonly string[];
  /** Why Compose's `post_start` and `pre_stop` hooks were skipped. Null if they ran or none are declared. */
  readonly unhooked: string | null;
}

/**
 * Completed one-shot services are not started again, and replica counts stay as they are even if git declares others.
 * The `stopped` hold is stored before the first container stops, so that nothing heals the stack, and is deleted once
 * all containers have started.
 */
export async function runLifecycleAction(
  parent: OperationContext,
  stack: string,
  action: LifecycleAction,
  signal: AbortSignal,
): Promise<LifecycleResult> {
  const ctx = parent.forStack(stack);
  const { deps, observer } = ctx;
  const restoring = listUnfinishedRestores(deps).find(({ plan }) => plan.target === stack);
  if (restoring) throw new Fault('LOCK_HELD', `the restore ${restoring.id} of ${stack} is not finished`);
  if (action !== 'stop') assertNotReplaced(deps, stack);
  // A Compose project of this name may exist without being managed by Windlass.
  if (!isInInventory(deps, stack)) throw stackNotDeployedFault(stack);
  return withLeases(deps, [stack], { signal, outermost: true }, async (signal) => {
    await resumeInterruptedHooks(ctx, [stack], { signal });
    await unquiesceStack(ctx, stack, signal);
    const applied = deps.store.applied(stack);
    const index = await observer.observe('known');
    const containers = orderContainers(
      listProjectContainers(index, applied?.project ?? getProjectName(stack)),
      applied,
      action,
    );
    if (containers.length === 0) throw new Fault('NOT_FOUND', `stack ${stack} has no containers`);
    const compose = await loadComposeHookInput(ctx, applied, signal);
    const gated = new Set(applied?.desired.services.filter(hasPreStartHooks).map((service) => service.name));
    if (action !== 'stop' && compose.up === null && gated.size > 0)
      throw new Fault(
        'COMPOSE_FAILED',
        `cannot ${action} ${stack} without the pre_start hooks of ${[...gated].join(', ')}: ${compose.loadError}`,
      );
    if (action === 'stop')
      deps.store.putHold(stack, {
        kind: 'stopped',
        reason: 'requested with `windlass stop`',
        sinceMs: deps.clock.nowMs(),
        untilMs: 0,
        service: '',
      });
    const affected: string[] = [];
    const handledByCompose = new Set<string>();
    for (const container of containers) {
      if (!isAffected(action, container, applied?.roles[container.service] === 'completed')) continue;
      signal.throwIfAborted();
      if (compose.up === null || !compose.hooked.has(container.service))
        await deps.engine[action](container.id, signal);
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
          const running = containers
            .filter((replica) => replica.service === container.service && isAffected(action, replica, false))
            .map(({ id }) => id);
          await withQuiesceRecord(ctx, stack, running, restart);
        }
      }
      affected.push(container.name);
    }
    if (action === 'start') deps.store.deleteHold(stack, 'stopped', '');
    const hasHooks = containers.some(
      (container) => affected.includes(container.name) && compose.hooked.has(container.service),
    );
    return { containers: affected, unhooked: hasHooks ? compose.loadError : null };
  });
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
  return container.state === 'running' || container.state === 'restarting';
}
