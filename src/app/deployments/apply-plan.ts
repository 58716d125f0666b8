// Executes a plan in this process.

import { asFault, Fault } from '../../core/fault.ts';
import { formatVersionId } from '../../core/state/revision.ts';
import { getNodeName } from '../../core/state/stack-id.ts';
import type { RunRecord } from '../../core/status/event.ts';
import { isAncestryFault } from '../../core/status/rejection.ts';
import type { OperationContext } from '../../operations/context.ts';
import { removeUnusedImages } from '../../operations/deploy/collect-images.ts';
import { deploy, deployUnblocked } from '../../operations/deploy/deploy.ts';
import type { DeployOptions, DeployOutcome } from '../../operations/deploy/deploy-options.ts';
import { listRunningJobs } from '../../operations/guards/blocking-states.ts';
import { overtakesJobs, stopCorrectedJobs, waitForJobs } from '../../operations/jobs/wait-for-jobs.ts';
import { listUnguarded, publishUninstalled, uninstallUndeclared } from '../../operations/lifecycle/prune.ts';
import { stopReachableCopies } from '../../operations/lifecycle/replaced-copies.ts';
import { formatResumedPhase, resumeInterruptedWork } from '../../operations/lifecycle/resume-interrupted.ts';
import { bindRestoreHolds, endBoundHold } from '../../operations/reconcile/bound-holds.ts';
import { checkPages } from '../../operations/reconcile/check-pages.ts';
import type { Handover } from '../../operations/reconcile/handover.ts';
import { observeAgain } from '../../operations/reconcile/observe-again.ts';
import type { EvaluatedStack } from '../../operations/resolve/evaluated-stack.ts';
import { acceptRevision } from '../../operations/source/accept-revision.ts';
import { recordAcceptedFiles } from '../../operations/source/file-roles.ts';
import { findLastChange } from '../../operations/source/last-change.ts';
import { toNodeFault } from '../nodes/node-fault.ts';
import { findFollowUpWork } from './follow-up.ts';
import { makeWayForRemedies } from './make-way.ts';
import { baseDeployOptions, type PlanView } from './plan.ts';
import {
  finishDeploy,
  getUndeployedOutcome,
  updateIdleStatuses,
  updateStatus,
  updateWaitingStatuses,
} from './record-status.ts';
import { findHolds, selectWork } from './select-work.ts';

/**
 * Deploys the plan's stacks, prunes those that have left git unless the prune guard holds them back, and updates the
 * stacks' conditions as the controller does. Throws HISTORY_REWRITTEN or LOCK_HELD before changing anything. Errors of
 * single stacks are returned in `failures`.
 */
