// Deploys one or more stacks: makes the running state match the desired state, without touching their data.

import type { Fault } from '../../core/fault.ts';
import { listRequiredStacks } from '../../core/plan/dependencies.ts';
import type { KeptLog } from '../../core/status/event.ts';
import type { RunCause } from '../../core/status/run-cause.ts';
import { Plan } from '../../engine/plan.ts';
import { endRemedyTurn } from '../guards/remedy-turn.ts';
import { isHalfDeployed } from '../guards/unsettled-states.ts';
import { type StackAccess, withStackAccess } from '../guards/with-stack-run.ts';
import { determineDeployOperation } from '../hooks/due-phases.ts';
import { restoreStoppedServices } from '../hooks/stopped-services.ts';
import { isSuspended } from '../hooks/supersede.ts';
import { overtakesJobs } from '../jobs/wait-for-jobs.ts';
import { findDeployCauses } from '../reconcile/deploy-causes.ts';
import { canDoWithDeployed } from '../reconcile/outages.ts';
import { getGuardedOperation } from '../reconcile/remedies.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';
import { hideKeptSecrets } from '../resolve/kept-secrets.ts';
import { toDeployFault } from './deploy-faults.ts';
import { DeployHistory } from './deploy-history.ts';
import type { DeployOptions, DeployOutcome } from './deploy-options.ts';
import { planDeploy } from './deploy-plan.ts';
import type { DeployRun } from './deploy-run.ts';
import { executePlan } from './execute-plan.ts';
import { readProblemLog } from './failure-log.ts';
import { trackPredecessors } from './predecessors.ts';
import { reportDeploySteps } from './report-steps.ts';
import { revertProjectFiles } from './revert-files.ts';
import { DeployScheduler } from './scheduler.ts';
import { deploySteps } from './steps/registry.ts';

/** Throws DeclinedError or LOCK_HELD. Failures and cancellations of single stacks are returned in the outcome. */
export async function deploy(options: DeployOptions): Promise<DeployOutcome> {
  const isNested = options.isNested || options.operation === 'restore';
  const entries = (options.dryRun ? [] : options.stacks).map(
    (evaluated): StackAccess => ({
      operation: isNested ? 'deploy-step' : getGuardedOperation(evaluated),
      stack: evaluated.name,
      ignoresJobs: overtakesJobs(options.ctx.deps, evaluated),
    }),
  );
  return withStackAccess(options.ctx.deps, entries, { signal: options.signal, outermost: !isNested }, (signal) => {
    for (const { stack, operation } of entries) if (operation !== 'heal') endRemedyTurn(options.ctx.deps, stack);
    return runDeploy({ ...options, signal, isNested });
  });
}

async function runDeploy(options: DeployOptions): Promise<DeployOutcome> {
  const { ctx, stacks, layers } = options;
  const { deps } = ctx;
  // A failure quotes the log of a container, which may still have an earlier value.
  if (!options.dryRun) for (const { name } of stacks) await hideKeptSecrets(ctx.forStack(name).deps, name);
  const history = new DeployHistory(options, await readReplacedLogs(options), await findCauses(options));
  const plan = planDeploy(stacks, layers, deps.settings.concurrency);
  const predecessors = trackPredecessors(options);
  const reports = reportDeploySteps(deps, options.controller?.worker);
  const run = createRun(options);
  const steps = deploySteps(run, {
    ...options,
    acquireWorker: reports.acquireWorker,
    uninstallPredecessors: predecessors.uninstall,
    recordHook: (stack, hook) => history.addHook(stack, hook),
  });
  try {
    await executePlan(Plan.fromData(plan.data, { steps }), options, {
      id: history.id,
      schedule: run.scheduler.schedule,
      observer: reports.observer,
      beforeFirstStep: (stack) => history.begin(run, stack),
      afterLastStep: (stack, error) => history.end(run, stack, error),
    });
  } catch (error) {
    history.rethrowUnlessReported(error);
  } finally {
    await cleanUpFailures(run, history, options);
  }
  return { ...history.toOutcome(), removed: predecessors.removed };
}

const createRun = ({
  ctx,
  stacks,
  isNested = false,
  rehearsalArchive,
  stop,
  controller,
}: DeployOptions): DeployRun => ({
  deps: ctx.deps,
  ctx,
  stacks: new Map(stacks.map((evaluated) => [evaluated.name, evaluated])),
  scheduler: new DeployScheduler(ctx.deps.settings.concurrency),
  startedAtMs: ctx.deps.clock.nowMs(),
  isNested,
  rehearsalArchive,
  stop,
  controller,
});

/**
 * Reads the log of each release that a rollback replaces. If it crashed after its deploy, or that deploy was cut short,
 * no failed run holds its log.
 */
