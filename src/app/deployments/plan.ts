// Plans the deploy of the newest commit, without changing anything.

import { Fault } from '../../core/fault.ts';
import { orderStacks } from '../../core/plan/dependencies.ts';
import { getNodeName } from '../../core/state/stack-id.ts';
import { describeClosedWindow } from '../../core/status/deploy-window.ts';
import type { OperationContext } from '../../operations/context.ts';
import { deploy } from '../../operations/deploy/deploy.ts';
import type { DeployOptions } from '../../operations/deploy/deploy-options.ts';
import { planDeploy } from '../../operations/deploy/deploy-plan.ts';
import type { HookPreview } from '../../operations/hooks/due-phases.ts';
import { previewUninstall } from '../../operations/hooks/load-revision.ts';
import { describeUnfinishedWork } from '../../operations/hooks/unfinished-work.ts';
import { areClientHooksDue } from '../../operations/lifecycle/client-hooks.ts';
import { listUnguarded } from '../../operations/lifecycle/prune.ts';
import { narrowPrunePlan, type PrunePlan, planPrune } from '../../operations/lifecycle/prune-plan.ts';
import { listRemovalWindows } from '../../operations/lifecycle/removal-windows.ts';
import { listInterruptedStacks } from '../../operations/lifecycle/resume-interrupted.ts';
import { describeLostHooks } from '../../operations/lifecycle/uninstall.ts';
import { findDormantHold } from '../../operations/reconcile/dormant-stacks.ts';
import type { Handover } from '../../operations/reconcile/handover.ts';
import { findVersionCommit } from '../../operations/reconcile/list-versions.ts';
import { dropsUpdate } from '../../operations/reconcile/needs-work.ts';
import { MANUAL_POLICY, type Policy } from '../../operations/reconcile/policy.ts';
import { listRequestStacks } from '../../operations/reconcile/request-stacks.ts';
import { listDeployWindows } from '../../operations/reconcile/stack-facts.ts';
import { previewHooksWithStops } from '../../operations/rehearse/preview-stops.ts';
import { getEvaluatedStack, type StackEvaluation } from '../../operations/resolve/evaluated-stack.ts';
import { checkRevision } from '../../operations/source/check-revision.ts';
import type { FleetSnapshot } from '../../operations/source/fleet-reader.ts';
import { findLastChange, summarizeCommit } from '../../operations/source/last-change.ts';
import { listInventory, listUndeclared } from '../../state/inventory.ts';
import { isLocked } from '../../state/leases.ts';
import { findRestoredVersion } from '../../state/restored-revisions.ts';
import { isTemporaryStack } from '../../state/synthetic-commits.ts';
import { requireNode } from '../nodes/node-fault.ts';
import { createUnknownStackFault } from '../stacks/lookup.ts';
import { HeadStart } from './head-start.ts';
import { planNodes } from './plan-nodes.ts';
import type { PlannedRollback, PlanOutline } from './plan-outline.ts';
import { type SelectedWork, selectWork } from './select-work.ts';

export interface PlanView extends SelectedWork, Omit<PlanOutline, keyof SelectedWork> {
  readonly snapshot: FleetSnapshot;
  readonly policy: Policy;
  readonly evaluations: readonly StackEvaluation[];
  /**
   * The stacks that git suspends and that were never deployed, unless the command names them. Their errors do not fail
   * the plan.
   */
  readonly dormant: readonly string[];
  /** Whether the named stacks may be taken over even if they lose settings of their running containers. */
  readonly acceptsLoss: boolean;
  readonly layers: readonly (readonly string[])[];
  readonly prunePlan: PrunePlan;
  /** The pruned stacks that another stack takes over from. Each is removed just before its successor starts. */
  readonly handovers: readonly Handover[];
}

export interface PlanOptions {
  /** The newest commit, if the caller has fetched it already. */
  readonly commit?: string;
  /** Also deploys new stacks whose approved restore is pending, and named ones that leave data behind. */
  readonly withoutData?: boolean;
  /** Takes over the named stacks even if they lose settings of their running containers. */
  readonly acceptsLoss?: boolean;
  /** If false, undeclared stacks are kept. */
  readonly prune?: boolean;
  /** Leaves out the changes whose deploy window is closed. */
  readonly obeysWindows?: boolean;
  /** Treats a tag that moved on the engine as an update. */
  readonly followsLocalTags?: boolean;
  /** Limits the plan to the stacks of one node. */
  readonly node?: string | undefined;
  /** Throws the rejection of a commit instead of planning it. The controller's process must not evaluate such a commit. */
  readonly acceptedOnly?: boolean | undefined;
}

