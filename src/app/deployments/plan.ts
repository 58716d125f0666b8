// Plans the deploy of the newest commit, without changing anything.
import type { Fault } from '../../core/fault.ts';
import { orderStacks } from '../../core/plan/dependencies.ts';
import type { Hold } from '../../core/state/applied.ts';
import type { OperationContext } from '../../operations/context.ts';
import { type DeployOptions, deploy } from '../../operations/deploy/deploy.ts';
import { planDeploy } from '../../operations/deploy/deploy-plan.ts';
import { type HookPreview, previewHooks } from '../../operations/hooks/due-phases.ts';
import { previewUninstall } from '../../operations/hooks/load-revision.ts';
import { describeUnfinishedWork } from '../../operations/hooks/unfinished-work.ts';
import { listInventory, listUndeclared } from '../../operations/lifecycle/inventory.ts';
import { type PrunePlan, planPrune } from '../../operations/lifecycle/prune-plan.ts';
import { listInterruptedStacks } from '../../operations/lifecycle/resume-interrupted.ts';
import { describeLostHooks } from '../../operations/lifecycle/uninstall.ts';
import { findAllHandovers } from '../../operations/reconcile/blocked-renames.ts';
import type { StackEvaluation } from '../../operations/reconcile/evaluated-stack.ts';
import type { Handover } from '../../operations/reconcile/handover.ts';
import { MANUAL_POLICY } from '../../operations/reconcile/policy.ts';
import { listUnguarded } from '../../operations/reconcile/prune.ts';
import { listRequestStacks } from '../../operations/reconcile/request-stacks.ts';
import { checkRevision } from '../../operations/source/check-revision.ts';
import type { FleetSnapshot } from '../../operations/source/fleet-reader.ts';
import { isLocked } from '../../state/leases.ts';
import { fetchFleet } from '../source.ts';
import { createUnknownStackFault } from '../stacks/lookup.ts';
import { planDependents } from './plan-dependents.ts';
import { findHolds, type SelectedWork, selectWork } from './select-work.ts';

export interface PlanView extends SelectedWork {
  readonly snapshot: FleetSnapshot;
  readonly evaluations: readonly StackEvaluation[];
  /** The hold of each held stack. */
  readonly held: ReadonlyMap<string, Hold>;
  /** Describes each stack's interrupted hooks, which are resumed before anything else. */
  readonly interrupted: ReadonlyMap<string, readonly string[]>;
  /** HISTORY_REWRITTEN or NOT_VERIFIED if the commit is rejected. Nothing may be applied then. */
  readonly rejection: Fault | null;
  readonly layers: readonly (readonly string[])[];
  /** The hook phases that each stack's deploy or uninstall will run. */
  readonly hooks: ReadonlyMap<string, readonly HookPreview[]>;
  /** For each stack whose uninstall hooks cannot run, the reason. */
  readonly lostHooks: ReadonlyMap<string, string>;
  readonly prunePlan: PrunePlan;
  /** The undeclared stacks that were created by a request and were never in git. */
  readonly byRequest: readonly string[];
  /** The pruned stacks that another stack takes over from. Each is removed just before its successor starts. */
  readonly handovers: readonly Handover[];
  /** The plan's digest, or '' if there is nothing to deploy. */
  readonly digest: string;
}

/**
 * `withoutData` also deploys new stacks whose approved restore is pending. With `prune: false`, undeclared stacks are
 * kept. `obeysWindows` leaves out the changes whose deploy window is closed. `followsLocalTags` treats a tag that
 * moved on the engine as an update.
 */
