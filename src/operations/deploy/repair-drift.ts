// Carries out a partial heal: selected changes of a diff, for a stack that cannot be healed as a whole. Unlike a deploy,
// it runs no hooks and leaves the project files, the applied record and the stored attempt as they are.
import { Fault } from '../../core/fault.ts';
import { formatChange } from '../../core/plan/format.ts';
import { createHoldFault } from '../../core/start-check/stake.ts';
import type { OperationContext } from '../context.ts';
import { withStackRun } from '../guards/with-stack-run.ts';
import { planPartialHeal } from '../reconcile/partial-heal.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';
import { lookAgain } from '../start-check/look-again.ts';
import { storeWatchUpdate } from '../storage/vanished-data.ts';
import { runPartialHeal } from './conclude-deploy.ts';

interface RepairOptions {
  readonly signal: AbortSignal;
  /** Ends a wait for a dependency, but no repair that has begun. */
  readonly superseded: AbortSignal;
  /** Makes the heal a run of its own. Without it, the heal is part of the caller's run, and uses its lease. */
  readonly trigger?: string;
  readonly note?: (line: string) => void;
}

/**
 * Applies those of `heal.diff.changes` that pass the start check, and concludes the heal. Its error is the hold of the
 * others, or PLAN_STALE if the stack was deployed since it was evaluated.
 */
export function repairDrift(
  ctx: OperationContext,
  heal: EvaluatedStack,
  { signal, superseded, trigger, note = () => {} }: RepairOptions,
): ReturnType<typeof runPartialHeal> {
  const { store, redact, settings } = ctx.deps;
  const { name, stack, applied, attempt, resolved, diff } = heal;
  const repair = async (cancel: AbortSignal, onStart?: (changes: readonly string[]) => void): Promise<void> => {
    const { stakes } = await lookAgain(ctx.forStack(stack).deps, heal);
    const hold = createHoldFault(name, stakes);
    const allowed = hold ? planPartialHeal(ctx, { ...heal, stakes }, new Set()) : heal;
    if (allowed.diff.changes.length > 0) {
      onStart?.(allowed.diff.changes.map((change) => redact(formatChange(change))));
      const timeout = AbortSignal.timeout(Math.min(stack.timeoutMs ?? settings.timeoutMs, 2 ** 31 - 1));
      // A repair starts no one-shot, so it leaves a running one to the newer commit's deploy.
      const newer = { signal: superseded, endsOneShot: async () => true };
      await ctx.runtimeFor(stack).apply(allowed, { signal: AbortSignal.any([cancel, timeout]), newer, note });
    }
    if (hold) throw hold;
  };
  if (trigger === undefined) return runPartialHeal(ctx, heal, () => repair(signal));
  const { desired } = resolved;
  const services = diff.changes.map(({ service }) => service);
  const entry = { operation: 'repair', stack: name, desired, services } as const;
  return runPartialHeal(ctx, heal, () =>
    withStackRun(ctx.deps, entry, { signal, outermost: true }, async (leaseSignal, run) => {
      if (
        store.applied(name)?.atMs !== applied?.atMs ||
        JSON.stringify(store.attempt(name)) !== JSON.stringify(attempt)
      )
        throw new Fault('PLAN_STALE', `stack ${name} was deployed while its drift was being checked`);
      storeWatchUpdate(ctx.deps, heal);
      const [revision, digest] = [heal.snapshot.revision.commit, desired.digest];
      await repair(leaseSignal, (changes) =>
        run.start({ operation: 'heal', trigger, causes: [{ kind: 'drift' }], revision, digest, changes }),
      );
    }),
  );
}