export async function createPlan(
  ctx: OperationContext,
  stacks: readonly string[] = [],
  {
    withoutData = false,
    acceptsLoss = false,
    prune = true,
    obeysWindows = MANUAL_POLICY.obeysWindows,
    followsLocalTags = true,
    node,
    acceptedOnly = false,
    commit,
  }: PlanOptions = {},
): Promise<PlanView> {
  const isSelected = (name: string): boolean => node === undefined || getNodeName(name) === node;
  const headStart = new HeadStart(ctx, (name) => isSelected(name) && (stacks.length === 0 || stacks.includes(name)));
  const tip = commit ?? (await ctx.deps.source.fetch());
  headStart.startObserving();
  const snapshot = await ctx.reader.read(tip);
  const declared = [...snapshot.fleet.stacks.keys(), ...snapshot.fleet.broken.keys()];
  // A rejected tip cannot prove that a stack does not exist, so the rejection is reported first.
  const rejection = await checkRevision(ctx, snapshot.revision.commit);
  if (rejection && acceptedOnly) throw rejection;
  for (const name of stacks)
    if (!declared.includes(name)) throw rejection ?? createUnknownStackFault(ctx, name, snapshot);
  if (node !== undefined) assertNodeKnown(ctx, node, declared, stacks);
  const inventory = listInventory(ctx.deps);
  // A temporary stack, such as an opened backup, is not pruned: it was never in git, and its own process removes it.
  const prunable = stacks.length > 0 ? [] : inventory.filter((applied) => !isTemporaryStack(ctx.deps.state, applied));
  const fleetPrunePlan = planPrune(ctx.deps, snapshot.fleet, prunable);
  const selectedPrunePlan = narrowPrunePlan(fleetPrunePlan, isSelected);
  const policy = { ...MANUAL_POLICY, obeysWindows };
  const { evaluations, held, handovers, unreachable, observable } = await planNodes(ctx, {
    headStart,
    snapshot,
    names: (stacks.length > 0 ? stacks : declared).filter(isSelected),
    outgoing: {
      pruned: prune ? listUnguarded(selectedPrunePlan) : [],
      undeclared: listUndeclared(snapshot.fleet, inventory),
      // `--without-data` lets a stack leave its data behind only if the command names that stack.
      startsEmpty: withoutData ? stacks : [],
      acceptsLoss: acceptsLoss ? stacks : [],
    },
    policy,
    withoutData,
    updates: followsLocalTags ? 'manual' : 'automatic',
  });
  const isReachable = (name: string): boolean => !unreachable.has(getNodeName(name)) || observable.has(name);
  const prunePlan = narrowPrunePlan(selectedPrunePlan, isReachable);
  const { work, waiting } = selectWork(ctx, evaluations, held, policy);
  const layers = orderStacks(snapshot.fleet.stacks, work);
  const digest = work.length > 0 ? planDeploy(work, layers, ctx.deps.settings.concurrency).digest : '';
  const uninstallHooks = await previewUninstallHooks(ctx, prunePlan);
  const { signal } = new AbortController();
  const previews = work.map(async (one) => [one.name, await previewHooksWithStops(ctx, one, signal)] as const);
  const hooks = new Map([...(await Promise.all(previews)), ...uninstallHooks.hooks]);
  return {
    snapshot,
    policy,
    evaluations,
    work,
    waiting,
    held,
    interrupted: new Map(
      [...describeInterrupted(ctx, stacks)].filter(([name]) => isSelected(name) && isReachable(name)),
    ),
    unreachable,
    unknown: [
      ...evaluations.filter(({ kind }) => kind !== 'invalid').map(({ name }) => name),
      ...selectedPrunePlan.removable.map(({ stack }) => stack),
    ].filter((name) => !isReachable(name)),
    dormant:
      stacks.length > 0
        ? []
        : declared.filter((name) => isSelected(name) && findDormantHold(ctx.deps, snapshot.fleet, name)).sort(),
    acceptsLoss: acceptsLoss && stacks.length > 0,
    hooks,
    lostHooks: uninstallHooks.lost,
    rejection,
    layers,
    prunePlan,
    byRequest: listRequestStacks(ctx.deps, snapshot.fleet).map(({ stack }) => stack),
    handovers,
    digest,
    dropped: work.filter(dropsUpdate).map(({ name }) => name),
    ...(await describeClosedWindows(ctx, snapshot, work, prune ? prunePlan.removable : [])),
    ...(await describeRollbacks(ctx, snapshot, evaluations)),
  };
}

