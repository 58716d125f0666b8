// Reconciles one stack: gathers the facts, decides, acts, and records the outcome in the stack's status.
//
// A blocker is other work on the stack, such as a backup or a request. An awaited stack must be deployed before this
// one. A deferral is the reason why the desired revision is not deployed, while the applied one is still healed.

import { Semaphore } from '../core/async/concurrency.ts';
import type { Change } from '../core/diff/change.ts';
import { listProjectContainers } from '../core/diff/containers.ts';
import type { ObservedIndex } from '../core/diff/observed-index.ts';
import { asFault, type Fault } from '../core/fault.ts';
import { listDeclaredDependents } from '../core/spec/fleet-index.ts';
import type { Hold } from '../core/state/applied.ts';
import type { Outcome } from '../core/status/outcome.ts';
import { dropEngineTriggers } from '../core/status/run-cause.ts';
import { findContinuationTime } from '../core/swarm/paused-updates.ts';
import { multiplex, type Observer } from '../engine/observer.ts';
import { concludeDeploy } from '../operations/deploy/conclude-deploy.ts';
import { deploy } from '../operations/deploy/deploy.ts';
import { findRollbackRequester } from '../operations/deploy/rollback.ts';
import { BLOCKING_STATES } from '../operations/guards/blocking-states.ts';
import { findBlocker } from '../operations/guards/find-blocker.ts';
import { cancelForRemedy } from '../operations/guards/make-way.ts';
import { isAttemptOf } from '../operations/images/stack-images.ts';
import { overtakesJobs, stopCorrectedJobs } from '../operations/jobs/wait-for-jobs.ts';
import { listOutgoingStacks, publishUninstalled } from '../operations/lifecycle/prune.ts';
import { listPredecessorWindows } from '../operations/lifecycle/removal-windows.ts';
import { endBoundHold } from '../operations/reconcile/bound-holds.ts';
import { decide, getBlockedOutcome, getHoldOutcome } from '../operations/reconcile/decide.ts';
import { findDormantHold } from '../operations/reconcile/dormant-stacks.ts';
import { HEALS } from '../operations/reconcile/heal-table.ts';
import { isRecorded, needsWork } from '../operations/reconcile/needs-work.ts';
import { observeAgain } from '../operations/reconcile/observe-again.ts';
import { CONTROLLER_POLICY } from '../operations/reconcile/policy.ts';
import { findRemedy, getGuardedOperation, isAutomaticRetry } from '../operations/reconcile/remedies.ts';
import { isRestoredHold } from '../operations/reconcile/request-holds.ts';
import { collectStackFacts, type StackFacts } from '../operations/reconcile/stack-facts.ts';
import { updateHealth } from '../operations/reconcile/update-health.ts';
import { readRollback } from '../operations/reconcile/wanted-version.ts';
import { type EvaluatedStack, getEvaluatedStack, type StackEvaluation } from '../operations/resolve/evaluated-stack.ts';
import { recordRunningInputs } from '../operations/resolve/running-inputs.ts';
import { hideSecretFiles } from '../operations/resolve/secret-files.ts';
import type { FleetSnapshot } from '../operations/source/fleet-reader.ts';
import { storeSync } from '../operations/status/read-summary.ts';
import { isLocked, isLockedExclusively } from '../state/leases.ts';
import { findLastRestart } from '../state/live-runs.ts';
import type { RestoreRecord } from '../state/records/restore.ts';
import { nameRestoredVersions } from '../state/restored-revisions.ts';
import { isQuiescedByBackup, listBackupStops } from '../state/stops.ts';
import { isRepairedSince, listUnfinishedRestores } from '../state/unfinished-restores.ts';
import type { ActiveDeploys } from './active-deploys.ts';
import { ActivityWatch, getLeaseRetryMs } from './activity-watch.ts';
import { type Action, type ActionFacts, type ActivityOutcome, decideAction } from './decide-action.ts';
import type { AwaitedStack, DependencyWaits } from './dependency-waits.ts';
import type { NodeMonitor } from './node-monitor.ts';
import { PartialHealer } from './partial-healer.ts';
import type { ReconcileResult } from './queue.ts';
import type { Recovery } from './recovery.ts';
import type { Resync } from './resync.ts';
import { type NodeScope, RETRY_MS } from './scope.ts';

