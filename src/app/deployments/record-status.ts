// Stores the status of the stacks in a manual run.
import type { Fault } from '../../core/fault.ts';
import { listRequiredStacks } from '../../core/plan/dependencies.ts';
import type { Hold } from '../../core/state/applied.ts';
import type { Outcome } from '../../core/status/outcome.ts';
import type { OperationContext } from '../../operations/context.ts';
import type { DeployOutcome } from '../../operations/deploy/deploy.ts';
import { deleteUndeclaredStatus } from '../../operations/lifecycle/delete-undeclared-status.ts';
import type { EvaluatedStack } from '../../operations/reconcile/evaluated-stack.ts';
import { getIdleOutcome, updateStackStatus } from '../../operations/reconcile/update-status.ts';
import type { FleetSnapshot } from '../../operations/source/fleet-reader.ts';
import { getRevisionVerification } from '../../operations/source/verify-revision.ts';
import { isLocked } from '../../state/leases.ts';
import type { PlanView } from './plan.ts';

/**
 * Updates the status of the stacks that are in sync or held. They are observed again, because the confirmation may
 * have taken a long time. A locked stack is left to the process that holds its lease.
 */
export async function updateIdleStatuses(
  ctx: OperationContext,
  view: PlanView,
  work: readonly EvaluatedStack[],
  held: ReadonlyMap<string, Hold>,
): Promise<void> {
  const names = new Set([...work.map((planned) => planned.name), ...view.interrupted.keys()]);
  const untouched = view.evaluations.filter(
    (evaluation): evaluation is EvaluatedStack =>
      evaluation.kind === 'judged' && !names.has(evaluation.name) && !isLocked(ctx.deps, evaluation.name),
  );
  if (untouched.length === 0) return;
  const index = await ctx.observer.observe(untouched.map((planned) => planned.name));
  for (const planned of untouched) {
    // With secrets still to be generated, the stack would be resolved again, and the vault might refuse that.
    const evaluated = planned.resolved.unminted.length > 0 ? planned : await ctx.evaluator.reevaluate(planned, index);
    updateStatus(ctx, evaluated, view.snapshot, getIdleOutcome(evaluated, held.get(planned.name) ?? null));
  }
}

/** Updates the status of the stacks that were skipped because a direct or indirect dependency failed. */
export async function updateWaitingStatuses(
  ctx: OperationContext,
  view: PlanView,
  { notStarted: notBegun }: DeployOutcome,
  failures: ReadonlyMap<string, Fault>,
): Promise<void> {
  const hasFailed = (name: string): boolean => (failures.get(name)?.code ?? 'CANCELLED') !== 'CANCELLED';
  const waiting = new Set<string>();
  // Go through the layers in order, so that each dependency comes before its dependents.
  for (const name of view.layers.flat()) {
    const planned =
      notBegun.includes(name) && !hasFailed(name) ? view.work.find((work) => work.name === name) : undefined;
    const provider = listRequiredStacks(planned?.dependencies ?? []).find(
      (dependency) => waiting.has(dependency) || hasFailed(dependency),
    );
    if (!planned || provider === undefined) continue;
    waiting.add(name);
    const evaluated = await ctx.evaluator.reevaluate(planned, await ctx.observer.observe('known'));
    updateStatus(ctx, evaluated, planned.snapshot, { kind: 'waiting', provider });
  }
}

/**
 * Stores the status of invalid and blocked stacks, and deletes that of undeclared stacks that were never deployed.
 */
export function updateBlockedStatuses(ctx: OperationContext, view: PlanView): void {
  const newest = view.snapshot.revision.commit;
  deleteUndeclaredStatus(ctx.deps, view.snapshot.fleet);
  for (const evaluation of view.evaluations)
    if (evaluation.kind === 'invalid')
      updateStackStatus(ctx.deps, evaluation.name, {
        evaluated: null,
        newest,
        outcome: { kind: 'invalid', diagnostics: evaluation.diagnostics },
        failures: 0,
      });
    else if (evaluation.kind === 'refused' && evaluation.stack !== null)
      updateStackStatus(ctx.deps, evaluation.name, {
        evaluated: evaluation.evaluated,
        newest,
        outcome: { kind: 'failed', fault: evaluation.fault },
        failures: 0,
      });
}

export async function updateDeployStatus(
  ctx: OperationContext,
  planned: EvaluatedStack,
  fault: Fault | undefined,
  newest = planned.snapshot,
): Promise<void> {
  if (fault?.code === 'CANCELLED') return;
  const evaluated = await ctx.evaluator.reevaluate(planned, await ctx.observer.observe('known'));
  const outcome: Outcome = fault
    ? { kind: 'failed', fault }
    : planned.diff.situation === 'drift' && planned.diff.changes.length > 0
      ? { kind: 'healed', healsInARow: 1, changes: planned.diff.changes.length }
      : { kind: 'deployed' };
  updateStatus(ctx, evaluated, newest, outcome);
}

export function updateStatus(
  ctx: OperationContext,
  evaluated: EvaluatedStack,
  { revision }: FleetSnapshot,
  outcome: Outcome,
): void {
  const verified = getRevisionVerification(ctx.deps, null, revision.commit);
  updateStackStatus(ctx.deps, evaluated.name, {
    evaluated,
    newest: revision.commit,
    verified,
    outcome,
    failures: 0,
  });
}