export async function applyPlan(
  ctx: OperationContext,
  view: PlanView,
  {
    withoutData = false,
    note = () => {},
    ...options
  }: Pick<DeployOptions, 'signal' | 'stop' | 'progress' | 'trigger'> & {
    readonly prune: boolean;
    /** Receives progress from outside the deploy, such as resumed hooks and rollbacks. */
    readonly note?: (line: string) => void;
    readonly withoutData?: boolean;
  },
): Promise<{
  readonly outcome: DeployOutcome | null;
  readonly removed: readonly RunRecord[];
  /** The stacks that have left git but keep running, because the stack that replaces them was not deployed. */
  readonly kept: readonly Handover[];
  readonly failures: ReadonlyMap<string, Fault>;
}> {
  if (view.rejection) throw view.rejection;
  const signal = options.signal ?? new AbortController().signal;
  const stop = options.stop ?? signal;
  // `acceptSnapshot` refuses a stale plan. It comes first, so that such a plan cannot stop the job of a newer commit.
  if (listRunningJobs(ctx.deps).length > 0) await acceptSnapshot(ctx, view);
  for (const planned of view.work) stopCorrectedJobs(ctx.deps, planned);
  const outgoing = options.prune ? listUnguarded(view.prunePlan) : [];
  const waiting = [
    ...view.work.flatMap((planned) => (overtakesJobs(ctx.deps, planned) ? [] : planned.name)),
    ...outgoing.map(({ stack }) => stack),
  ];
  // Another process may accept a newer commit during this wait, which makes the plan stale, so `acceptSnapshot` runs
  // again afterwards.
  const endTurn = await waitForJobs(ctx, waiting, { signal: stop, note });
  await acceptSnapshot(ctx, view);
  for (const stack of await stopReachableCopies(ctx, signal))
    note(`stopped ${stack}, which a stack on another node has replaced`);
  // A stack may have been suspended since the plan was shown.
  const held = await findHolds(ctx, view.evaluations, view.snapshot, withoutData);
  const due = view.work.filter((planned) => !held.has(planned.name));
  const work = await makeWayForRemedies(ctx, due, { signal: stop, note });
  await updateIdleStatuses(ctx, view, work, held);
  const failures = new Map<string, Fault>();
  const revision = view.snapshot.revision.commit;
  // Deploys and uninstalls resume their own interrupted hooks, because their result depends on them.
  const selfRecovering = new Set([...work.map((entry) => entry.name), ...outgoing.map((entry) => entry.stack)]);
  const recoverStacks = async (names: readonly string[]): Promise<void> => {
    await Promise.all(names.map((name) => recoverStack(ctx, name, view, failures, note, options)));
  };
  await recoverStacks([...view.interrupted.keys()].filter((name) => !selfRecovering.has(name)));
  let outcome: DeployOutcome | null = null;
  if (work.length > 0) {
    outcome = await deployUnblocked({
      ...baseDeployOptions(ctx, view),
      ...options,
      stacks: view.acceptsLoss ? work.map((planned) => ({ ...planned, acceptsLoss: true })) : work,
      outgoing,
    });
    for (const [name, fault] of outcome.failures) failures.set(name, fault);
    for (const { stack } of outcome.removed) publishUninstalled(ctx.deps, stack, revision);
    const notStarted = new Set(outcome.notStarted);
    // The stacks are finished in parallel, because the observer merges concurrent reads of one node's engine.
    const toRollBack = await Promise.all(
      work
        .filter(({ name }) => !notStarted.has(name))
        .map(async (planned) => {
          const concluded = await finishDeploy(ctx, planned, failures.get(planned.name) ?? null, view.snapshot);
          // A deploy window may have closed during the update's rehearsal.
          const wait =
            concluded?.outcome.kind === 'superseded' &&
            selectWork(ctx, [planned], held, view.policy).waiting.get(planned.name);
          if (wait) updateStatus(ctx, planned.name, planned, view.snapshot, wait);
          // The conclusion may add why the stack is not rolled back.
          if (concluded?.outcome.kind === 'failed' && concluded.outcome.fault instanceof Fault)
            failures.set(planned.name, concluded.outcome.fault);
          if (concluded?.rollbackFault)
            note(`${planned.name}: cannot be rolled back: ${concluded.rollbackFault.message}`);
          return concluded?.next === 'roll-back' ? planned : [];
        }),
    );
    for (const planned of toRollBack.flat())
      await rollBack(ctx.forStack(planned.name), planned, view, note, options).catch((error: unknown) =>
        note(`${planned.name}: cannot be rolled back: ${toNodeFault(ctx, error).message}`),
      );
  }
  await recoverStacks((outcome?.notStarted ?? []).filter((name) => view.interrupted.has(name)));
  if (outcome) await updateWaitingStatuses(ctx, view, outcome, failures);
  const kept: Handover[] = [];
  const deployed = new Set(outcome?.runs.filter((run) => run.outcome === 'succeeded').map((run) => run.stack));
  const pruned = await uninstallUndeclared(ctx, outgoing, {
    trigger: options.trigger,
    revision,
    signal,
    stop: options.stop,
    // A stack that has left git keeps running if the stack that replaces it was not deployed.
    shouldKeep: ({ stack }) => {
      const handover = view.handovers.find(
        ({ predecessor, successor }) => predecessor.stack === stack && !deployed.has(successor),
      );
      if (handover) kept.push(handover);
      return handover !== undefined;
    },
  });
  kept.push(
    ...pruned.kept.filter(({ predecessor }) => !kept.some((other) => other.predecessor.stack === predecessor.stack)),
  );
  endTurn();
  for (const [name, fault] of pruned.failures) failures.set(name, fault);
  await recoverStacks(kept.map(({ predecessor }) => predecessor.stack).filter((name) => view.interrupted.has(name)));
  const removed = [...(outcome?.removed ?? []), ...pruned.removed];
  if (outcome || removed.length > 0) {
    const isSkipped = (name: string): boolean =>
      held.has(name) || view.waiting.has(name) || failures.has(name) || Boolean(outcome?.notStarted.includes(name));
    await followUp(ctx, view, isSkipped, failures, options);
  }
  if (outcome && !options.stop?.aborted)
    await Promise.all(
      [...new Set(work.map(({ name }) => getNodeName(name)))].map((node) =>
        removeUnusedImages(ctx.forNode(node), signal, (line, stack) =>
          note(stack === undefined ? line : `${stack}: ${line}`),
        ),
      ),
    );
  const asking = { signal: stop, isBrief: true };
  for (const problem of await Promise.all(view.evaluations.map(({ name }) => checkPages(ctx, name, asking))))
    if (problem) note(`warning: ${problem}`);
  for (const run of [...(outcome?.runs ?? []), ...removed]) addResumedFailure(run, failures);
  return { outcome, removed, kept, failures };
}

