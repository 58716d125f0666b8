// Lets a stalled stack try again, when the operator asks for that.
import type { Condition, Reason } from '../../core/status/condition.ts';
import { attempts } from '../../state/attempts.ts';
import type { Dependencies } from '../dependencies.ts';

/** Gives a failed one-shot, pre phase, start-first update, rehearsal or backup its attempts again. */
export function resetOneShotAttempts(deps: Dependencies, stack: string): void {
  const { rehearsals, futileStops } = deps.state.stack;
  if (futileStops.get(stack)?.failure) futileStops.delete(stack);
  const results = rehearsals.get(stack)?.map((one) => (one.result.outcome === 'passed' ? one : { ...one, key: null }));
  if (results) rehearsals.put(stack, results);
  if (!deps.store.attempt(stack)?.oneShotFailures) return;
  attempts(deps.store, stack).resetFailureCount();
  endStall(deps, stack, [
    'OneShotFailed',
    'RollbackFailed',
    'HookFailed',
    'Failed',
    'CrashLoop',
    'Unhealthy',
    'RehearsalFailed',
    'RehearsalInconclusive',
  ]);
}

/**
 * Clears the Stalled condition if it has one of `reasons`. It would otherwise stay until the next attempt has ended,
 * and `windlass wait` would report it at once.
 */
export function endStall({ store, clock }: Dependencies, stack: string, reasons: readonly Reason[]): void {
  store.putConditions(stack, withoutStall(store.conditions(stack), reasons, clock.nowMs()));
}

export const withoutStall = (
  conditions: readonly Condition[],
  reasons: readonly Reason[],
  nowMs: number,
): readonly Condition[] =>
  conditions.map((condition) =>
    condition.type === 'Stalled' && reasons.includes(condition.reason)
      ? { ...condition, status: 'False', reason: 'Idle', message: '', sinceMs: nowMs }
      : condition,
  );
