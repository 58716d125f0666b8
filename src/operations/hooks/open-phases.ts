// Records that a running backup, restore or transfer still owes its post hooks, so that their `always` actions also run
// after a failure or a crash. Such a record is called an open phase.

import { type OpenPhase, withResults } from '../../core/hook/open-phase.ts';
import type { Condition } from '../../core/status/condition.ts';
import type { HookResult } from '../../hooks/result.ts';
import { publishEvent } from '../../state/event-bus.ts';
import type { Dependencies } from '../dependencies.ts';
import { findBlocker } from '../guards/find-blocker.ts';
import { isPhaseDue } from '../guards/unsettled-states.ts';

export type PhaseOwner = Pick<OpenPhase, 'stack' | 'operation' | 'request' | 'omittedActions'>;

export const toOpenPhaseId = ({ stack, operation }: PhaseOwner): string => `${stack}/post_${operation}`;

/** Records that the operation owes its post hooks. Call this before its pre hooks run. */
export function openPostPhase({ state }: Dependencies, owner: PhaseOwner): void {
  state.stack.openPhases.put(toOpenPhaseId(owner), { ...owner, results: {}, outputs: {}, attempts: 0, retryAtMs: 0 });
}

export function forgetPostPhase({ state }: Dependencies, owner: PhaseOwner): void {
  const id = toOpenPhaseId(owner);
  if (state.stack.openPhases.get(id)) state.stack.openPhases.delete(id);
}

/** Notes what a run of an open phase has done, so that no action that succeeded is repeated. */
export function recordPhaseProgress({ state }: Dependencies, result: HookResult): void {
  const id = `${result.state.run.stack}/${result.state.run.phase}`;
  const open = state.stack.openPhases.get(id);
  if (!open) return;
  // With `attempts` above 0, only the `always` actions ran, and such a run counts as successful even if some failed.
  if (result.isSuccessful && open.attempts === 0) state.stack.openPhases.delete(id);
  else state.stack.openPhases.put(id, withResults(open, result.state));
}

/** Lists the post phases that operations still owe, that are due, and that no running request or restore will end. */
export const listAbandonedPhases = (deps: Dependencies, only?: string): readonly OpenPhase[] =>
  deps.state.stack.openPhases
    .list(only === undefined ? '' : `${only}/`)
    .filter((phase) => isPhaseDue(deps, phase) && findBlocker(deps, 'hooks', { stack: phase.stack }) === null);

/** The operation of the `post_restore` hooks that a stack runs because its provider was restored. */
export const CLIENT_OPERATION = 'provider-restore';

export const describeClientFailure = (stack: string): string =>
  `post_restore of ${stack} failed; to repeat it, run \`windlass hooks run ${stack} post_restore\``;

/** Shows a failed `post_restore` in the Ready condition. It is not stored there, because it must hold up no deploy. */
export function withFailedClientHooks(
  { state }: Dependencies,
  stack: string,
  conditions: readonly Condition[],
): readonly Condition[] {
  const failure = state.stack.failedClientHooks.get(stack);
  if (!failure) return conditions;
  const message = `after the restore of ${failure.provider}, ${describeClientFailure(stack)}`;
  return conditions.map((condition) => {
    if (condition.type !== 'Ready') return condition;
    if (condition.status !== 'True') return { ...condition, message: `${condition.message}; ${message}` };
    return { ...condition, status: 'False', reason: 'HookFailed', message, sinceMs: failure.atMs };
  });
}

/**
 * Notes that a stack has run the hooks that it owed for its provider's restore. A later run by hand, or in the stack's
 * own restore, counts if it succeeded. Failed hooks are reported and not repeated, because they may not be idempotent.
 */
export function settleClientHooks(deps: Dependencies, { state, fault, outcome }: HookResult): void {
  const { stack, phase, operation, attempt } = state.run;
  const { restoredProviders, failedClientHooks } = deps.state.stack;
  if (phase === 'post_restore' && !fault && failedClientHooks.get(stack)) failedClientHooks.delete(stack);
  const owed = phase === 'post_restore' ? restoredProviders.get(stack) : null;
  if (!owed) return;
  const isOwedRun =
    operation === CLIENT_OPERATION ? attempt === owed.sinceMs : !fault && state.startedAtMs >= owed.sinceMs;
  if (!isOwedRun) return;
  if (outcome === 'cancelled') {
    restoredProviders.put(stack, withResults(owed, state));
    return;
  }
  if (fault) {
    failedClientHooks.put(stack, { provider: owed.provider, atMs: deps.clock.nowMs() });
    const message = `after the restore of ${owed.provider}, ${describeClientFailure(stack)}`;
    publishEvent(deps, { stack, level: 'error', reason: 'HookIncomplete', message, revision: state.revision });
  }
  restoredProviders.delete(stack);
}