/** A run may succeed after it has resumed a failing hook of other work. That counts, unless it ran the phase again. */
function addResumedFailure({ stack, hooks = [] }: RunRecord, failures: Map<string, Fault>): void {
  const latest = new Map(hooks.map((hook) => [hook.phase, hook]));
  for (const { phase, outcome, message, resumes } of latest.values())
    if (resumes && outcome === 'failed' && !failures.has(stack))
      failures.set(
        stack,
        new Fault('HOOK_FAILED', `${phase} of ${stack} failed: ${message}`, { data: { stack, phase, outcome } }),
      );
}

/** Repairs what this apply has changed for other stacks, so that the next plan is empty. */
async function followUp(
  ctx: OperationContext,
  view: PlanView,
  isSkipped: (stack: string) => boolean,
  failures: Map<string, Fault>,
  options: Pick<DeployOptions, 'signal' | 'stop' | 'progress' | 'trigger'>,
): Promise<void> {
  const done = new Set<string>();
  // One repair may cause the next. Each stack is repaired at most once, so that a cycle ends.
  while (!options.stop?.aborted && !options.signal?.aborted) {
    // After a failure the engine may be unreachable, and that failure is the one to report.
    const stacks = await findFollowUpWork(
      ctx,
      view,
      (name) => done.has(name) || isSkipped(name),
      (name, fault) => failures.set(name, fault),
    ).catch((error: unknown) => {
      if (failures.size === 0) throw error;
      return [];
    });
    if (stacks.length === 0) return;
    const outcome = await deployUnblocked({ ...baseDeployOptions(ctx, view), ...options, stacks });
    for (const planned of stacks) {
      done.add(planned.name);
      const fault = outcome.failures.get(planned.name) ?? null;
      if (fault) failures.set(planned.name, fault);
      if (!outcome.notStarted.includes(planned.name)) await finishDeploy(ctx, planned, fault, view.snapshot);
    }
  }
}

