// Starts, stops or restarts a stack on the operator's command. No Windlass hooks run, and the lease keeps the
// controller out. A stop or restart cancels a backup that is in its way.

import { stackNotDeployedFault } from '../../core/spec/unknown-stack.ts';
import { isInInventory } from '../../state/inventory.ts';
import type { OperationContext } from '../context.ts';
import { makeWay } from '../guards/make-way.ts';
import { endRemedyTurn } from '../guards/remedy-turn.ts';
import { withStackRun } from '../guards/with-stack-run.ts';
import type { LifecycleAction, RunStateChange, RunStateRequest } from '../runtime/control-types.ts';
import { getStackControl } from '../runtime/stack-control.ts';
import { checkManualStart } from '../start-check/manual-start.ts';
import { checkReplacedTasks, type RestartOptions, recreateContainers } from './recreate.ts';
import { finishInterruptedWork } from './resume-interrupted.ts';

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
  options: RestartOptions & { readonly trigger?: string } = {},
): Promise<RunStateChange> {
  const ctx = parent.forStack(stack);
  const { deps } = ctx;
  const operation = action === 'stop' ? 'stop' : 'start';
  if (action !== 'start')
    await makeWay(deps, { stack, operation, name: `a ${action}`, endsDeploys: false }, { signal });
  return withStackRun(deps, { operation, stack }, { signal, outermost: true }, async (signal, run) => {
    endRemedyTurn(deps, stack);
    // A Compose project of this name may exist without being managed by Windlass.
    if (!isInInventory(deps, stack)) throw stackNotDeployedFault(stack);
    await finishInterruptedWork(ctx, stack, { signal });
    const applied = deps.store.applied(stack);
    const startRestart = async (services: readonly string[]): Promise<void> => {
      if (applied?.runtime === 'swarm') await checkReplacedTasks(ctx, applied, services, options);
      run.start({
        operation: 'restart',
        trigger: options.trigger ?? 'cli',
        revision: applied?.revision ?? '',
        digest: applied?.desired.digest ?? '',
        changes: [...new Set(services)].map((name) => `${options.recreate ? 'recreate' : 'restart'} ${name}`),
      });
    };
    const request: RunStateRequest = {
      stack,
      action,
      service: options.service,
      signal,
      async beforeChange(services) {
        if (action !== 'stop') await checkManualStart(ctx, stack, services);
        else
          deps.store.putHold(stack, {
            kind: 'stopped',
            reason: 'requested with `windlass stack stop`',
            sinceMs: deps.clock.nowMs(),
            untilMs: 0,
            service: '',
          });
        if (action === 'restart' && services.length > 0) await startRestart(services);
      },
      afterChange() {
        if (action === 'start') deps.store.deleteHold(stack, 'stopped', '');
      },
    };
    if (!options.recreate || applied?.runtime === 'swarm')
      return getStackControl(ctx, stack).changeRunState(ctx, request);
    if (!applied) throw stackNotDeployedFault(stack);
    return recreateContainers(ctx, applied, request, options);
  });
}
