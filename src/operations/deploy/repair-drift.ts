// Applies selected changes of a diff, for a stack that cannot be healed as a whole. Unlike a deploy, it runs no hooks
// and leaves the project files, the applied record and the stored attempt as they are.
import { asFault, Fault } from '../../core/fault.ts';
import { formatChange } from '../../core/plan/format.ts';
import type { RunRecord } from '../../core/status/event.ts';
import type { OperationContext } from '../context.ts';
import { withLeases } from '../guards/with-leases.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';

/** Applies `evaluated.diff.changes`. Throws PLAN_STALE if the stack was deployed since it was evaluated. */
export function repairDrift(
  ctx: OperationContext,
  evaluated: EvaluatedStack,
  trigger: string,
  cancel: AbortSignal,
): Promise<void> {
  const { store, state, clock, redact, settings } = ctx.deps;
  const { name, stack, applied, attempt } = evaluated;
  return withLeases(ctx.deps, [name], { signal: cancel, outermost: true }, async (leaseSignal) => {
    if (store.applied(name)?.atMs !== applied?.atMs || JSON.stringify(store.attempt(name)) !== JSON.stringify(attempt))
      throw new Fault('PLAN_STALE', `stack ${name} was deployed while its drift was being checked`);
    const record: RunRecord = {
      id: clock.id(),
      stack: name,
      operation: 'heal',
      trigger,
      revision: evaluated.snapshot.revision.commit,
      digest: evaluated.resolved.desired.digest,
      startedAtMs: clock.nowMs(),
      endedAtMs: 0,
      outcome: 'running',
      message: '',
      changes: evaluated.diff.changes.map((change) => redact(formatChange(change))),
    };
    store.putRun(record);
    const timeout = AbortSignal.timeout(Math.min(stack.timeoutMs ?? settings.timeoutMs, 2 ** 31 - 1));
    try {
      await ctx.runtimeFor(stack).apply(evaluated, { signal: AbortSignal.any([leaseSignal, timeout]), note: () => {} });
    } catch (error) {
      const fault = asFault(error, 'ENGINE_REFUSED');
      state.runResults.save({ ...record, endedAtMs: clock.nowMs(), outcome: 'failed', message: redact(fault.message) });
      throw fault;
    }
    state.runResults.save({ ...record, endedAtMs: clock.nowMs(), outcome: 'succeeded' });
  });
}
