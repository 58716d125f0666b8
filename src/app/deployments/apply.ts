// The sequence of a manual apply: plan, confirm, execute and summarise.

import type { Fault } from '../../core/fault.ts';
import type { RunRecord } from '../../core/status/event.ts';
import { isSameChange } from '../../operations/accepted-stakes.ts';
import type { OperationContext } from '../../operations/context.ts';
import { recordCurrentNeeds } from '../../operations/protection/record-needs.ts';
import type { Handover } from '../../operations/reconcile/handover.ts';
import type { Call, ConfirmedCall, Detailed } from '../call.ts';
import { type AcceptInput, type FoundHold, findHold, isCovered, storeAcceptance } from './accept-hold.ts';
import { acceptWithoutDeploy, applyPlan } from './apply-plan.ts';
import { createPlan, type PlanView } from './plan.ts';
import { hasChanges, hasWork } from './plan-changes.ts';
import { listSkippedStacks, type SkippedStack } from './plan-result.ts';
import { updateBlockedStatuses } from './record-status.ts';
import { revalidatePlan, type SavedPlan } from './saved-plan.ts';
import { runWhenFree, skipRehearsals, withoutRehearsals } from './skip-rehearsal.ts';

export interface ApplyInput {
  /** If empty, the whole fleet is applied. A saved plan has its own list. */
  readonly stacks: readonly string[];
  /** Limits the apply to one node. */
  readonly node?: string | undefined;
  /** Makes the apply fail with PLAN_STALE unless it would do exactly this. */
  readonly saved?: SavedPlan | null;
  /** Also deploys new stacks whose approved restore is pending, and named ones whose data is on another node. */
  readonly withoutData?: boolean;
  /** Deploys the named stacks even if they lose values, settings or what is in their containers. */
  readonly acceptsLoss?: boolean;
  /** Deploys the named stacks without rehearsing their updates. */
  readonly skipRehearsal?: boolean;
  /** Uninstalls the stacks that were removed from git. */
  readonly prune: boolean;
}

export interface ApplyResult {
  readonly runs: readonly RunRecord[];
  readonly removed: readonly RunRecord[];
  /**
   * The stacks that have left git but keep running until the stack that replaces them, named in `until`, is deployed.
   * Absent if there was no work.
   */
  readonly kept?: readonly { readonly stack: string; readonly until: string; readonly takes: string }[];
  readonly failures: Readonly<Record<string, Pick<Fault, 'code' | 'message' | 'data'>>>;
  readonly leftOut: Readonly<Record<string, SkippedStack>>;
  /** The rollbacks that the plan found in effect, by stack. Absent if there were none. */
  readonly rollbacks?: NonNullable<PlanView['rollbacks']>;
}

export interface ApplySummary {
  readonly deployed: number;
  /** The updates that git had taken back before they changed a container. */
  readonly dropped: number;
  /** The error of each stack that failed, without those that were cancelled. */
  readonly failed: ReadonlyMap<string, Fault>;
  readonly cancelled: number;
  readonly notStarted: number;
  readonly notUninstalled: number;
  readonly postponed: readonly Handover[];
}

export interface ApplyDetails {
  readonly view: PlanView;
  /** Null if there was no work. */
  readonly summary: ApplySummary | null;
}

/** The result is null if the commit is rejected. Nothing has changed then, and the plan holds the reason. */
export async function apply(
  ctx: OperationContext,
  { stacks, node, saved, withoutData = false, acceptsLoss = false, skipRehearsal, prune }: ApplyInput,
  { onPreview, confirm, ...call }: ConfirmedCall<PlanView>,
): Promise<Detailed<ApplyResult | null, ApplyDetails>> {
  const options = { withoutData, prune };
  const flags = { withoutData, acceptLoss: acceptsLoss };
  const holds = await listCoveredHolds(ctx, { ...flags, stacks, node }, call);
  const planned = saved
    ? await revalidatePlan(ctx, saved, options)
    : await createPlan(ctx, stacks, { ...options, node, acceptsLoss });
  const view: PlanView = prune ? planned : { ...planned, prunePlan: { ...planned.prunePlan, removable: [] } };
  onPreview(skipRehearsal ? withoutRehearsals(view) : view);
  if (view.rejection) return { result: null, details: { view, summary: null } };
  const accepted = holds.filter((found) => isPlanned(view, found));
  for (const { stack, hold } of accepted) for (const stake of hold.stakes) call.note(`${stack}: at stake: ${stake}`);
  if (hasChanges(view)) await confirm();
  for (const found of accepted) storeAcceptance(ctx, found, call);
  if (!skipRehearsal || !skipRehearsals(ctx, view, call)) return execute(ctx, view, options, call);
  // A controller whose rehearsal has ended may deploy the commit first, so the plan is made again.
  return runWhenFree(ctx, stacks, call, async () => {
    const { commit } = view.snapshot.revision;
    const rest = await createPlan(ctx, stacks, { ...options, node, acceptsLoss, commit });
    if (!hasWork(rest) && rest.held.size === 0) call.note('the controller has deployed the update');
    return execute(ctx, rest, options, call);
  });
}

