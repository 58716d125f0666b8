// Starts, stops or restarts a stack on the operator's command. No Windlass hooks run, and the lease keeps the
// controller out. A stop or restart cancels a backup that is in its way.

import { stackNotDeployedFault } from '../../core/spec/unknown-stack.ts';
import { isInInventory } from '../../state/inventory.ts';
import type { OperationContext } from '../context.ts';
import { makeWay } from '../guards/make-way.ts';
import { endRemedyTurn } from '../guards/remedy-turn.ts';
import { withStackAccess } from '../guards/with-stack-run.ts';
import { resumeInterruptedHooks } from '../hooks/resume-interrupted.ts';
import type { LifecycleAction, RunStateChange } from '../runtime/control-types.ts';
import { getStackControl } from '../runtime/stack-control.ts';
import { checkManualStart } from '../start-check/manual-start.ts';
import { unquiesceStack } from './quiesce.ts';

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
  service?: string,
): Promise<RunStateChange> {
  const ctx = parent.forStack(stack);
  const { deps } = ctx;
  const operation = action === 'stop' ? 'stop' : 'start';
  if (action !== 'start')
    await makeWay(deps, { stack, operation, name: `a ${action}`, endsDeploys: false }, { signal });
  return withStackAccess(deps, [{ operation, stack }], { signal, outermost: true }, async (signal) => {
    endRemedyTurn(deps, stack);
    // A Compose project of this name may exist without being managed by Windlass.
    if (!isInInventory(deps, stack)) throw stackNotDeployedFault(stack);
    await resumeInterruptedHooks(ctx, [stack], { signal });
    await unquiesceStack(ctx, stack, signal);
    return getStackControl(ctx, stack).changeRunState(ctx, {
      stack,
      action,
      service,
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
      },
      afterChange() {
        if (action === 'start') deps.store.deleteHold(stack, 'stopped', '');
      },
    });
  });
}
