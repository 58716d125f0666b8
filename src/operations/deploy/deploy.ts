// Deploys one or more stacks: makes the running state match the desired state, without touching their data.

import type { Semaphore } from '../../core/async/concurrency.ts';
import { createSupersededFault } from '../../core/async/superseded.ts';
import { asFault, Fault } from '../../core/fault.ts';
import { listOwedPhases } from '../../core/hook/owed-phases.ts';
import { readAppliedImages } from '../../core/images/pins.ts';
import { listRequiredStacks } from '../../core/plan/dependencies.ts';
import { formatChange } from '../../core/plan/format.ts';
import { type Applied, type Attempt, listStoppedServices } from '../../core/state/applied.ts';
import { getNodeName } from '../../core/state/stack-id.ts';
import type { KeptLog, RunRecord } from '../../core/status/event.ts';
import { isOutageCode } from '../../core/status/fault-reason.ts';
import { DeadlineError } from '../../engine/deadline.ts';
import { CancelledError } from '../../engine/fan-out.ts';
import { JournalError } from '../../engine/journal.ts';
import { multiplex, type Observer } from '../../engine/observer.ts';
import { DeclinedError, execWithConfirm } from '../../engine/pipeline.ts';
import { Plan } from '../../engine/plan.ts';
import { attempts } from '../../state/attempts.ts';
import { filterByNode, isInInventory, markInstalling } from '../../state/inventory.ts';
import type { OperationContext } from '../context.ts';
import { endRemedyTurn } from '../guards/remedy-turn.ts';
import { RunRecorder } from '../guards/run-recorder.ts';
import { isHalfDeployed } from '../guards/unsettled-states.ts';
import { type StackAccess, withStackAccess } from '../guards/with-stack-run.ts';
import { determineDeployOperation, listCompletedPhases } from '../hooks/due-phases.ts';
import { restoreStoppedServices } from '../hooks/stopped-services.ts';
import { isSuspended } from '../hooks/supersede.ts';
import { getAttemptTarget, hasImageUpdates, isAttemptOf } from '../images/stack-images.ts';
import { overtakesJobs } from '../jobs/wait-for-jobs.ts';
import { uninstall } from '../lifecycle/uninstall.ts';
import { observeAllContainers } from '../nodes/all-containers.ts';
import { findHandovers } from '../reconcile/handover.ts';
import { canDoWithDeployed } from '../reconcile/outages.ts';
import { getGuardedOperation } from '../reconcile/remedies.ts';
import { type EvaluatedStack, getDeployKind } from '../resolve/evaluated-stack.ts';
import { hideKeptSecrets } from '../resolve/kept-secrets.ts';
import { expireAcceptedFiles, recordFileRoles } from '../source/file-roles.ts';
import { assertTasksHoldNoData } from '../storage/task-volumes.ts';
import { storeWatchUpdate } from '../storage/vanished-data.ts';
import { planDeploy } from './deploy-plan.ts';
import type { DeployRun } from './deploy-run.ts';
import { withRollbackHint } from './failed-one-shots.ts';
import { findFailedCommand, getFaultLog, readFailureLog, readProblemLog, withLog } from './failure-log.ts';
import { reportDeploySteps } from './report-steps.ts';
import { revertProjectFiles } from './revert-files.ts';
import { hasChangedNothing } from './rollback-target.ts';
import { DeployScheduler } from './scheduler.ts';
import { describeSkip, endSkip } from './skipped-rehearsal.ts';
import { buildAppliedRecord } from './steps/record.ts';
import { deploySteps } from './steps/registry.ts';

