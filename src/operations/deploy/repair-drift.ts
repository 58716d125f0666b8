// Applies selected changes of a diff, for a stack that cannot be healed as a whole. Unlike a deploy, it runs no hooks
// and leaves the project files, the applied record and the stored attempt as they are.
import { Fault } from '../../core/fault.ts';
import { formatChange } from '../../core/plan/format.ts';
import type { OperationContext } from '../context.ts';
import { withStackRun } from '../guards/with-stack-run.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';
import { recheckWatchedData, storeWatchUpdate } from '../storage/vanished-data.ts';

/** Applies `evaluated.diff.changes`. Throws PLAN_STALE if the stack was deployed since it was evaluated. */
export function repairDrift(
  ctx: OperationContext,
  evaluated: EvaluatedStack,
  trigger: string,
  cancel: AbortSignal,
  superseded?: AbortSignal,
): Promise<void> {
  const { store, redact, settings } = ctx.deps;
  const { name, stack, applied, attempt } = evaluated;
  const services = evaluated.diff.changes.map(({ service }) => service);
  const entry = { operation: 'repair', stack: name, desired: evaluated.resolved.desired, services } as const;
  return withStackRun(ctx.deps, entry, { signal: cancel, outermost: true }, async (leaseSignal, run) => {
    if (store.applied(name)?.atMs !== applied?.atMs || JSON.stringify(store.attempt(name)) !== JSON.stringify(attempt))
      throw new Fault('PLAN_STALE', `stack ${name} was deployed while its drift was being checked`);
    storeWatchUpdate(ctx.deps, evaluated);
    await recheckWatchedData(ctx.forStack(stack).deps, evaluated, 'changing');
    run.start({
      operation: 'heal',
      trigger,
      causes: [{ kind: 'drift' }],
      revision: evaluated.snapshot.revision.commit,
      digest: evaluated.resolved.desired.digest,
      changes: evaluated.diff.changes.map((change) => redact(formatChange(change))),
    });
    const timeout = AbortSignal.timeout(Math.min(stack.timeoutMs ?? settings.timeoutMs, 2 ** 31 - 1));
    // A repair starts no one-shot, so it leaves a running one to the newer commit's deploy.
    const newer = superseded && { signal: superseded, endsOneShot: async () => true };
    const signal = AbortSignal.any([leaseSignal, timeout]);
    await ctx.runtimeFor(stack).apply(evaluated, { signal, newer, note: () => {} });
  });
}