/** Plans once without the flags, to learn what they would accept. */
async function listCoveredHolds(
  ctx: OperationContext,
  { stacks, node, ...flags }: AcceptInput & Pick<ApplyInput, 'stacks' | 'node'>,
  { note }: Call,
): Promise<readonly FoundHold[]> {
  if (stacks.length === 0 || !(flags.withoutData || flags.acceptLoss)) return [];
  const { evaluations, held } = await createPlan(ctx, stacks, { node, prune: false });
  return evaluations.flatMap((evaluation) => {
    const found = findHold(ctx, evaluation);
    // A takeover may yet be held after its build, and the flags of this run then cover that.
    if (!found && evaluation.kind === 'evaluated' && evaluation.applied && !held.has(evaluation.name))
      note(`${evaluation.name}: nothing is held, so nothing is accepted beyond this run`);
    return found && isCovered(found, flags) ? found : [];
  });
}

const isPlanned = ({ evaluations }: PlanView, { stack, hold }: FoundHold): boolean =>
  evaluations.some((one) => one.name === stack && one.kind === 'evaluated' && isSameChange(hold, one));

async function execute(
  ctx: OperationContext,
  view: PlanView,
  options: { readonly withoutData: boolean; readonly prune: boolean },
  call: Call,
): Promise<Detailed<ApplyResult, ApplyDetails>> {
  updateBlockedStatuses(ctx, view);
  const undeployed = { leftOut: listSkippedStacks(view), ...(view.rollbacks && { rollbacks: view.rollbacks }) };
  if (!hasWork(view)) {
    await acceptWithoutDeploy(ctx, view);
    await recordCurrentNeeds(ctx);
    return { result: { runs: [], removed: [], failures: {}, ...undeployed }, details: { view, summary: null } };
  }
  const execution = await applyPlan(ctx, view, { ...call, ...options });
  await recordCurrentNeeds(ctx);
  const { outcome, removed, kept, failures } = execution;
  return {
    result: {
      runs: outcome?.runs ?? [],
      removed,
      kept: kept.map(({ predecessor, successor, resource }) => ({
        stack: predecessor.stack,
        until: successor,
        takes: resource,
      })),
      failures: Object.fromEntries(
        [...failures].map(([name, { code, message, data }]) => [name, { code, message, data }]),
      ),
      ...undeployed,
    },
    details: { view, summary: summarise(view, execution) },
  };
}

function summarise(
  { prunePlan, dropped = [] }: PlanView,
  { outcome, removed, kept, failures }: Awaited<ReturnType<typeof applyPlan>>,
): ApplySummary {
  const notStarted = outcome?.notStarted ?? [];
  const handled = new Set([
    ...failures.keys(),
    ...removed.map((run) => run.stack),
    ...kept.map(({ predecessor }) => predecessor.stack),
  ]);
  const succeeded = (outcome?.runs ?? []).filter((run) => run.outcome === 'succeeded');
  const deployed = succeeded.filter(({ stack }) => !dropped.includes(stack)).length;
  return {
    deployed,
    dropped: succeeded.length - deployed,
    failed: new Map([...failures].filter(([, { code }]) => code !== 'CANCELLED')),
    cancelled: [...failures].filter(([name, { code }]) => code === 'CANCELLED' && !notStarted.includes(name)).length,
    notStarted: notStarted.length,
    notUninstalled:
      prunePlan.guard === null ? prunePlan.removable.filter(({ stack }) => !handled.has(stack)).length : 0,
    postponed: kept,
  };
}
