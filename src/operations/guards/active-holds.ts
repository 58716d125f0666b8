// Selects the stored and declared holds that are in effect at a given time.
import type { LoadedStack } from '../../core/spec/loaded.ts';
import type { Hold } from '../../core/state/applied.ts';

/** Whether the hold has no expiry or has not reached it. */
export const isUnexpired = ({ untilMs }: Pick<Hold, 'untilMs'>, nowMs: number): boolean =>
  untilMs === 0 || untilMs > nowMs;

/** Lists the holds that cover the whole stack and are still in effect. */
export const listActiveHolds = (holds: readonly Hold[], nowMs: number): readonly Hold[] =>
  holds.filter((hold) => hold.service === '' && isUnexpired(hold, nowMs));

/** Returns the stored or declared hold with the highest precedence: suspended, then stopped, then held. */
export function selectActiveHold(stack: LoadedStack, holds: readonly Hold[], nowMs: number): Hold | null {
  const active = listActiveHolds(holds, nowMs);
  const byKind = (kind: Hold['kind']) => active.find((hold) => hold.kind === kind);
  const suspended = byKind('suspended');
  if (suspended) return suspended;
  if (stack.suspend && isUnexpired(stack.suspend, nowMs))
    return { kind: 'suspended', reason: stack.suspend.reason, sinceMs: 0, untilMs: stack.suspend.untilMs, service: '' };
  return byKind('stopped') ?? byKind('held') ?? null;
}
