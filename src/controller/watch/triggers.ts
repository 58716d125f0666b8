// Queues the reconciles that other processes ask for.

import { FLEET } from '../../core/state/stack-id.ts';
import { hasUnresolvedFailure } from '../../core/status/status-events.ts';
import { resetOneShotAttempts } from '../../operations/reconcile/reset-one-shot-attempts.ts';
import type { ReconcileTrigger } from '../../state/records/reconcile-trigger.ts';
import type { ActiveDeploys } from '../active-deploys.ts';
import type { ControllerScope } from '../scope.ts';

const TRIGGER_POLL_MS = 200;

export async function watchTriggers(
  scope: ControllerScope,
  deploys: ActiveDeploys,
  refresh: (trigger: string) => Promise<void>,
  onStateChanged: () => void = () => {},
): Promise<void> {
  const { deps, reporter, stop } = scope;
  const stored = deps.state.openReconcileTriggers();
  const { clock } = deps;
  while (!stop.aborted) {
    try {
      await clock.sleep(TRIGGER_POLL_MS, stop, true);
    } catch {
      return;
    }
    let triggers: readonly ReconcileTrigger[] = [];
    try {
      triggers = stored.listPending();
    } catch (error) {
      reporter.logInternalError('reading reconcile triggers', error);
    }
    for (const trigger of triggers) {
      if (trigger.fetch) await refresh(trigger.by ?? 'nudge');
      queueStacks(scope, deploys, trigger);
      stored.acknowledge(trigger, clock.nowMs());
      if (!trigger.fetch) onStateChanged();
    }
  }
}

function queueStacks(
  { deps, revision, queue }: ControllerScope,
  deploys: ActiveDeploys,
  trigger: ReconcileTrigger,
): void {
  const declared = [...(revision.snapshot?.fleet.stacks.keys() ?? []), ...revision.listRequestStacks()];
  for (const name of trigger.stack === '' ? declared : trigger.stack === FLEET ? [] : [trigger.stack]) {
    // Commands such as `suspend` only report a changed state, and do not ask for a fetch.
    // A secret that only a job reads is not part of the desired state, so its change would not end the stall.
    const mayFixJob =
      trigger.hasNewSecret && trigger.stack === name && deps.store.attempt(name)?.lastFault?.code === 'HOOK_FAILED';
    if (trigger.fetch || mayFixJob) resetOneShotAttempts(deps, name);
    // The status goes on showing an old failure while the stack is retried. The retry is recorded, so that
    // `windlass wait` does not take the old failure for the result of this trigger.
    if (hasUnresolvedFailure(deps.store.conditions(name))) deps.state.controller.pendingRetries.put(name, trigger.atMs);
    deploys.supersedeIfRolledBack(name);
    if (trigger.fetch || trigger.hasNewSecret) deploys.noteEdit(name, 'command');
    queue.resetBackoff(name);
    queue.add(name, trigger.by ?? 'nudge');
  }
}