export async function createPlan(
  ctx: OperationContext,
  stacks: readonly string[] = [],
  { withoutData = false, prune = true, obeysWindows = MANUAL_POLICY.obeysWindows, followsLocalTags = true } = {},
): Promise<PlanView> {
  const snapshot = await fetchFleet(ctx);
  const declared = [...snapshot.fleet.stacks.keys(), ...snapshot.fleet.broken.keys()];
  // A rejected tip cannot prove that a stack does not exist, so the rejection is reported first.
  const rejection = await checkRevision(ctx, snapshot.revision.commit);
  for (const name of stacks)
    if (!declared.includes(name)) throw rejection ?? createUnknownStackFault(ctx, name, snapshot);
  const names = stacks.length > 0 ? stacks : declared;
  // Unmanaged containers are listed but not inspected, so that a hung one cannot block the plan.
  const index = await ctx.observer.observe(declared);
  const inventory = listInventory(ctx.deps);
  const prunePlan = planPrune(snapshot.fleet, stacks.length > 0 ? [] : inventory, ctx.deps.settings.pruneLimit);
  const outgoing = prune ? listUnguarded(prunePlan) : [];
  const separate = await ctx.revisions.evaluate(
    names,
    snapshot,
    index,
    {
      pruned: outgoing,
      undeclared: listUndeclared(snapshot.fleet, inventory),
    },
    followsLocalTags ? 'manual' : 'automatic',
  );
  const held = await findHolds(ctx, separate, snapshot, withoutData);
  const policy = { ...MANUAL_POLICY, obeysWindows };
  const handovers = await findAllHandovers(ctx, separate, index, outgoing);
  const deployable = new Set(selectWork(ctx, separate, held, policy).work.map(({ name }) => name));
  const pruned = outgoing
    .filter((applied) =>
      handovers.every(({ predecessor, successor }) => predecessor !== applied || deployable.has(successor)),
    )
    .map(({ project }) => project);
  const evaluations = await planDependents(
    ctx,
    separate,
    index,
    pruned,
    (all) => selectWork(ctx, all, held, policy).work,
  );
  const { work, waiting } = selectWork(ctx, evaluations, held, policy);
  const layers = orderStacks(snapshot.fleet.stacks, work);
  const digest = work.length > 0 ? planDeploy(work, layers, ctx.deps.settings.concurrency).digest : '';
  const uninstallHooks = await previewUninstallHooks(ctx, prunePlan);
  const hooks = new Map([
    ...work.map((planned) => [planned.name, previewHooks(planned)] as const),
    ...uninstallHooks.hooks,
  ]);
  return {
    snapshot,
    evaluations,
    work,
    waiting,
    held,
    interrupted: describeInterrupted(ctx, stacks),
    hooks,
    lostHooks: uninstallHooks.lost,
    rejection,
    layers,
    prunePlan,
    byRequest: listRequestStacks(ctx.deps, snapshot.fleet).map(({ stack }) => stack),
    handovers,
    digest,
  };
}

function describeInterrupted(
  ctx: OperationContext,
  selected: readonly string[],
): ReadonlyMap<string, readonly string[]> {
  const interrupted = listInterruptedStacks(ctx).filter(
    (name) => (selected.length === 0 || selected.includes(name)) && !isLocked(ctx.deps, name),
  );
  return new Map(interrupted.sort().map((name) => [name, describeUnfinishedWork(ctx, name)]));
}

export async function previewUninstallHooks(
  ctx: OperationContext,
  { removable }: PrunePlan,
): Promise<{
  readonly hooks: ReadonlyMap<string, readonly HookPreview[]>;
  readonly lost: ReadonlyMap<string, string>;
}> {
  const hooks = new Map<string, readonly HookPreview[]>();
  const lost = new Map<string, string>();
  for (const applied of removable) {
    const preview = await previewUninstall(ctx, applied);
    hooks.set(applied.stack, preview.hooks);
    if (preview.lost !== null) lost.set(applied.stack, describeLostHooks(preview.lost));
  }
  return { hooks, lost };
}

/** Returns the step-by-step output of a dry run. */
export async function previewSteps(ctx: OperationContext, view: PlanView): Promise<string> {
  let text = '';
  if (view.work.length > 0)
    await deploy({
      ...baseDeployOptions(ctx, view),
      stacks: view.work,
      trigger: 'plan',
      dryRun: true,
      preview: (part) => {
        text += part;
      },
    });
  return text.trimEnd();
}

export function baseDeployOptions(ctx: OperationContext, view: PlanView): Pick<DeployOptions, 'ctx' | 'layers'> {
  return { ctx, layers: view.layers };
}