async function describeRollbacks(
  ctx: OperationContext,
  { fleet, revision: { commit } }: FleetSnapshot,
  evaluations: readonly StackEvaluation[],
): Promise<Pick<PlanView, 'rollbacks'>> {
  const rollbacks: Record<string, PlannedRollback> = {};
  for (const { name, snapshot, rolledBackFrom } of evaluations.flatMap((one) => getEvaluatedStack(one) ?? [])) {
    if (!rolledBackFrom) continue;
    const { isHeld = false, hasFix = false } = rolledBackFrom;
    // The search for a stack's last change passes over the commits that change only jobs.
    const isJobOnly = ctx.deps.state.stack.rollbacks.get(name)?.jobs !== undefined;
    const change = await (isJobOnly ? summarizeCommit(ctx.deps, commit) : findLastChange(ctx, fleet, name, commit));
    const waiting = { id: change?.id ?? commit, subject: change?.subject ?? '' };
    const to = snapshot.revision.commit;
    const commitId = findVersionCommit(ctx.deps, name, to);
    const restored = findRestoredVersion(ctx.deps.state, commitId);
    rollbacks[name] = {
      to,
      ...(commitId !== to && { commitId }),
      ...(restored && { restored }),
      waiting,
      isHeld,
      hasFix,
    };
  }
  return Object.keys(rollbacks).length > 0 ? { rollbacks } : {};
}

async function describeClosedWindows(
  ctx: OperationContext,
  { fleet }: FleetSnapshot,
  work: PlanView['work'],
  removable: PrunePlan['removable'],
): Promise<Pick<PlanView, 'closedWindows'>> {
  const updates = work.filter(({ diff }) => diff.situation !== 'drift');
  const windows = new Map(updates.map((evaluated) => [evaluated.name, listDeployWindows(ctx.deps, evaluated)]));
  for (const applied of removable) windows.set(applied.stack, await listRemovalWindows(ctx, fleet, applied));
  const closed = [...windows].flatMap(([stack, list]) => {
    const description = describeClosedWindow(list, ctx.deps.clock.nowMs());
    return description === null ? [] : [[stack, description] as const];
  });
  return closed.length > 0 ? { closedWindows: Object.fromEntries(closed) } : {};
}

function assertNodeKnown(
  ctx: OperationContext,
  node: string,
  declared: readonly string[],
  stacks: readonly string[],
): void {
  if (!declared.some((name) => getNodeName(name) === node)) requireNode(ctx, node);
  const other = stacks.find((name) => getNodeName(name) !== node);
  if (other !== undefined)
    throw new Fault('USAGE', `stack ${other} runs on node ${getNodeName(other)}, not on ${node}`);
}

function describeInterrupted(
  ctx: OperationContext,
  selected: readonly string[],
): ReadonlyMap<string, readonly string[]> {
  const interrupted = listInterruptedStacks(ctx).filter(
    (name) => (selected.length === 0 || selected.includes(name)) && !isLocked(ctx.deps, name),
  );
  const describe = (name: string): readonly string[] => [
    ...describeUnfinishedWork(ctx, name),
    ...(areClientHooksDue(ctx.deps, name) ? ['post_restore is due, because a provider was restored'] : []),
  ];
  return new Map(interrupted.sort().map((name) => [name, describe(name)]));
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

export function baseDeployOptions(
  ctx: OperationContext,
  view: PlanView,
): Pick<DeployOptions, 'ctx' | 'layers' | 'policy'> {
  return { ctx, layers: view.layers, policy: view.policy };
}