export interface StackReconcilerParts {
  readonly monitor: NodeMonitor;
  readonly deploys: ActiveDeploys;
  readonly recovery: Recovery;
  readonly resync: Resync;
  readonly dependencyWaits: DependencyWaits;
  /** Called when a stack's first deploy has succeeded. */
  readonly onInstalled: (stack: string) => void;
  readonly progress: ((stack: string) => Observer) | undefined;
}

/** What the stages of one reconcile share. */
interface Reconcile {
  readonly name: string;
  readonly triggers: ReadonlySet<string>;
  /** The triggers as one text, for the log and the history. */
  readonly trigger: string;
  /** The commit that is reconciled. A newer one may arrive meanwhile, and must not be blamed for its errors. */
  readonly commit: string;
  readonly snapshot: FleetSnapshot;
  /** The restores that were unfinished before the engine was observed. The observation may show their partial work. */
  readonly restoring: readonly RestoreRecord[];
  /**
   * Identifies the other work on the stack, such as a backup, before the engine was observed. It comes from
   * `ActivityWatch.mark`. If it changes, the observation is stale.
   */
  readonly activities: string;
  /** When the stack's last restart had ended before the engine was observed, or 0 if it was running. */
  readonly restartedAtMs: number | undefined;
  /** When the stack's rollback was asked for, as known before the evaluation. */
  readonly rollbackAskedAtMs: number | undefined;
  /**
   * Set if the newest revision cannot be deployed, and this reconcile heals the deployed revision instead. The status
   * must go on saying why the newest one is deferred.
   */
  readonly deferral?: Deferral;
}

/** Why the desired revision is not deployed. */
interface Deferral {
  readonly evaluated: EvaluatedStack | null;
  readonly outcome: Outcome;
  readonly commit: string;
}

/** The facts that decide the action, and those that are needed to carry it out. */
interface Facts extends ActionFacts {
  readonly operation: ReturnType<typeof getGuardedOperation>;
  readonly awaited: AwaitedStack | null;
  /** Whether a heal can repair the stack while its deploy is blocked, so that the deploy is not urgent. */
  readonly healsFirst: boolean;
  /** The error of a hook that an earlier process left unfinished. */
  readonly interruptedHook: Fault | null;
}

const DONE: ReconcileResult = { kind: 'done' };

const isAtAppliedState = ({ applied, resolved, diff }: EvaluatedStack): boolean =>
  resolved.desired.digest === applied?.desired.digest && diff.situation !== 'update';

/** Whether the stack needs work, and that work deploys nothing new. */
const needsHealOnly = (evaluated: EvaluatedStack): boolean =>
  needsWork(evaluated) &&
  isRecorded(evaluated, evaluated.applied) &&
  (evaluated.attempt === null || isAttemptOf(evaluated.attempt, evaluated));

export class StackReconciler {
  readonly #scope: NodeScope;
  readonly #parts: StackReconcilerParts;
  readonly #slots: Semaphore;
  readonly #activities: ActivityWatch;
  readonly #partialHealer: PartialHealer;
  /**
   * By stack, the failure whose retry the stack waits for. The status must keep showing that failure while the deployed
   * revision is healed.
   */
  readonly #deferrals = new Map<string, Deferral & { readonly atMs: number }>();

  constructor(scope: NodeScope, parts: StackReconcilerParts) {
    this.#scope = scope;
    this.#parts = parts;
    this.#partialHealer = new PartialHealer(scope, parts.deploys, parts.monitor.awaitingExit);
    this.#activities = new ActivityWatch(scope);
    this.#slots = new Semaphore(scope.deps.settings.concurrency);
  }

  async reconcile(name: string, triggers: ReadonlySet<string>): Promise<ReconcileResult> {
    const { ctx, revision, queue, stop } = this.#scope;
    const { snapshot } = revision;
    const result = await this.#reconcileSnapshot(name, triggers);
    if (!stop.aborted) await storeSync(ctx, name);
    // The resync of a commit that arrived meanwhile may have skipped this stack, because it was busy.
    const isDeclared = revision.snapshot?.fleet.stacks.has(name) || revision.snapshot?.fleet.broken.has(name);
    if (revision.snapshot !== snapshot && isDeclared && !queue.isQueued(name)) queue.add(name, 'new revision');
    return result;
  }

