// Stores the status of the stacks in a manual run.

import type { Fault } from '../../core/fault.ts';
import { listRequiredStacks } from '../../core/plan/dependencies.ts';
import type { Hold } from '../../core/state/applied.ts';
import { getNodeName } from '../../core/state/stack-id.ts';
import type { Outcome } from '../../core/status/outcome.ts';
import type { OperationContext } from '../../operations/context.ts';
import { type ConcludedDeploy, concludeDeploy } from '../../operations/deploy/conclude-deploy.ts';
import type { DeployOutcome } from '../../operations/deploy/deploy-options.ts';
import { deleteUndeclaredStatus } from '../../operations/lifecycle/delete-undeclared-status.ts';
import { findCurrentHold } from '../../operations/reconcile/current-hold.ts';
import { getBlockedOutcome, getHoldOutcome, getIdleOutcome } from '../../operations/reconcile/decide.ts';
import { findDormantHold } from '../../operations/reconcile/dormant-stacks.ts';
import { observeAgain } from '../../operations/reconcile/observe-again.ts';
import { MANUAL_POLICY } from '../../operations/reconcile/policy.ts';
import { collectStackFacts } from '../../operations/reconcile/stack-facts.ts';
import { updateHealth } from '../../operations/reconcile/update-health.ts';
import { updateStackStatus } from '../../operations/reconcile/update-status.ts';
import { type EvaluatedStack, getEvaluatedStack } from '../../operations/resolve/evaluated-stack.ts';
import type { FleetSnapshot } from '../../operations/source/fleet-reader.ts';
import { getRevisionVerification } from '../../operations/source/verify-revision.ts';
import { storeWatchUpdate } from '../../operations/storage/vanished-data.ts';
import { isLocked } from '../../state/leases.ts';
import { toNodeFault } from '../nodes/node-fault.ts';
import type { PlanView } from './plan.ts';

/**
 * Updates the status of the stacks that are in sync, held or waiting. They are observed again, because the confirmation
 * may have taken a long time. A locked stack is left to the process that holds its lease.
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
      evaluation.kind === 'evaluated' && !names.has(evaluation.name) && !isLocked(ctx.deps, evaluation.name),
  );
  const byNode = Map.groupBy(untouched, ({ name }) => getNodeName(name));
  await Promise.all(
    [...byNode].map(([node, stacks]) =>
      updateIdleOnNode(ctx.forNode(node), { ...view, held }, stacks).catch((error) =>
        markUnknown(ctx, stacks, view.snapshot, error),
      ),
    ),
  );
}

async function updateIdleOnNode(
  ctx: OperationContext,
  view: PlanView,
  stacks: readonly EvaluatedStack[],
): Promise<void> {
  const index = await ctx.observer.observe(stacks.map(({ name }) => name));
  for (const planned of stacks) {
    storeWatchUpdate(ctx.deps, planned);
    // A stack whose secrets are still to be generated keeps its planned state. Evaluating it again would also resolve
    // it again, and the vault might refuse that.
    const evaluated = planned.resolved.unminted.length > 0 ? planned : await ctx.evaluator.reevaluate(planned, index);
    updateStatus(ctx, evaluated.name, evaluated, view.snapshot, getUndeployedOutcome(ctx, evaluated, view));
  }
}

/** If the node was lost, marks the status of its stacks as unknown, so that the run goes on for the other nodes. */
function markUnknown(
  ctx: OperationContext,
  stacks: readonly EvaluatedStack[],
  newest: FleetSnapshot,
  error: unknown,
): void {
  const outcome = { kind: 'failed', fault: toNodeFault(ctx, error) } as const;
  for (const { name } of stacks) updateStatus(ctx, name, null, newest, outcome);
}

export function getUndeployedOutcome(
  ctx: OperationContext,
  evaluated: EvaluatedStack,
  { held, waiting }: Pick<PlanView, 'held' | 'waiting'>,
): Outcome {
  const hold = held.get(evaluated.name);
  if (hold) return getHoldOutcome(hold);
  return waiting.get(evaluated.name) ?? getIdleOutcome(collectStackFacts(ctx.deps, evaluated, null));
}

/** Updates the status of the stacks that were skipped because a direct or indirect dependency failed. */
export async function updateWaitingStatuses(
  ctx: OperationContext,
  view: PlanView,
  { notStarted }: DeployOutcome,
  failures: ReadonlyMap<string, Fault>,
): Promise<void> {
  const hasFailed = (name: string): boolean => (failures.get(name)?.code ?? 'CANCELLED') !== 'CANCELLED';
  const waiting = new Set<string>();
  // Go through the layers in order, so that each dependency comes before its dependents.
  for (const name of view.layers.flat()) {
    const planned =
      notStarted.includes(name) && !hasFailed(name) ? view.work.find((work) => work.name === name) : undefined;
    const provider = listRequiredStacks(planned?.dependencies ?? []).find(
      (dependency) => waiting.has(dependency) || hasFailed(dependency),
    );
    if (!planned || provider === undefined) continue;
    waiting.add(name);
    const evaluated = await observeAgain(ctx, planned).catch((error) =>
      markUnknown(ctx, [planned], planned.snapshot, error),
    );
    if (evaluated) updateStatus(ctx, evaluated.name, evaluated, planned.snapshot, { kind: 'waiting', provider });
  }
}

/**
 * Stores the status of invalid and blocked stacks, and deletes that of undeclared stacks that were never deployed.
 */
export function updateBlockedStatuses(ctx: OperationContext, view: PlanView): void {
  deleteUndeclaredStatus(ctx.deps, view.snapshot.fleet);
  for (const evaluation of view.evaluations)
    if (evaluation.kind === 'invalid' || (evaluation.kind === 'refused' && evaluation.stack !== null)) {
      const { name } = evaluation;
      const index = ctx.nodeNames.includes(getNodeName(name)) && ctx.forStack(name).observer.latest;
      if (index) updateHealth(ctx.deps, name, index);
      const dormant = findDormantHold(ctx.deps, view.snapshot.fleet, name);
      const outcome = dormant ? getHoldOutcome(dormant) : getBlockedOutcome(evaluation);
      updateStatus(ctx, name, getEvaluatedStack(evaluation), view.snapshot, outcome, view.rejection);
    }
}

/** Concludes a deploy as the controller does, and stores the status that follows from it. */
export async function finishDeploy(
  ctx: OperationContext,
  planned: EvaluatedStack,
  fault: Fault | null,
  newest: FleetSnapshot,
): Promise<ConcludedDeploy | null> {
  const facts = collectStackFacts(ctx.deps, planned, findCurrentHold(ctx.deps, planned.stack));
  const concluded = await concludeDeploy(ctx, planned, facts, fault, MANUAL_POLICY);
  if (concluded?.current) updateStatus(ctx, concluded.current.name, concluded.current, newest, concluded.outcome);
  else if (concluded?.observationError) markUnknown(ctx, [planned], newest, concluded.observationError);
  return concluded;
}

export function updateStatus(
  { deps }: OperationContext,
  name: string,
  evaluated: EvaluatedStack | null,
  { revision: { commit: newest } }: FleetSnapshot,
  outcome: Outcome,
  rejection: Fault | null = null,
): void {
  const verified = getRevisionVerification(deps, rejection, newest);
  updateStackStatus(deps, name, { evaluated, newest, verified, outcome, failures: 0 });
}