export interface DeployOptions {
  readonly ctx: OperationContext;
  readonly stacks: readonly EvaluatedStack[];
  readonly layers: readonly (readonly string[])[];
  /** What started the deploy, for the run history: `cli`, `push`, `schedule` and so on. */
  readonly trigger: string;
  /**
   * Overrides the operation name in the history, which otherwise follows from the diff. The stored attempt still
   * selects the hooks.
   */
  readonly operation?: 'restore';
  /**
   * Set if the caller holds the stack's lease and has checked that nothing blocks the deploy, as a restore always has.
   */
  readonly isNested?: boolean;
  readonly upgradeDatabases?: DeployRun['upgradeDatabases'];
  readonly clients?: DeployRun['clients'];
  readonly signal?: AbortSignal;
  /** Requests a graceful stop: running steps finish, and no new ones start. */
  readonly stop?: AbortSignal;
  readonly progress?: Observer;
  readonly confirm?: () => Promise<boolean> | boolean;
  readonly preview?: (text: string) => void;
  readonly dryRun?: boolean;
  readonly worker?: Semaphore;
  readonly superseded?: DeployRun['superseded'];
  readonly policy?: DeployRun['policy'];
  readonly collectFacts?: DeployRun['collectFacts'];
  readonly getNewest?: DeployRun['getNewest'];
  readonly interruptedHooks?: DeployRun['interruptedHooks'];
  /** The stacks to be pruned. One whose port or name is taken over is uninstalled just before its successor starts. */
  readonly outgoing?: readonly Applied[];
}

export interface DeployOutcome {
  readonly digest: string;
  readonly runs: readonly RunRecord[];
  /** The error of each stack that failed. */
  readonly failures: ReadonlyMap<string, Fault>;
  /** The stacks that were skipped after a stop or a failure in an earlier layer. */
  readonly notStarted: readonly string[];
  /** The uninstalls that freed a port or container name for this deploy. */
  readonly removed: readonly RunRecord[];
}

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