/** Deploys the automatic rollback that the failed deploy has recorded. The apply still counts as failed. */
async function rollBack(
  ctx: OperationContext,
  planned: EvaluatedStack,
  view: PlanView,
  note: (line: string) => void,
  options: Pick<DeployOptions, 'signal' | 'stop' | 'progress'>,
): Promise<void> {
  const index = await ctx.observer.observe([planned.name]);
  const [rolledBack] = await ctx.revisions.evaluate([planned.name], view.snapshot, index);
  if (rolledBack?.kind !== 'evaluated')
    return note(`${planned.name}: cannot be rolled back; run \`windlass plan\` for the reason`);
  const { failures } = await deploy({
    ...baseDeployOptions(ctx, view),
    ...options,
    stacks: [rolledBack],
    trigger: 'rollback',
  });
  const failed = failures.get(planned.name);
  await finishDeploy(ctx, rolledBack, failed ?? null, view.snapshot);
  if (failed) return note(`${planned.name}: the rollback failed too: ${failed.message}`);
  const { fleet, revision } = rolledBack.snapshot;
  const change = await findLastChange(ctx, fleet, planned.name, revision.commit);
  note(`${planned.name}: rolled back to ${formatVersionId(change?.id ?? revision.commit, change?.restored)}`);
}

/**
 * Resumes interrupted hooks and restores replica counts, even for a stack that is not deployed now, such as a
 * suspended one.
 */
async function recoverStack(
  ctx: OperationContext,
  name: string,
  view: PlanView,
  failures: Map<string, Fault>,
  note: (line: string) => void,
  { signal = new AbortController().signal, stop }: Pick<DeployOptions, 'signal' | 'stop'>,
): Promise<void> {
  if (stop?.aborted || signal.aborted) return;
  const log = (line: string): void => note(`${name}: ${line}`);
  let fault: Fault | undefined;
  try {
    await resumeInterruptedWork(ctx, name, {
      signal,
      note: log,
      newest: () => view.snapshot,
      onResumed: (phase) => {
        log(`${formatResumedPhase(phase)}${phase.fault ? `: ${phase.fault.message}` : ''}`);
        if (phase.isUnreportedFailure && phase.fault) failures.set(name, phase.fault);
      },
    });
  } catch (error) {
    fault = asFault(error, 'HOOK_FAILED');
    // A running process has locked the stack since the plan was made.
    if (fault.code === 'LOCK_HELD') return;
    failures.set(name, fault);
    if (fault.code === 'CANCELLED') return;
  }
  const evaluation = view.evaluations.find((candidate) => candidate.name === name);
  if (evaluation?.kind !== 'evaluated') return;
  try {
    const evaluated = await observeAgain(ctx, evaluation);
    updateStatus(
      ctx,
      evaluated.name,
      evaluated,
      view.snapshot,
      fault ? { kind: 'failed', fault } : getUndeployedOutcome(ctx, evaluated, view),
    );
  } catch (error) {
    // The hook's error takes precedence. Neither error stops the other stacks.
    if (!fault) failures.set(name, asFault(error, 'ENGINE_REFUSED'));
  }
}

async function acceptSnapshot(ctx: OperationContext, { snapshot, evaluations }: PlanView): Promise<void> {
  await acceptRevision(ctx.deps, snapshot.revision.commit);
  recordAcceptedFiles(ctx.deps, snapshot.fleet);
  bindRestoreHolds(ctx.deps, snapshot);
  for (const { name, kind } of evaluations) if (kind === 'evaluated') await endBoundHold(ctx, name, snapshot);
}

/** Accepts a commit that needs no deploy, so that its other settings, such as those for backups, take effect. */
export async function acceptWithoutDeploy(ctx: OperationContext, view: PlanView): Promise<void> {
  if (view.rejection) throw view.rejection;
  try {
    await acceptSnapshot(ctx, view);
  } catch (error) {
    // Another process has accepted a newer commit in the meantime.
    if (error instanceof Fault && (error.code === 'PLAN_STALE' || isAncestryFault(error))) return;
    throw error;
  }
  await updateIdleStatuses(ctx, view, [], view.held);
}
