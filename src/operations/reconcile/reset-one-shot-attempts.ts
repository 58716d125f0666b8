// Gives a failed one-shot its attempts again, when the operator asks for a reconcile.
import type { Dependencies } from '../dependencies.ts';

export function resetOneShotAttempts({ store, clock }: Dependencies, stack: string): void {
  const attempt = store.attempt(stack);
  if (!attempt?.oneShotFailures) return;
  store.putAttempt({ ...attempt, oneShotFailures: 0 });
  // End the stall now, or `reconcile --wait` would report it before the new attempt has run.
  const conditions = store
    .conditions(stack)
    .map((condition) =>
      condition.type === 'Stalled' && condition.reason === 'OneShotFailed'
        ? ({ ...condition, status: 'False', reason: 'Idle', message: '', sinceMs: clock.nowMs() } as const)
        : condition,
    );
  store.putConditions(stack, conditions);
}