async function runDeploy(options: DeployOptions & Pick<DeployRun, 'isNested'>): Promise<DeployOutcome> {
  const { ctx, stacks } = options;
  const { deps } = ctx;
  const { store, clock } = deps;
  // A failure quotes the log of a container, which may still have an earlier value.
  if (!options.dryRun) for (const { name } of stacks) await hideKeptSecrets(deps, name);
  // Save the log of the release that a rollback replaces. If it crashed after its deploy, or that deploy was cut short,
  // no failed run holds its log.
  const replacedLogs = new Map<string, KeptLog | null>();
  for (const evaluated of options.dryRun ? [] : stacks)
    if (determineDeployOperation(evaluated, evaluated.attempt) === 'rollback' && !evaluated.attempt?.lastFault)
      replacedLogs.set(evaluated.name, await readProblemLog(ctx, evaluated));
  const plan = planDeploy(stacks, options.layers, deps.settings.concurrency);
  const removed: RunRecord[] = [];
  const removing = new Map<string, Promise<void>>();
  const id = clock.id();
  const planned = new Map(stacks.map((evaluated) => [evaluated.name, evaluated]));
  const steps = reportDeploySteps(deps, options.worker);
  const run: DeployRun = {
    id,
    startedAtMs: clock.nowMs(),
    deps,
    ctx,
    stacks: new Map(planned),
    scheduler: new DeployScheduler(deps.settings.concurrency),
    worker: steps.worker,
    isNested: options.isNested,
    stop: options.stop,
    policy: options.policy,
    collectFacts: options.collectFacts,
    upgradeDatabases: options.upgradeDatabases,
    clients: options.clients,
    ...(options.superseded ? { superseded: options.superseded } : {}),
    ...(options.getNewest ? { getNewest: options.getNewest } : {}),
    ...(options.interruptedHooks ? { interruptedHooks: options.interruptedHooks } : {}),
    async uninstallPredecessors(evaluated, step) {
      const outgoing = filterByNode(options.outgoing ?? [], getNodeName(evaluated.name));
      if (outgoing.length === 0) return;
      const index = await observeAllContainers(ctx.forStack(evaluated.stack).deps, evaluated.index);
      // Several stacks may take over from the same one, which must be uninstalled only once.
      for (const { predecessor, resource: what } of findHandovers([evaluated], index, outgoing)) {
        let removal = removing.get(predecessor.stack);
        if (!removal && isInInventory(deps, predecessor.stack)) {
          step.note(`uninstalling ${predecessor.stack}: it was removed from git and still uses ${what}`);
          removal = assertTasksHoldNoData(ctx, predecessor, `windlass prune ${predecessor.stack}`)
            .then(() => uninstall(ctx, predecessor, options.trigger, step.signal))
            .then((record) => void removed.push(record));
          removing.set(predecessor.stack, removal);
        }
        await removal;
      }
    },
    recordHook: (stack, hook) => runs.get(stack)?.addHook(hook),
  };
  const failures = new Map<string, Fault>();
  const runs = new Map<string, RunRecorder>();
  const finish = (stack: string, outcome: RunRecord['outcome'], message: string): void => {
    const recorder = runs.get(stack);
    if (!recorder?.isOpen) return;
    // Generated secrets and unchanged builds replace the planned evaluation.
    const evaluated = run.stacks.get(stack);
    if (evaluated)
      recorder.update({
        digest: evaluated.resolved.desired.digest,
        changes: evaluated.diff.changes.map((change) => deps.redact(formatChange(change))),
      });
    recorder.finish(outcome, message);
  };
  const ended = new Set<string>();
  let wasCancelled = false;
  const recorder: Observer = {
    onTargetEnd(_phase, stack, _slot, error) {
      ended.add(stack);
      if (!error) return finish(stack, 'succeeded', runs.has(stack) ? endSkip(deps, planned.get(stack)!) : '');
      const failed = toDeployFault(error, options.trigger === 'rehearsal');
      const { data } = failed;
      const superseded = data['outcome'] === 'superseded';
      const cancelled =
        superseded || options.signal?.aborted || options.stop?.aborted || error instanceof CancelledError;
      const fault = cancelled
        ? superseded
          ? createSupersededFault(typeof data['why'] === 'string' ? data['why'] : undefined)
          : new Fault('CANCELLED', describeCancellation(store.attempt(stack)), { cause: error })
        : withRestoreHint(withRollbackHint(deps, run.stacks.get(stack), failed), store.attempt(stack));
      failures.set(stack, fault);
      const { healthCheck, output } = fault.data;
      if (Array.isArray(output) && output.length > 0) runs.get(stack)?.update({ output: output.map(deps.redact) });
      if (typeof healthCheck === 'string') runs.get(stack)?.update({ healthCheck });
      const log = getFaultLog(fault);
      if (log) runs.get(stack)?.update({ log });
      const attempt = store.attempt(stack);
      if (hasChangedNothing(attempt, fault.code)) runs.get(stack)?.update({ hasChangedNothing: true });
      const message = deps.redact(fault.message);
      // On a full disk either write may fail, so try both.
      try {
        if (!cancelled) attempts(store, stack).fail(fault, message);
      } finally {
        finish(stack, superseded ? 'superseded' : cancelled ? 'cancelled' : 'failed', message);
      }
    },
  };
  try {
    await execWithConfirm(Plan.fromData(plan.data, { steps: deploySteps(run) }), {
      planId: id,
      schedule: run.scheduler.schedule,
      dryRun: options.dryRun ?? false,
      ...(options.signal ? { signal: options.signal } : {}),
      ...(options.stop ? { stop: options.stop } : {}),
      ...(options.confirm ? { confirm: options.confirm } : {}),
      ...(options.preview ? { out: { write: options.preview } } : {}),
      progress: multiplex(recorder, options.dryRun ? undefined : steps.observer, options.progress),
      journal: {
        record: (entry) => {
          // Store the attempt and the run before the stack's first step changes anything.
          const evaluated = run.stacks.get(entry.target);
          if (evaluated && !runs.has(entry.target)) {
            runs.set(entry.target, recordStart(run, evaluated, options));
            const log = replacedLogs.get(entry.target);
            if (log) runs.get(entry.target)?.keepLog(log);
          }
          store.journal({
            run: id,
            phase: entry.phase,
            target: entry.target,
            step: entry.step,
            event: entry.event,
            outcome: entry.outcome,
            atMs: entry.at,
          });
        },
      },
    });
  } catch (error) {
    // Failures of single stacks are returned. Only errors of the whole run are thrown.
    wasCancelled = error instanceof CancelledError && !options.dryRun;
    if (error instanceof DeclinedError || (failures.size === 0 && !wasCancelled)) throw error;
  } finally {
    for (const [stack, fault] of failures) failures.set(stack, await keepFailureLog(run, runs.get(stack), fault));
    // After a restore, the project files are not reverted here: a restore uses other folders and does its own rollback.
    const keepsFiles = options.dryRun || options.operation === 'restore';
    if (!keepsFiles) for (const [stack, fault] of failures) await returnToOldVersion(run, stack, fault);
  }
  const notBegun = options.dryRun ? [] : stacks.map((evaluated) => evaluated.name).filter((name) => !ended.has(name));
  if (wasCancelled)
    for (const name of notBegun) failures.set(name, new Fault('CANCELLED', 'cancelled before the deploy started'));
  return {
    digest: plan.digest,
    runs: [...runs.values()].map(({ record }) => record),
    failures,
    notStarted: notBegun,
    removed,
  };
}