  async #reconcileSnapshot(name: string, triggers: ReadonlySet<string>): Promise<ReconcileResult> {
    const { deps, revision, stop } = this.#scope;
    const { monitor } = this.#parts;
    const { snapshot } = revision;
    if (!snapshot || stop.aborted) return DONE;
    const run: Reconcile = {
      name,
      triggers,
      trigger: [...triggers].join(', '),
      commit: snapshot.revision.commit,
      snapshot,
      restoring: listUnfinishedRestores(deps),
      activities: this.#activities.mark(name),
      restartedAtMs: findLastRestart(deps.store, name)?.endedAtMs,
      rollbackAskedAtMs: readRollback(deps, name)?.request?.atMs,
    };
    this.#activities.queueOnChange(name, run.activities);
    if (this.#scope.queue.isEarly(name)) return this.#healDuringBackoff(run);
    this.#deferrals.delete(name);
    const wasLocked = isLockedExclusively(deps, name);
    const mark = monitor.mark();
    const index = await monitor.observeStack(name);
    if (!index) return DONE;
    const evaluation = await this.#evaluate(run, index);
    if (!evaluation) return DONE;
    // The observation is stale if a backup has restarted the stack since, or if the node has failed.
    if (
      (wasLocked && !isLockedExclusively(deps, name)) ||
      this.#isStale(run) ||
      monitor.isOutdated(index.observed, mark)
    )
      return this.#reconcileSnapshot(name, triggers);
    if (evaluation.kind !== 'evaluated') return this.#reconcileRefused(run, index, evaluation);
    return this.#reconcileDeclared(run, index, evaluation);
  }