async function readReplacedLogs({ ctx, stacks, dryRun }: DeployOptions): Promise<ReadonlyMap<string, KeptLog | null>> {
  const logs = new Map<string, KeptLog | null>();
  for (const evaluated of dryRun ? [] : stacks)
    if (determineDeployOperation(evaluated, evaluated.attempt) === 'rollback' && !evaluated.attempt?.lastFault)
      logs.set(evaluated.name, await readProblemLog(ctx, evaluated));
  return logs;
}

/** A deploy that is nested is a step of a restore or an upgrade. Nobody asks why a temporary copy was deployed. */
async function findCauses(options: DeployOptions): Promise<ReadonlyMap<string, readonly RunCause[]>> {
  const { ctx, stacks, dryRun, isNested, operation } = options;
  const causes = new Map<string, readonly RunCause[]>();
  for (const evaluated of dryRun || ctx.deps.isCopy ? [] : stacks)
    causes.set(evaluated.name, isNested || operation ? [{ kind: 'request' }] : await findDeployCauses(ctx, evaluated));
  return causes;
}

/** The logs are read first, because returning to the old version may remove the containers that have them. */
async function cleanUpFailures(run: DeployRun, history: DeployHistory, options: DeployOptions): Promise<void> {
  await history.keepFailureLogs(run);
  // After a restore, the project files are not reverted here: a restore uses other folders and does its own rollback.
  if (options.dryRun || options.operation === 'restore') return;
  for (const [stack, fault] of history.failures) await returnToOldVersion(run, stack, fault);
}

/** Gives the old version its files back, and then starts what was stopped for the update. It never throws. */
async function returnToOldVersion(run: DeployRun, stack: string, fault: Fault): Promise<void> {
  // Even the warning event may fail to be stored, as on a full disk. This must not hide the deploy's own error.
  await revertProjectFiles(run, stack).catch(() => {});
  const evaluated = run.stacks.get(stack);
  try {
    // After a cancellation, the services stay stopped for the next deploy to finish, unless the stack is suspended.
    if (evaluated && (fault.code !== 'CANCELLED' || isSuspended(run.ctx, evaluated.stack)))
      await restoreStoppedServices(run.ctx, evaluated);
  } catch {
    // Even the warning event about a failed restart could not be stored, as on a full disk. This must not hide the
    // deploy's own error.
  }
}

/**
 * Like `deploy`, but skips only the stacks that depend on a failed one. A failed layer ends its plan, so the
 * independent stacks of later layers are deployed in a new plan.
 */
export async function deployUnblocked(options: DeployOptions): Promise<DeployOutcome> {
  let combined = await deploy(options);
  for (;;) {
    const unblocked = combined.failures.size === 0 ? [] : listUnblocked(options, combined);
    if (unblocked.length === 0 || options.stop?.aborted || options.signal?.aborted) return combined;
    const names = new Set(unblocked.map((evaluated) => evaluated.name));
    let next: DeployOutcome;
    try {
      next = await deploy({ ...options, stacks: unblocked });
    } catch (error) {
      // Still report the deploys that have completed.
      const fault = toDeployFault(error);
      return {
        ...combined,
        failures: new Map([...combined.failures, ...unblocked.map((evaluated) => [evaluated.name, fault] as const)]),
      };
    }
    combined = {
      runs: [...combined.runs, ...next.runs],
      failures: new Map([...combined.failures, ...next.failures]),
      notStarted: [...combined.notStarted.filter((name) => !names.has(name)), ...next.notStarted],
      removed: [...combined.removed, ...next.removed],
    };
  }
}

/**
 * Lists the skipped stacks that do not depend, directly or indirectly, on a failed stack. The fix of a stack that is
 * down only needs its dependencies to work.
 */
function listUnblocked(
  { stacks, ctx: { deps } }: DeployOptions,
  { failures, notStarted: notBegun }: DeployOutcome,
): readonly EvaluatedStack[] {
  const blocked = new Set(failures.keys());
  const waiting = stacks.filter((evaluated) => notBegun.includes(evaluated.name) && !blocked.has(evaluated.name));
  const isHeldOnly = (dependent: EvaluatedStack, provider: string): boolean =>
    !isHalfDeployed(deps, provider) && canDoWithDeployed(deps, dependent, provider);
  // A dependency chain is no longer than the list, so this many rounds reach all of it.
  for (const _round of waiting)
    for (const evaluated of waiting)
      if (listRequiredStacks(evaluated.dependencies).some((name) => blocked.has(name) && !isHeldOnly(evaluated, name)))
        blocked.add(evaluated.name);
  return waiting.filter((evaluated) => !blocked.has(evaluated.name));
}
