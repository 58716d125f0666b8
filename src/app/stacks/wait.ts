// Waits until a condition of a stack is true.

import { ignoreFault } from '../../core/fault.ts';
import type { Condition, ConditionType } from '../../core/status/condition.ts';
import type { OperationContext } from '../../operations/context.ts';
import { findUnrestoredReplicas } from '../../operations/hooks/unfinished-work.ts';
import { readCurrentFleet } from '../../operations/source/current-fleet.ts';
import { findLastChange } from '../../operations/source/last-change.ts';
import type { Call, StackInput } from '../call.ts';
import { fetchFleet } from '../source.ts';
import { findController } from '../system/controller-link.ts';
import { requireStack } from './lookup.ts';
import { withLiveState } from './status.ts';

/** How often `wait` reports what it is waiting for. */
const WAIT_PROGRESS_MS = 10_000;

export interface WaitInput extends StackInput {
  readonly type: ConditionType;
  readonly timeoutMs: number;
  /** A prefix of the commit at which the condition must be true, or null for any commit. */
  readonly revision: string | null;
}

/** Like `waitForCondition`, but also accepts the revision `head`, and fails at once for an unknown stack. */
export async function waitForStack(ctx: OperationContext, input: WaitInput, call: Call): Promise<Condition | null> {
  await requireStack(ctx, input.stack);
  if (!findController(ctx)) call.note('no controller is running on this state directory yet');
  const revision = input.revision === 'head' ? (await fetchFleet(ctx)).revision.commit : input.revision;
  return waitForCondition(ctx, { ...input, revision }, call);
}

/**
 * Waits until the condition is True, at `revision` if one is given. Returns null on timeout, or as soon as a stack
 * that should become Ready is Stalled at that revision.
 */
export async function waitForCondition(
  ctx: OperationContext,
  { stack, type, timeoutMs, revision }: WaitInput,
  { stop, note }: Call,
): Promise<Condition | null> {
  const { store, clock } = ctx.deps;
  let lastReportMs = clock.nowMs();
  const deadlineMs = clock.nowMs() + timeoutMs;
  // `get` and `history` print the commit that is deployed, while a condition names the newest one, which may follow it.
  let checked = '';
  const isApplied = async (): Promise<boolean> => {
    const applied = store.applied(stack);
    if (!applied || revision === null || (type !== 'Ready' && type !== 'Healthy')) return false;
    if ([applied.revision, applied.firstRevision].some((id) => id?.startsWith(revision))) return true;
    if (checked === applied.revision) return false;
    checked = applied.revision;
    const fleet = (await readCurrentFleet(ctx).catch(ignoreFault))?.fleet;
    return (await findLastChange(ctx, fleet, stack, applied.revision))?.id.startsWith(revision) ?? false;
  };
  for (;;) {
    const conditions = withLiveState(ctx, stack, store.conditions(stack), findUnrestoredReplicas(ctx));
    const matchesRevision = (condition: Condition): boolean =>
      revision === null || condition.revision.startsWith(revision);
    const found = conditions.find((condition) => condition.type === type);
    if (found?.status === 'True' && (matchesRevision(found) || (await isApplied()))) return found;
    // A stall needs the operator. Give up early only for a given revision, or the stall might be an older one.
    const stalled = revision === null ? undefined : conditions.find((condition) => condition.type === 'Stalled');
    if (type === 'Ready' && stalled?.status === 'True' && matchesRevision(stalled)) return null;
    if (clock.nowMs() >= deadlineMs) return null;
    if (clock.nowMs() - lastReportMs >= WAIT_PROGRESS_MS) {
      lastReportMs = clock.nowMs();
      note([`still waiting for ${stack}`, found?.reason, found?.message].filter(Boolean).join(': '));
    }
    await clock.sleep(100, stop);
  }
}