  /** Compares the desired revision with the engine. Returns null after an error, which the node's monitor reports. */
  async #evaluate({ name, snapshot }: Reconcile, index: ObservedIndex): Promise<StackEvaluation | null> {
    const { deps, ctx } = this.#scope;
    try {
      // A commit can release a hold, but only the stack's own reconcile deletes that hold. If other code deleted it, a
      // reconcile that still works on the previous commit could deploy what the hold kept out.
      await endBoundHold(ctx, name, snapshot);
      const [evaluation] = await ctx.revisions.evaluate(
        [name],
        snapshot,
        index,
        listOutgoingStacks(deps, snapshot.fleet),
      );
      // A secret file on the node can get a new value without a deploy.
      await hideSecretFiles(ctx.forStack(name).deps, name);
      // The deploys of earlier releases recorded no secrets.
      if (evaluation?.kind === 'evaluated') await recordRunningInputs(ctx.forStack(name).deps, evaluation);
      return evaluation ?? null;
    } catch (error) {
      this.#parts.monitor.reportError(error);
      return null;
    }
  }

  /** Handles a stack whose evaluation rules a deploy out. The error is reported unless something else explains it. */
  async #reconcileRefused(
    run: Reconcile,
    index: ObservedIndex,
    evaluation: Exclude<StackEvaluation, EvaluatedStack>,
  ): Promise<ReconcileResult> {
    const { deps, revision, reporter } = this.#scope;
    const { name, snapshot, triggers } = run;
    if (evaluation.kind === 'refused' && evaluation.stack === null) {
      if (revision.isRequestStack(name)) return reporter.updateStatus(name, null, getBlockedOutcome(evaluation));
      // The stack was removed from git during its reconcile.
      void this.#parts.resync.run(run.trigger);
      return DONE;
    }
    // During a move, git may declare the stack on its new node before the move request has brought it there. Its
    // evaluation then fails only for lack of what the request brings, so the stack is reported as held.
    const arrival = deps.store.applied(name) === null ? BLOCKING_STATES.claim(deps, { stack: name }) : null;
    if (arrival) return reporter.updateStatus(name, null, { kind: 'held', reason: arrival.reason });
    const dormant = findDormantHold(deps, snapshot.fleet, name);
    if (dormant) return reporter.updateStatus(name, null, getHoldOutcome(dormant), run.commit);
    // A restore moves the folders that an evaluation reads, so the error says nothing about the stack.
    const restore = BLOCKING_STATES.restore(deps, { stack: name });
    if (restore) return reporter.updateStatus(name, null, { kind: 'held', reason: restore.reason });
    if (BLOCKING_STATES.restore(deps, { stack: name, restoring: run.restoring }))
      return this.#reconcileSnapshot(name, triggers);
    return this.#defer(run, index, getEvaluatedStack(evaluation), getBlockedOutcome(evaluation));
  }

  /** Reconciles the desired revision, unless a restore or a conflict with another stack keeps that revision out. */
  #reconcileDeclared(run: Reconcile, index: ObservedIndex, evaluation: EvaluatedStack): Promise<ReconcileResult> {
    const { revision } = this.#scope;
    const { resync } = this.#parts;
    const { name, snapshot, triggers } = run;
    // Holds are judged by the stack as git declares it now, whereas a rolled back stack was evaluated at an older
    // commit.
    const declared = { ...evaluation, snapshot, stack: snapshot.fleet.stacks.get(name) ?? evaluation.stack };
    const hold = revision.findHold(declared.stack, run.restoring);
    if (hold && isRestoredHold(hold)) return this.#healRestored(run, declared, hold);
    // After a retry or several triggers, the conflict that the resync found may be out of date.
    const conflict = triggers.size === 1 && !triggers.has('retry') ? resync.findConflict(name) : null;
    if (conflict && evaluation.diff.changes.some((change) => change.repair === 'create'))
      return this.#defer(run, index, evaluation, { kind: 'failed', fault: conflict });
    resync.clearConflict(name);
    return this.#reconcileEvaluated(run, evaluation);
  }

  /** Brings the stack to `evaluated`, which is its desired revision, or its applied one during a deferral. */
  async #reconcileEvaluated(run: Reconcile, evaluated: EvaluatedStack): Promise<ReconcileResult> {
    // A running restart has stopped containers itself, and queues the stack when it ends.
    if (run.restartedAtMs === 0 && isLocked(this.#scope.deps, run.name)) return { kind: 'after', ms: RETRY_MS };
    const predecessorWindows = await listPredecessorWindows(this.#scope.ctx, evaluated, run.snapshot);
    const healsFirst = this.#isUpdateBlocked(run, evaluated) && (await this.#mayHealFirst(evaluated));
    const grace = await this.#partialHealer.trackStops(evaluated);
    if (this.#isStale(run)) return { kind: 'after', ms: 0 };
    // Nothing is awaited between here and the start of the action, so no other reconcile can outdate the facts.
    const facts = { ...this.#gatherFacts(run, evaluated, predecessorWindows, healsFirst), grace };
    return this.#act(run, evaluated, facts, decideAction(facts));
  }

  #gatherFacts(
    run: Reconcile,
    evaluated: EvaluatedStack,
    predecessorWindows: NonNullable<StackFacts['predecessorWindows']>,
    healsFirst: boolean,
  ): Omit<Facts, 'grace'> {
    const { deps } = this.#scope;
    const { recovery, dependencyWaits } = this.#parts;
    const { name, resolved, attempt } = evaluated;
    const { restoring } = run;
    const interruptedHook = recovery.takeInterruptedHookFault(
      name,
      resolved.desired.digest,
      attempt?.operation ?? 'deploy',
    );
    const awaited = dependencyWaits.findAwaited(evaluated);
    const stack = collectStackFacts(deps, evaluated, this.#findHold(run, evaluated, restoring), awaited);
    const operation = stack.isDrift ? getGuardedOperation(evaluated) : 'deploy';
    const ignoresJobs = stack.needsWork && !healsFirst && overtakesJobs(deps, evaluated);
    return {
      stack: { ...stack, predecessorWindows },
      isBackingUp: this.#isBackingUp(evaluated),
      blocker: stack.needsWork ? findBlocker(deps, operation, { stack: name, restoring, ignoresJobs }) : null,
      wasInterrupted: attempt?.lastFault === null,
      operation,
      awaited,
      healsFirst,
      interruptedHook,
    };
  }

  /** During a deferral, only the holds that also forbid a heal count. */
  #findHold({ deferral }: Reconcile, { stack }: EvaluatedStack, restoring?: readonly RestoreRecord[]): Hold | null {
    const { revision } = this.#scope;
    return deferral ? revision.findHealHold(stack, restoring) : revision.findHold(stack, restoring);
  }

  #isUpdateBlocked(run: Reconcile, evaluated: EvaluatedStack): boolean {
    const { name, restoring } = run;
    if (!needsWork(evaluated) || evaluated.diff.situation === 'drift') return false;
    if (this.#findHold(run, evaluated, restoring)) return false;
    return findBlocker(this.#scope.deps, 'deploy', { stack: name, restoring }) !== null;
  }

  /**
   * Whether other work on the stack has changed, or someone has asked for a rollback, since this reconcile began. An
   * evaluation from before a manual rollback would deploy the rejected version once more.
   */
  #isStale({ name, activities, restartedAtMs, rollbackAskedAtMs }: Reconcile): boolean {
    if (findLastRestart(this.#scope.deps.store, name)?.endedAtMs !== restartedAtMs) return true;
    const request = readRollback(this.#scope.deps, name)?.request;
    return this.#activities.mark(name) !== activities || (request !== undefined && request.atMs !== rollbackAskedAtMs);
  }

  #isBackingUp(evaluated: EvaluatedStack): boolean {
    const { deps, ctx } = this.#scope;
    const { name, index, resolved, diff } = evaluated;
    if (!isAtAppliedState(evaluated) || getGuardedOperation(evaluated) === 'revert') return false;
    if (isQuiescedByBackup(ctx.deps, name)) return true;
    const stopped = listBackupStops(deps, name, listProjectContainers(index, resolved.desired.project));
    return stopped.size > 0 && diff.changes.length > 0;
  }

  /**
   * Whether a heal could repair the deployed version. If so, as when the stack has only lost a container, a waiting
   * deploy is no urgent fix, and does not overtake the stack's backup or jobs.
   */
  async #mayHealFirst({ name, index, attempt, rolledBackFrom }: EvaluatedStack): Promise<boolean> {
    const { deps, ctx } = this.#scope;
    const drifted = attempt || rolledBackFrom ? null : await ctx.revisions.evaluateAppliedDrift(name, index);
    if (!drifted || drifted.stakes || decide(collectStackFacts(deps, drifted, null), CONTROLLER_POLICY).kind !== 'heal')
      return false;
    const stopped = listBackupStops(deps, name);
    return drifted.diff.changes.some(({ service }) => !stopped.has(service));
  }

  /** The facts after a rehearsal, during which a commit may have suspended the stack or declared a freeze. */
  #collectFactsAgain(planned: EvaluatedStack): StackFacts {
    const { deps, revision } = this.#scope;
    const declared = revision.snapshot?.fleet.stacks.get(planned.name) ?? planned.stack;
    const evaluated = { ...planned, stack: { ...planned.stack, windows: declared.windows } };
    return collectStackFacts(
      deps,
      evaluated,
      revision.findHold(declared),
      this.#parts.dependencyWaits.findOutage(planned),
    );
  }

  async #act(run: Reconcile, evaluated: EvaluatedStack, facts: Facts, action: Action): Promise<ReconcileResult> {
    const { dependencyWaits } = this.#parts;
    switch (action.kind) {
      case 'skip':
        return this.#record(run, evaluated, action.outcome);
      case 'heal-around-backup':
        await this.#healAround(run, evaluated);
        return run.deferral ? DONE : this.#recordBackup(run.name);
      case 'wait':
        dependencyWaits.setAwaited(run.name, facts.awaited);
        if (run.deferral) return this.#record(run, evaluated, action.outcome);
        return this.#defer(run, evaluated.index, evaluated, action.outcome);
    }
    // From here on, work is due. While the applied revision is healed, the newer one keeps waiting for its dependency.
    if (!facts.stack.isDrift) dependencyWaits.setAwaited(run.name, facts.awaited);
    if (!run.deferral) stopCorrectedJobs(this.#scope.deps, evaluated);
    switch (action.kind) {
      case 'wait-for-activity':
        return this.#waitForActivity(run, evaluated, facts, action.outcome);
      case 'wait-for-request':
        return this.#record(run, evaluated, action.outcome);
      case 'heal-around-stops':
        await this.#healAround(run, evaluated);
        return this.#record(run, evaluated, action.outcome);
      case 'deploy':
      case 'heal':
        return this.#converge(run, evaluated, facts, action.kind);
    }
  }

  /** Heals what can be healed beside a backup, rehearsal or job. An urgent deploy cancels a backup or rehearsal. */
  async #waitForActivity(
    run: Reconcile,
    evaluated: EvaluatedStack,
    { operation, healsFirst }: Facts,
    outcome: ActivityOutcome,
  ): Promise<ReconcileResult> {
    const { deps } = this.#scope;
    this.#activities.queueOnChange(run.name, run.activities);
    if (operation === 'heal') {
      await this.#healAround(run, evaluated);
      return this.#record(run, evaluated, outcome);
    }
    if (outcome.activity.kind === 'rehearsal')
      await this.#partialHealer.heal(HEALS.besideRehearsal, { name: run.name, index: evaluated.index }, run.trigger);
    if (run.deferral) return this.#record(run, evaluated, outcome);
    const remedy = healsFirst || isAutomaticRetry(deps, evaluated) ? null : findRemedy(deps, evaluated);
    if (remedy && cancelForRemedy(deps, remedy)) return this.#record(run, evaluated, outcome);
    return this.#defer(run, evaluated.index, evaluated, outcome);
  }

  /** Deploys or heals the whole stack, and records the result. */
  async #converge(
    run: Reconcile,
    evaluated: EvaluatedStack,
    facts: Facts,
    kind: 'deploy' | 'heal',
  ): Promise<ReconcileResult> {
    const { deps, reporter } = this.#scope;
    const { name, trigger } = run;
    this.#record(run, evaluated, { kind: 'progressing' });
    // Another process has the lease. This must not count as a failure, because the backoff would ignore the events of
    // the stack, for minutes after a long wait.
    if (isLockedExclusively(deps, name)) return { kind: 'after', ms: getLeaseRetryMs(deps, name) };
    const version = nameRestoredVersions(deps.state, evaluated.snapshot.revision.commit.slice(0, 7));
    const reason = kind === 'heal' ? trigger : dropEngineTriggers(trigger);
    reporter.log(`${kind} ${version}${reason && ` (${reason})`}`, { stack: name });
    // Check the holds again just before the lease is taken, because a restore may have started.
    const hold = this.#findHold(run, evaluated);
    if (hold) return this.#record(run, evaluated, getHoldOutcome(hold));
    const { predecessorWindows = [] } = facts.stack;
    const collectFacts = (planned: EvaluatedStack) => ({ ...this.#collectFactsAgain(planned), predecessorWindows });
    const fault = await this.#deploy(run, evaluated, facts.interruptedHook, collectFacts);
    return this.#recordDeploy(run, evaluated, { ...facts.stack, hold: this.#findHold(run, evaluated) }, fault);
  }

  /**
   * Heals a stack that a restore holds, at its restored revision. The hold keeps out only the revision in git, which
   * `declared` evaluates. The stack stays Held, whatever the result.
   */
  async #healRestored(run: Reconcile, declared: EvaluatedStack, hold: Hold): Promise<ReconcileResult> {
    const { ctx, reporter, revision } = this.#scope;
    const restored = await ctx.revisions.evaluateApplied(run.name, declared.index);
    let result = DONE;
    let current = restored;
    if (restored?.stakes && restored.diff.situation === 'drift') await this.#healAround(run, restored);
    else if (restored && needsHealOnly(restored) && !revision.blocksHeal(declared.stack)) {
      const deferral = { evaluated: null, outcome: getHoldOutcome(hold), commit: run.commit };
      // The drift policy comes from git, because the archive has the stack's settings from the time of the backup.
      const stack = { ...restored.stack, drift: declared.stack.drift };
      result = await this.#reconcileEvaluated({ ...run, deferral }, { ...restored, stack });
      current = await observeAgain(ctx, restored).catch(() => null);
    } else if (!this.#isStale(run))
      await this.#partialHealer.heal(HEALS.beforeNewValues, { name: run.name, index: declared.index }, run.trigger);
    // The operator may have resumed or suspended the stack during the heal. The conditions describe the commit in git,
    // but the health is that of the services that were restored.
    const outcome = getHoldOutcome(revision.findHold(declared.stack) ?? hold);
    reporter.updateStatus(run.name, current ? { ...current, snapshot: declared.snapshot } : declared, outcome);
    return result;
  }

  /** Heals the applied revision without retrying the one that failed. */
  async #healDuringBackoff(run: Reconcile): Promise<ReconcileResult> {
    const { deps, ctx, revision } = this.#scope;
    const stack = revision.snapshot?.fleet.stacks.get(run.name);
    if (stack && revision.findHealHold(stack, run.restoring)) return DONE;
    const deferral = this.#deferrals.get(run.name);
    const applied = deps.store.applied(run.name);
    if (!deferral || !applied) return DONE;
    // A restore has replaced what failed, and its hold rules out the retry.
    if (stack && revision.findHold(stack) && isRepairedSince(deps, run.name, deferral.atMs)) {
      this.#scope.queue.add(run.name, run.trigger);
      return DONE;
    }
    const index = await this.#parts.monitor.observeStack(run.name);
    if (!index) return DONE;
    const evaluated = deferral.evaluated && (await ctx.evaluator.reevaluate(deferral.evaluated, index));
    if (this.#isStale(run)) return DONE;
    if (evaluated && deferral.evaluated && !deferral.evaluated.stakes && isAtAppliedState(evaluated)) {
      // What failed was a heal and not an update. The services that it did not repair are left alone until its retry.
      const unrepaired = deferral.evaluated.diff.changes;
      // Someone else has made the repair, so the stack need not look broken until the retry.
      const isRepaired = unrepaired.length > 0 && evaluated.diff.changes.length === 0;
      if (isRepaired && evaluated.attempt?.operation === 'heal') this.#scope.queue.add(run.name, run.trigger);
      else if (evaluated.attempt) await this.#healAround(run, evaluated, unrepaired);
      // Another process has deployed the stack since, which makes the failure obsolete.
      else if (deferral.evaluated.applied?.atMs !== applied.atMs) this.#scope.queue.add(run.name, run.trigger);
      return DONE;
    }
    return this.#defer({ ...run, commit: deferral.commit }, index, evaluated, deferral.outcome);
  }

  /** Reports that the desired revision cannot be deployed now, and meanwhile heals drift from the applied revision. */
  async #defer(
    run: Reconcile,
    index: ObservedIndex,
    evaluated: EvaluatedStack | null,
    outcome: Outcome,
  ): Promise<ReconcileResult> {
    const { ctx, revision, queue, reporter } = this.#scope;
    const { name, trigger, commit } = run;
    const deferral = { evaluated, outcome, commit };
    // A failed heal of the deployed revision is retried here once its backoff has passed. It is not retried if that
    // heal is itself the deferred work that is being reported.
    const retriesHeal = !queue.isEarly(name) && !(evaluated && isAtAppliedState(evaluated));
    const drifted = await ctx.revisions.evaluateAppliedDrift(name, index, retriesHeal);
    const mayHeal = drifted && !revision.findHealHold(drifted.stack, run.restoring);
    // The start check holds some services, so only the others are healed.
    if (mayHeal && drifted.stakes && !this.#isStale(run)) await this.#healAround(run, drifted);
    const healed = mayHeal && !drifted.stakes ? await this.#reconcileEvaluated({ ...run, deferral }, drifted) : DONE;
    if (!drifted && !this.#isStale(run)) {
      await this.#partialHealer.heal(HEALS.afterFailedDeploy, { name, index, wanted: evaluated }, trigger);
      await this.#partialHealer.heal(HEALS.beforeNewValues, { name, index }, trigger);
    }
    await this.#partialHealer.abandonStops(name, deferral, index);
    const result = reporter.updateStatus(name, evaluated, outcome, commit);
    // An update that Swarm has paused may continue once its new tasks have stayed up for long enough. No event
    // announces that moment, so a timer queues the stack.
    const proofMs = evaluated
      ? findContinuationTime(evaluated, ctx.deps.store.attempt(name)) - evaluated.index.observed.atMs
      : 0;
    if (proofMs > 0 && Number.isFinite(proofMs)) queue.hintAfter(name, proofMs, 'schedule');
    // A delayed heal has its own timer, so that it neither ends the backoff nor waits for it.
    if (healed.kind === 'after') queue.hintAfter(name, healed.ms, 'schedule');
    if (result.kind === 'backoff' || healed.kind === 'backoff')
      this.#deferrals.set(name, { ...deferral, atMs: ctx.deps.clock.nowMs() });
    return healed.kind === 'backoff' ? healed : result;
  }

  #healAround({ name, trigger }: Reconcile, wanted: EvaluatedStack, ownChanges: readonly Change[] = []): Promise<void> {
    return this.#partialHealer.heal(HEALS.besideOtherWork, { name, index: wanted.index, wanted, ownChanges }, trigger);
  }

  /** Returns the deploy's error, or null if it succeeded. */
  async #deploy(
    { name, trigger, snapshot }: Reconcile,
    evaluated: EvaluatedStack,
    interrupted: Fault | null,
    collectFacts: (planned: EvaluatedStack) => StackFacts,
  ): Promise<Fault | null> {
    const { deps, ctx, revision, reporter, stop, abort } = this.#scope;
    const { deploys, progress, dependencyWaits } = this.#parts;
    // The fix of a dependent stack does not wait for a rehearsal, whose notes show that one has begun.
    const releasing: Observer = {
      onNote(_phase, _target, step) {
        if (step === 'rehearse') dependencyWaits.release(name);
      },
    };
    try {
      const { failures, removed } = await deploys.trackWithEdits(evaluated, snapshot, (superseded) =>
        deploy({
          ctx,
          stacks: [evaluated],
          layers: [[name]],
          trigger: findRollbackRequester(deps.state, evaluated) ?? trigger,
          stop,
          signal: abort,
          policy: CONTROLLER_POLICY,
          controller: {
            worker: this.#slots,
            superseded: new Map([[name, superseded]]),
            collectFacts,
            getNewest: () => revision.snapshot,
            ...(interrupted ? { interruptedHooks: new Map([[name, interrupted]]) } : {}),
          },
          // Use the newest commit even for a rolled back stack, or stacks added since would look like prune candidates.
          outgoing: revision.snapshot ? listOutgoingStacks(deps, revision.snapshot.fleet).pruned : [],
          progress: multiplex(releasing, progress?.(name)),
        }),
      );
      for (const { stack } of removed) reporter.logEvent(publishUninstalled(deps, stack, revision.commit));
      return failures.get(name) ?? null;
    } catch (error) {
      return stop.aborted ? asFault(stop.reason, 'CANCELLED') : asFault(error, 'ENGINE_REFUSED');
    }
  }

  /** Updates the status. During a deferral, `outcome` is that of the heal, and the status keeps the deferral's reason. */
  #record(
    { name, deferral }: Reconcile,
    evaluated: EvaluatedStack | null,
    outcome: Outcome,
    commit?: string,
  ): ReconcileResult {
    const { deps, reporter } = this.#scope;
    if (!deferral) return reporter.updateStatus(name, evaluated, outcome, commit);
    if (evaluated) updateHealth(deps, name, evaluated.index);
    if (outcome.kind === 'failed') reporter.logFailedRepair(name, `cannot heal drift: ${outcome.fault.message}`);
    return reporter.updateStatus(name, deferral.evaluated, deferral.outcome, deferral.commit, outcome);
  }

  /**
   * Reports that the stack is being backed up. A stack that is not Ready anyway keeps its status, because setting that
   * status again after the backup would repeat its event.
   */
  #recordBackup(name: string): ReconcileResult {
    const { deps, reporter } = this.#scope;
    const ready = deps.store.conditions(name).find(({ type }) => type === 'Ready');
    if (ready?.status !== 'True' && ready?.reason !== 'BackingUp') return { kind: 'after', ms: RETRY_MS };
    return reporter.updateStatus(name, null, { kind: 'backing-up' });
  }

  async #recordDeploy(
    run: Reconcile,
    evaluated: EvaluatedStack,
    facts: StackFacts,
    fault: Fault | null,
  ): Promise<ReconcileResult> {
    const { ctx, queue, reporter } = this.#scope;
    const { name } = run;
    const concluded = await concludeDeploy(ctx, evaluated, facts, fault, CONTROLLER_POLICY);
    if (!concluded) return DONE;
    const { outcome, current, next, rollbackFault } = concluded;
    if (fault?.code === 'CANCELLED') return this.#record(run, current, outcome);
    if (rollbackFault) reporter.logFailedRepair(name, `cannot be rolled back: ${rollbackFault.message}`);
    if (next === 'roll-back') queue.add(name, 'rollback');
    if (next === 'heal-applied' && current && !run.deferral) return this.#defer(run, current.index, current, outcome);
    // The outcome is reported even if the engine cannot be observed now.
    const result = this.#record(run, current, outcome, run.commit);
    if (result.kind === 'backoff' && current && !run.deferral)
      this.#deferrals.set(name, { evaluated: current, outcome, commit: run.commit, atMs: ctx.deps.clock.nowMs() });
    if (fault === null && !evaluated.applied) this.#parts.onInstalled(name);
    if (fault === null)
      for (const dependent of listDeclaredDependents(evaluated.snapshot.fleet, name))
        queue.add(dependent, `provider ${name} is ready`);
    return result;
  }
}