/** Adds the log to a failure that came without one, such as an error of Compose or a timeout. It never throws. */
async function keepFailureLog(run: DeployRun, recorder: RunRecorder | undefined, fault: Fault): Promise<Fault> {
  const evaluated = recorder && run.stacks.get(recorder.record.stack);
  if (!evaluated || getFaultLog(fault) || fault.code === 'CANCELLED' || isOutageCode(fault.code)) return fault;
  try {
    const isTouched = run.deps.store.attempt(evaluated.name)?.touched;
    const log = isTouched ? await readFailureLog(run.ctx, evaluated, findFailedCommand(recorder.record, fault)) : null;
    // The service that the error names may have printed nothing, and another one's log would mislead.
    if (!log || (fault.data['service'] ?? log.service) !== log.service) return fault;
    recorder.keepLog(log);
    return withLog(fault, log);
  } catch {
    // A full disk must not hide the deploy's own error.
    return fault;
  }
}

/** Gives the old version its files back, and then starts what was stopped for the update. It never throws. */
async function returnToOldVersion(run: DeployRun, stack: string, fault: Fault): Promise<void> {
  await revertProjectFiles(run, stack);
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

function describeCancellation(attempt: Attempt | null): string {
  const stopped = attempt?.converged ? [] : listStoppedServices(attempt);
  return `cancelled before the deploy finished${stopped.length > 0 ? `; the next deploy starts ${stopped.join(', ')} again` : ''}`;
}

/**
 * Adds to a failed update's error how to restore the backup from before it, because a rollback cannot undo what a
 * migration did to the data.
 */
function withRestoreHint(fault: Fault, attempt: Attempt | null): Fault {
  if (!attempt || listOwedPhases(attempt).length === 0) return fault;
  const { uncovered = [], excluded: ownExcluded = [], isEmpty } = attempt.backupGaps ?? {};
  const databases = Object.entries(attempt.databaseBackups ?? {});
  const saved = new Map(databases.filter(([, archive]) => archive !== null));
  if (saved.size === 0 && (!attempt.backup || (isEmpty && uncovered.length === 0))) return fault;
  const excluded = [
    ...ownExcluded,
    ...databases.flatMap(([name]) => (saved.has(name) ? [] : `the database in ${name}`)),
  ];
  if (attempt.backup) saved.set(attempt.stack, attempt.backup);
  const stacks = [...saved.keys()].join();
  const request = saved.size > 1 ? `recover --stacks ${stacks}` : `restore ${stacks}`;
  // Give the full archive ID, because a git clone that lacks the controller's status document cannot expand a short
  // one.
  const command = `windlass request ${request} --archive ${[...saved.values()].join()} --reason "undo the failed update"`;
  const exception = excluded.length > 0 ? ` except for ${excluded.join(', ')},` : '';
  // Without an archive of its own, the new version would stay, and migrate the restored rows again.
  const rollback = attempt.backup ? '' : ' roll the stack back, and then';
  const hint =
    uncovered.length > 0
      ? `the backup from before the update lacks ${uncovered.join(', ')}, so it cannot undo the update`
      : `to get the data from before the update back,${exception}${rollback} run \`${command}\``;
  const message = `${fault.message.trimEnd()}; ${hint}`;
  return new Fault(fault.code, message, { data: fault.data, cause: fault });
}

/** Keeps the code of a failed journal write, so that a full disk is not reported as an engine error. */
function toDeployFault(error: unknown, isRehearsal = false): Fault {
  // After an engine error, the gate would try the update on one copy after another, and never give a verdict.
  if (isRehearsal && error instanceof DeadlineError && error.step === 'converge')
    return new Fault('SETTLE_TIMEOUT', "a dependency or one-shot was not ready at the end of the stack's `timeout`");
  if (!(error instanceof JournalError && error.cause instanceof Fault)) return asFault(error, 'ENGINE_REFUSED');
  const { code, data } = error.cause;
  return new Fault(code, error.message, { data, cause: error });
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
      digest: combined.digest,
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

/** Stores the attempt and the run record, so that the intent is on disk before the first mutation. */
function recordStart(
  run: DeployRun,
  evaluated: EvaluatedStack,
  options: Pick<DeployOptions, 'trigger' | 'operation'>,
): RunRecorder {
  const { store, state, clock } = run.deps;
  const digest = evaluated.resolved.desired.digest;
  const before = store.attempt(evaluated.name);
  const isRetry = before !== null && isAttemptOf(before, evaluated);
  const { images } = evaluated;
  const operation = determineDeployOperation(evaluated, before);
  // Forget which `once: revision` hook actions have run when the desired state changes. A new image counts as a change,
  // although the digest stays the same.
  const isNewImage = hasImageUpdates(images) || before?.imageUpdates !== undefined;
  if (!isRetry && operation !== 'heal')
    for (const [id, marker] of state.stack.hookOnceMarkers.entries(`${evaluated.name}/`))
      if (isNewImage || marker.digest !== digest) state.stack.hookOnceMarkers.delete(id);
  storeWatchUpdate(run.deps, evaluated);
  const { origin, fleet } = evaluated.snapshot;
  if (origin === 'git') recordFileRoles(state, fleet, [evaluated.name]);
  if (evaluated.applied === null) markInstalling(state, buildAppliedRecord(run, evaluated, {}));
  if (origin === 'archive' && !evaluated.applied && !evaluated.resolved.desired.sandbox) expireAcceptedFiles(state);
  // If the record of the last deploy lists no images, fill them in from the containers before this deploy replaces
  // those.
  const applied = store.applied(evaluated.name);
  if (applied && !applied.images) store.putApplied({ ...applied, images: readAppliedImages(applied, evaluated.index) });
  attempts(store, evaluated.name).begin({
    target: getAttemptTarget(evaluated),
    operation,
    completedPhases: listCompletedPhases(evaluated, before),
    skipsRehearsal: describeSkip(run.deps, evaluated) !== null,
    nowMs: clock.nowMs(),
  });
  const recorder = new RunRecorder(run.deps, evaluated.name);
  recorder.start({
    id: `${run.id.slice(0, 12)}-${evaluated.name}`,
    operation:
      options.operation ??
      (operation === 'heal' ? getDeployKind(evaluated) : operation === 'rollback' ? 'rollback' : 'deploy'),
    trigger: options.trigger,
    revision: evaluated.snapshot.revision.commit,
    digest,
    changes: evaluated.diff.changes.map((change) => run.deps.redact(formatChange(change))),
  });
  return recorder;
}
