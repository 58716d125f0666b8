// The reconcile loop. Watches queue stack names, a resync evaluates all stacks, and a reconcile works on one.
// The loop is level-triggered: its actions depend on the current state, never on the event that triggered it.

import { matchesContainerId } from '../core/diff/namespaces.ts';
import type { ObservedIndex } from '../core/diff/observed-index.ts';
import { asFault, Fault } from '../core/fault.ts';
import { listDeclaredDependencies } from '../core/plan/dependencies.ts';
import type { LoadedStack } from '../core/spec/loaded.ts';
import type { Hold } from '../core/state/applied.ts';
import type { EngineEvent } from '../core/state/observed.ts';
import { backoffMs } from '../core/status/backoff.ts';
import type { Condition } from '../core/status/condition.ts';
import { checkDeployWindows } from '../core/status/deploy-window.ts';
import { FAULT_REASONS } from '../core/status/fault-reason.ts';
import { nextHealMs, recentHeals } from '../core/status/heal-backoff.ts';
import type { Outcome, RevisionVerification } from '../core/status/outcome.ts';
import type { Observer } from '../engine/observer.ts';
import { createBackupAction } from '../operations/backup/backup.ts';
import { listQuiescedStacks } from '../operations/backup/quiesce.ts';
import { needsWork, OperationContext } from '../operations/context.ts';
import type { Dependencies } from '../operations/dependencies.ts';
import { deploy } from '../operations/deploy/deploy.ts';
import { recordAutomaticRollback } from '../operations/deploy/rollback.ts';
import { removeExpiredHookJobs } from '../operations/hooks/job-cleanup.ts';
import { getUnreportedFault, type ResumedHookRun } from '../operations/hooks/resume-interrupted.ts';
import { isLocked, isLockedExclusively } from '../state/leases.ts';
import { deleteUndeclaredStatus } from '../operations/lifecycle/delete-undeclared-status.ts';
import { closeAbandonedRuns, closeRunsAtStartup } from '../operations/lifecycle/interrupted-runs.ts';
import { isInInventory, listInventory, listUndeclared } from '../operations/lifecycle/inventory.ts';
import { planPrune } from '../operations/lifecycle/prune-plan.ts';
import { formatResumedPhase, listInterruptedStacks, resumeInterruptedWork } from '../operations/lifecycle/resume-interrupted.ts';
import { uninstall } from '../operations/lifecycle/uninstall.ts';
import { findCurrentHold, findPendingRestoreHold, NO_PENDING_RESTORES, type PendingRestores, updateRestoreHolds } from '../operations/reconcile/current-hold.ts';
import { type EvaluatedStack, listChangedStacks, type StackEvaluation } from '../operations/reconcile/evaluated-stack.ts';
import { findHandovers, type Handover } from '../operations/reconcile/handover.ts';
import type { OutgoingStacks } from '../operations/reconcile/port-and-name-conflicts.ts';
import { isRestoredHold } from '../operations/reconcile/request-holds.ts';
import { listRequestStacks } from '../operations/reconcile/request-stacks.ts';
import { getIdleOutcome, readHealTimes, updateStackStatus } from '../operations/reconcile/update-status.ts';
import { abandonInterruptedDrills } from '../operations/restore/drill/drill.ts';
import { isRestoreRunning, resumeRestore } from '../operations/restore/restore.ts';
import { listUnfinishedRestores } from '../operations/restore/restore-record.ts';
import { removeExpiredData } from '../operations/restore/retained-data.ts';
import { acceptedKey, acceptRevision, checkAncestry, readRewrittenTip, recordRewrittenTip } from '../operations/source/accept-revision.ts';
import type { FleetSnapshot } from '../operations/source/fleet-reader.ts';
import { checkRevisionSignatures, getRevisionVerification } from '../operations/source/verify-revision.ts';
import { ReconcileTriggers } from '../state/reconcile-triggers.ts';
import type { RestoreRecord } from '../state/records/restore.ts';
import { BACKUP_CHECK_MS, BackupSchedule, type BackupScheduleOptions } from './backup-schedule.ts';
import { DependencyGate } from './dependency-gate.ts';
import { DrillSchedule } from './drill-schedule.ts';
import { Queue, type ReconcileResult } from './queue.ts';
import { REPLICA_CHECK_MS, Replication } from './replication.ts';
import { watchEngine } from './watch/engine.ts';
import { poll } from './watch/poll.ts';
import { findGitDirectory, watchPushes } from './watch/push.ts';
import { WorkerSlots } from './worker-slots.ts';

export interface ControllerOptions {
  readonly deps: Dependencies;
  readonly pollMs: number;
  /** The interval of the full resync, which runs regardless of events. */
  readonly intervalMs: number;
  /** Returns the observer that logs the progress of a stack's deploy. */
  readonly progress?: (stack: string) => Observer;
  readonly log: (line: string) => void;
}

/** The pseudo stack that holds the conditions and events of the whole fleet. */
export const FLEET = '@fleet';
/** The condition reasons for a reachable source whose newest commit is rejected. */
const REJECTION_REASONS: Readonly<Record<string, 'HistoryRewritten' | 'NotVerified'>> = {
  HISTORY_REWRITTEN: 'HistoryRewritten',
  NOT_VERIFIED: 'NotVerified',
};
/** The most stacks reconciled at once, including waiting ones. Only `concurrency` of them change the engine. */
const MAX_IN_FLIGHT = 64;
const TRIGGER_POLL_MS = 200;
/** The retry delay after an internal error or a locked stack. It is shorter than the usual poll interval. */
const RETRY_MS = 5_000;
/** A new commit supersedes running deploys once no further push has arrived for this long. */
const SUPERSEDE_DEBOUNCE_MS = 1_000;
/** The heartbeat lets other processes notice soon that the controller was killed. */
const HEARTBEAT_MS = 5_000;
/** The container events that affect other containers that share its namespaces. */
const NAMESPACE_EVENTS = new Set(['start', 'die', 'destroy', 'rename'].map((action) => `container ${action}`));
/** The retry delay for quiesced services that could not be restarted. */
const UNQUIESCE_RETRY_MS = 60_000;

/** Returns the message of the SourceRecovered event, which depends on the problem that ended. */
function describeRecovery(reason: Condition['reason'], isRewrittenTip: boolean): string {
  if (reason === 'NotVerified') return 'the newest commit is accepted';
  if (reason !== 'HistoryRewritten') return 'the source is reachable again';
  return isRewrittenTip
    ? 'the rewritten history was accepted'
    : 'the newest commit descends from an accepted commit again';
}

export class Controller {
  readonly #options: ControllerOptions;
  readonly #deps: Dependencies;
  readonly #ctx: OperationContext;
  readonly #queue: Queue;
  readonly #backups: BackupSchedule;
  readonly #replication: Replication;
  readonly #drills: DrillSchedule;
  readonly #slots: WorkerSlots;
  readonly #stop = new AbortController();
  /** Aborted by a second signal. It also cancels the running steps. */
  readonly #abort = new AbortController();
  readonly #triggers: ReconcileTriggers;
  readonly #dependencyGate = new DependencyGate({
    isReady: (stack) =>
      this.#deps.store.conditions(stack).some(({ type, status }) => type === 'Ready' && status === 'True'),
    isBusy: (stack) => this.#queue.isBusy(stack),
    requeue: (stack, provider) => this.#queue.add(stack, `provider ${provider} is ready`),
  });
  #snapshot: FleetSnapshot | null = null;
  #fetching: Promise<void> | null = null;
  #fetchAgain = false;
  #resyncing: Promise<void> | null = null;
  #pendingResync: string | null = null;
  #engineError: Fault | null = null;
  /** The error of the last fetch. It is null after a success and undefined before the first fetch. */
  #sourceError: Fault | null | undefined;
  /** Whether the last fetch succeeded and its tip was accepted. */
  #isSourceCurrent = false;
  /** The unfinished restores, reloaded by each resync and reconcile. */
  #restoring: readonly RestoreRecord[] = [];
  /** The stacks whose first deploy must wait for an approved restore. */
  #pendingRestores: PendingRestores = NO_PENDING_RESTORES;
  #verified: RevisionVerification = { kind: 'disabled' };
  readonly #blockedAtResync = new Map<string, Fault>();
  /** For each stack, the external containers whose namespaces it shares, as of the last resync. */
  #externalContainers: ReadonlyMap<string, readonly string[]> = new Map();
  /** Cancels the pending timer of `#supersedeSoon`. */
  #supersedeTimer: AbortController | null = null;
  readonly #deploying = new Map<string, { readonly sourceDigest: string; readonly superseded: AbortController }>();
  /** The stacks whose interrupted hooks are being resumed. Nothing else may touch them until that ends. */
  readonly #recovering = new Map<string, Promise<void>>();
  /**
   * For each stack, the hook phase that a crash made fail. Its operation fails too, and is retried with the usual
   * backoff.
   */
  readonly #interruptedHooks = new Map<string, ResumedHookRun>();
  /** The next retry time for each stack that a crashed process left quiesced. */
  readonly #unquiesceRetries = new Map<string, number>();
  /** Resolves after the first fetch, whether or not it succeeded. */
  readonly #firstFetch = Promise.withResolvers<void>();
  readonly #loops: Promise<unknown>[] = [];
  readonly #closers: (() => Promise<void>)[] = [];

  constructor(options: ControllerOptions) {
    this.#options = options;
    this.#deps = options.deps;
    this.#ctx = new OperationContext(options.deps);
    this.#ctx.createArchive = createBackupAction(this.#ctx);
    this.#slots = new WorkerSlots(options.deps.settings.concurrency);
    this.#triggers = new ReconcileTriggers(options.deps.store);
    this.#queue = new Queue({
      clock: options.deps.clock,
      concurrency: MAX_IN_FLIGHT,
      delayMs: backoffMs,
      work: async (key, triggers) => {
        // The stack is requeued when its recovery ends.
        if (this.#recovering.has(key)) return { kind: 'done' };
        const result = await this.#reconcile(key, triggers);
        if (this.#snapshot && !this.#engineError) await this.#backups.runIfDue(this.#snapshot, key);
        return result;
      },
      onIdle: (key) => this.#dependencyGate.release(key),
      onError: (key, error) => this.#options.log(`error ${key}: ${this.#deps.redact(String(error))}`),
    });
    const scheduled: Omit<BackupScheduleOptions, 'hint'> = {
      ctx: this.#ctx,
      emit: (...args) => this.#emit(...args),
      log: options.log,
      signal: AbortSignal.any([this.#stop.signal, this.#abort.signal]),
    };
    this.#replication = new Replication({
      deps: options.deps,
      emit: (...args) => this.#emit(FLEET, ...args),
      log: options.log,
      signal: AbortSignal.any([this.#stop.signal, this.#abort.signal]),
    });
    this.#backups = new BackupSchedule({ ...scheduled, hint: (stack) => this.#queue.hint(stack, 'backup') });
    this.#drills = new DrillSchedule(scheduled);
  }

  /** Starts the watches, and resolves after the first fetch and resync. */
  async start(): Promise<void> {
    const { source, clock, engine, store } = this.#deps;
    // The resync picks these stacks up again, because their attempts are stored.
    closeRunsAtStartup(this.#deps, (stack) => isLocked(this.#deps, stack));
    abandonInterruptedDrills(this.#deps);
    await this.#removeStaleHelpers();
    this.#recoverAllStacks();
    await this.#resumeRestores();
    await this.#drills.cleanUp();
    const gitDir = source.spec.url.startsWith('/') ? findGitDirectory(source.spec.url) : null;
    if (gitDir) this.#closers.push(await watchPushes(gitDir, () => void this.refresh('push')));
    const signal = this.#stop.signal;
    this.#loops.push(
      poll(clock, this.#options.pollMs, signal, () => this.refresh('poll')),
      poll(clock, this.#options.intervalMs, signal, async () => {
        await this.resync('schedule', true);
        if (this.#engineError) return;
        await this.#removeExpiredJobs().catch((error) => this.#reportEngineError(error));
        await this.#removeExpiredData();
        await this.#resumeRestores();
      }),
      watchEngine(engine, clock, signal, {
        onEvent: (project, eventType, container) => {
          if (container && NAMESPACE_EVENTS.has(eventType))
            for (const dependent of this.#listNamespaceDependents(container)) this.#queue.hint(dependent, 'engine');
          if (project !== '' && this.#isManaged(project)) this.#queue.hint(project, 'engine');
          else if (project === '' && this.#needsResync(eventType)) void this.resync(eventType);
        },
        onDisconnect: (error) => this.#reportEngineError(error),
        onConnect: () => void this.resync('engine connected', true),
      }),
      this.#watchTriggers(signal),
      poll(clock, BACKUP_CHECK_MS, signal, () => this.#backups.queueDue(this.#engineError ? null : this.#snapshot)),
      ...((this.#deps.archives?.replicas ?? []).length > 0
        ? [poll(clock, REPLICA_CHECK_MS, signal, () => this.#replication.runDue())]
        : []),
      poll(clock, BACKUP_CHECK_MS, signal, () => this.#drills.runDue(this.#engineError ? null : this.#snapshot)),
    );
    const sinceMs = clock.nowMs();
    const writeHeartbeat = (): void =>
      store.putValue('controller', { owner: this.#deps.settings.owner, sinceMs, beatMs: clock.nowMs() });
    writeHeartbeat();
    this.#loops.push(
      poll(clock, HEARTBEAT_MS, signal, async () => {
        try {
          writeHeartbeat();
        } catch (error) {
          this.#logInternalError('writing the heartbeat', error);
        }
        this.#recoverInterruptedWork();
      }),
    );
    await this.refresh('start');
  }

  /** Starts no new work and resolves when the running steps have finished. `abort` cancels those too. */
  async stop(): Promise<void> {
    this.#stop.abort(new Fault('CANCELLED', 'the controller is shutting down'));
    this.#supersedeTimer?.abort();
    this.#firstFetch.resolve();
    for (const close of this.#closers) await close();
    await this.#queue.close();
    await Promise.allSettled([...this.#loops, ...this.#recovering.values(), this.#fetching, this.#resyncing]);
    this.#deps.store.deleteValue('controller');
  }

  abort(): void {
    this.#abort.abort(new Fault('CANCELLED', 'cancelled by a forced shutdown'));
  }

  /** Fetches the source, and resyncs if the tip moved. Calls made during a refresh are merged into one more refresh. */
  refresh(trigger: string): Promise<void> {
    if (this.#fetching) {
      this.#fetchAgain = true;
      return this.#fetching;
    }
    this.#fetching = (async () => {
      try {
        do {
          this.#fetchAgain = false;
          await this.#fetch(trigger).finally(() => this.#firstFetch.resolve());
          await this.#reconcileHostChanges();
          await this.#runRequests();
        } while (this.#fetchAgain && !this.#stop.signal.aborted);
      } catch (error) {
        this.#logInternalError('refreshing the source', error);
        this.#deps.clock.sleep(RETRY_MS, this.#stop.signal, true).then(
          () => this.refresh('retry'),
          () => {},
        );
      } finally {
        this.#fetching = null;
      }
    })();
    return this.#fetching;
  }

  /** Logs an internal error, such as a full disk. The next poll or scheduled resync retries the work. */
  #logInternalError(activity: string, error: unknown): void {
    if (this.#stop.signal.aborted) return;
    this.#options.log(
      `error ${activity} failed: ${this.#deps.redact(asFault(error, 'FILES_FAILED').message)}; will retry`,
    );
  }

  async #fetch(trigger: string): Promise<void> {
    const { source, store } = this.#deps;
    this.#isSourceCurrent = false;
    let tip: string | null;
    let isFetched = true;
    try {
      tip = await source.fetch(this.#stop.signal);
    } catch (error) {
      isFetched = false;
      if (this.#stop.signal.aborted) return;
      this.#setSourceState({ kind: 'source-unreachable', fault: asFault(error, 'GIT_UNREACHABLE') });
      // After a restart without network access, the mirror still has the last fetched tip.
      tip = this.#snapshot ? null : await source.tip();
      if (tip === null) return;
    }
    const { trust } = this.#deps;
    // A ledger that was lost while the tip was rejected is still empty, and must be initialized by accepting a tip.
    const isLedgerInitialized = !trust?.ledger || trust.ledger.acceptedTip() !== null;
    if (
      tip === this.#snapshot?.revision.commit &&
      isLedgerInitialized &&
      !(await this.#ctx.reader.hasChanged(this.#snapshot))
    ) {
      this.#isSourceCurrent = isFetched;
      this.#setSourceState({ kind: 'ok' });
      return;
    }
    const accepted = store.value(acceptedKey(source.spec.name));
    let rejection: Fault | null = null;
    try {
      rejection = await checkAncestry(this.#deps, tip);
      let snapshot = rejection ? null : await this.#ctx.reader.read(tip);
      rejection ??= snapshot ? await checkRevisionSignatures(this.#ctx, snapshot, this.#snapshot) : null;
      this.#verified = getRevisionVerification(this.#deps, rejection, tip);
      if (rejection) {
        if (rejection.code === 'HISTORY_REWRITTEN') recordRewrittenTip(this.#deps, tip);
        this.#setSourceState({ kind: 'source-unreachable', fault: rejection });
        // The last accepted commit stays in effect. After a restart it is read from the state.
        if (this.#snapshot) return void (rejection.code === 'NOT_VERIFIED' && (await this.resync(trigger)));
        if (typeof accepted !== 'string') return;
        snapshot = await this.#ctx.reader.read(accepted);
      } else await acceptRevision(this.#deps, tip);
      // This also runs when the tip is rejected, so that no stack with a pending restore is deployed without its data.
      if (snapshot) await this.#loadPendingRestores(snapshot.revision.commit);
      this.#snapshot = snapshot;
    } catch (error) {
      this.#setSourceState({ kind: 'source-unreachable', fault: asFault(error, 'GIT_OBJECT_MISSING') });
      return;
    }
    if (!this.#snapshot) return;
    this.#isSourceCurrent = isFetched && rejection === null;
    if (rejection === null) this.#setSourceState({ kind: 'ok' });
    this.#supersedeSoon();
    for (const name of this.#snapshot.fleet.stacks.keys()) this.#queue.resetBackoff(name);
    await this.resync(trigger);
  }

  /** An edited host file acts like a commit: it also ends the backoff of the stacks that use it. */
  async #reconcileHostChanges(): Promise<void> {
    const trigger = 'host file changed';
    const stacks = await this.#ctx.resolver.hostWatch.takeChanged();
    for (const name of stacks) {
      this.#queue.resetBackoff(name);
      if (this.#queue.isBusy(name)) this.#queue.add(name, trigger);
    }
    if (stacks.length > 0) await this.resync(trigger);
  }

  /**
   * Evaluates and runs the accepted commit's requests after every fetch, because approvals, delays and revocations need
   * no new commit.
   */
  async #runRequests(): Promise<void> {
    const tip = this.#snapshot?.revision.commit;
    // An unreachable source or a rejected tip may hide the rejection of a request, so no request runs then.
    if (tip === undefined || !this.#isSourceCurrent || !this.#deps.trust?.anchor || this.#stop.signal.aborted) return;
    try {
      const { runRequests } = await import('../operations/requests/run-requests.ts');
      const busy = (stack: string) => this.#deploying.has(stack) || this.#recovering.has(stack);
      const { ran } = await runRequests(this.#ctx, tip, this.#abort.signal, busy, this.#options.log);
      const before = this.#pendingRestores;
      if (before.stacks.size > 0 || before.unknown !== null) await this.#loadPendingRestores(tip);
      const { stacks, unknown } = this.#pendingRestores;
      const hasFewerPending = stacks.size < before.stacks.size || (before.unknown !== null && unknown === null);
      if (ran.length > 0 || hasFewerPending) void this.resync('request');
    } catch (error) {
      this.#options.log(`error requests: ${this.#deps.redact(asFault(error, 'ENGINE_REFUSED').message)}`);
    }
  }

  async #loadPendingRestores(tip: string): Promise<void> {
    if (!this.#deps.trust?.anchor) return;
    const { findPendingRestores, recordPendingRestores } = await import('../operations/requests/pending-restores.ts');
    this.#pendingRestores = await findPendingRestores(this.#deps, tip);
    recordPendingRestores(this.#deps, this.#pendingRestores);
  }

  #findHold(stack: LoadedStack): Hold | null {
    const hold = findPendingRestoreHold(this.#deps, this.#pendingRestores, stack.name);
    if (hold !== null) return hold;
    const current = findCurrentHold(this.#deps, stack, this.#restoring);
    return current !== null && isRestoredHold(current) && this.#isRequestStack(stack.name) ? null : current;
  }

  /** Lists the stacks that a request created and git does not declare. */
  #listRequestStacks(): readonly string[] {
    const fleet = this.#snapshot?.fleet;
    return fleet ? listRequestStacks(this.#deps.store, fleet).map(({ stack }) => stack) : [];
  }

  /** Checks the applied record first, because that is cheap and unmanaged projects emit engine events too. */
  #isRequestStack(stack: string): boolean {
    return this.#deps.store.applied(stack) !== null && this.#listRequestStacks().includes(stack);
  }

  /**
   * Evaluates all stacks against one observation and queues those that need work. `inspectAll` also inspects each of
   * their containers.
   */
  resync(trigger: string, inspectAll = false): Promise<void> {
    if (this.#resyncing) {
      this.#pendingResync = trigger;
      return this.#resyncing;
    }
    this.#resyncing = (async () => {
      let nextTrigger: string | null = trigger;
      let shouldInspectAll = inspectAll;
      try {
        while (nextTrigger !== null && !this.#stop.signal.aborted) {
          this.#pendingResync = null;
          await this.#resyncOnce(nextTrigger, shouldInspectAll);
          nextTrigger = this.#pendingResync;
          shouldInspectAll = false;
        }
      } catch (error) {
        this.#logInternalError('resyncing the stacks', error);
      } finally {
        this.#resyncing = null;
      }
    })();
    return this.#resyncing;
  }

  async #resyncOnce(trigger: string, inspectAll: boolean): Promise<void> {
    const snapshot = this.#snapshot;
    if (!snapshot) return;
    updateRestoreHolds(this.#deps, snapshot);
    this.#restoring = listUnfinishedRestores(this.#deps);
    let evaluations: readonly StackEvaluation[];
    let handovers: readonly Handover[];
    try {
      const requestStacks = listRequestStacks(this.#deps.store, snapshot.fleet).map(({ stack }) => stack);
      const index = await this.#ctx.observer.observe(
        inspectAll ? [...snapshot.fleet.stacks.keys(), ...requestStacks] : 'known',
      );
      if (this.#engineError) this.#reportEngineRecovered();
      const outgoing = this.#listOutgoingStacks(snapshot);
      const names = [...snapshot.fleet.stacks.keys(), ...snapshot.fleet.broken.keys(), ...requestStacks];
      evaluations = await this.#ctx.evaluate(names, snapshot, index, outgoing);
      handovers = findHandovers(listChangedStacks(evaluations), index, outgoing.pruned);
    } catch (error) {
      this.#reportEngineError(error);
      return;
    }
    this.#blockedAtResync.clear();
    this.#externalContainers = new Map(
      evaluations.flatMap((evaluation): [string, readonly string[]][] => {
        const evaluated =
          evaluation.kind === 'judged' ? evaluation : evaluation.kind === 'refused' ? evaluation.evaluated : null;
        const desired = evaluated?.resolved.desired ?? this.#deps.store.applied(evaluation.name)?.desired;
        const names = desired?.services.flatMap(({ strangers = [] }) => strangers) ?? [];
        return names.length === 0 ? [] : [[evaluation.name, names]];
      }),
    );
    for (const evaluation of evaluations) {
      if (this.#recovering.has(evaluation.name)) continue;
      if (this.#queue.isBusy(evaluation.name)) {
        // If the declaration changed during the deploy, record this trigger for the stack's next reconcile.
        const work = this.#deploying.get(evaluation.name);
        if (work && evaluation.kind === 'judged' && evaluation.stack.sourceDigest !== work.sourceDigest)
          this.#queue.hint(evaluation.name, trigger);
        continue;
      }
      if (evaluation.kind === 'judged') {
        if (needsWork(evaluation) && !this.#isHeld(evaluation)) this.#queue.hint(evaluation.name, trigger);
        else this.#updateIdleStatus(evaluation);
      } else if (evaluation.kind === 'refused' && evaluation.stack === null)
        this.#updateStatus(evaluation.name, null, { kind: 'failed', fault: evaluation.fault });
      else {
        if (evaluation.kind === 'refused') this.#blockedAtResync.set(evaluation.name, evaluation.fault);
        this.#queue.hint(evaluation.name, trigger);
      }
    }
    deleteUndeclaredStatus(this.#deps.store, snapshot.fleet, (stack) => this.#isBusy(stack));
    await this.#prune(snapshot, trigger, handovers);
  }

  /** Whether any operation is using the stack. This includes a restore, whose target may not be declared yet. */
  #isBusy(stack: string): boolean {
    const isRestored = this.#restoring.some(({ plan }) => plan.target === stack);
    return isRestored || this.#queue.isBusy(stack) || this.#recovering.has(stack) || isLocked(this.#deps, stack);
  }

  /** A held stack needs no reconcile: the resync updates its status. */
  #isHeld(evaluated: EvaluatedStack): boolean {
    return this.#findHold(evaluated.stack) !== null;
  }

  async #reconcile(name: string, triggers: ReadonlySet<string>): Promise<ReconcileResult> {
    const snapshot = this.#snapshot;
    if (!snapshot || this.#stop.signal.aborted) return { kind: 'done' };
    const trigger = [...triggers].join(', ');
    this.#restoring = listUnfinishedRestores(this.#deps);
    let evaluation: StackEvaluation | undefined;
    let index: ObservedIndex;
    const wasLocked = isLockedExclusively(this.#deps, name);
    try {
      index = await this.#ctx.observer.observe([name]);
      [evaluation] = await this.#ctx.evaluate([name], snapshot, index, this.#listOutgoingStacks(snapshot));
    } catch (error) {
      this.#reportEngineError(error);
      return { kind: 'done' };
    }
    if (!evaluation) return { kind: 'done' };
    // The observation is stale: a backup had quiesced the stack and has restarted it since.
    if (wasLocked && !isLockedExclusively(this.#deps, name)) return this.#reconcile(name, triggers);
    const reportBlocked = (evaluated: EvaluatedStack | null, outcome: Outcome) =>
      this.#reportBlocked(name, index, evaluated, outcome, trigger);
    if (evaluation.kind === 'invalid')
      return reportBlocked(null, { kind: 'invalid', diagnostics: evaluation.diagnostics });
    const conflict = this.#blockedAtResync.get(name);
    if (evaluation.kind === 'refused') {
      if (evaluation.stack === null) {
        if (this.#isRequestStack(name))
          return this.#updateStatus(name, null, { kind: 'failed', fault: evaluation.fault });
        // The stack was removed from git during its reconcile.
        void this.resync(trigger);
        return { kind: 'done' };
      }
      return reportBlocked(evaluation.evaluated, { kind: 'failed', fault: evaluation.fault });
    }
    if (
      (conflict?.code === 'PORT_TAKEN' || conflict?.code === 'NAME_TAKEN') &&
      evaluation.diff.changes.some((change) => change.repair === 'create')
    )
      if (triggers.size === 1 && !triggers.has('retry'))
        return reportBlocked(evaluation, { kind: 'failed', fault: conflict });
    this.#blockedAtResync.delete(name);
    return this.#reconcileEvaluated(evaluation, trigger);
  }

  /** Reports that the desired revision cannot be deployed now, and meanwhile heals drift from the applied revision. */
  async #reportBlocked(
    name: string,
    index: ObservedIndex,
    evaluated: EvaluatedStack | null,
    outcome: Outcome,
    trigger: string,
  ): Promise<ReconcileResult> {
    const drifted = await this.#ctx.evaluateAppliedDrift(name, index);
    const healed = drifted && !this.#isHeld(drifted) ? await this.#reconcileEvaluated(drifted, trigger) : null;
    const result = this.#updateStatus(name, evaluated, outcome);
    return healed === null || healed.kind === 'done' ? result : healed;
  }

  async #reconcileEvaluated(evaluated: EvaluatedStack, trigger: string): Promise<ReconcileResult> {
    const { clock } = this.#deps;
    const nowMs = clock.nowMs();
    const interrupted = this.#takeInterruptedHookFault(
      evaluated.name,
      evaluated.resolved.desired.digest,
      evaluated.attempt?.operation ?? 'deploy',
    );
    const hold = this.#findHold(evaluated.stack);
    if (hold)
      return this.#updateStatus(evaluated.name, evaluated, {
        kind: hold.kind,
        reason: hold.reason,
        untilMs: hold.untilMs,
      });
    if (!needsWork(evaluated)) return this.#updateIdleStatus(evaluated);
    const { situation } = evaluated.diff;
    const healing = situation === 'drift';
    if (healing && evaluated.attempt === null && evaluated.stack.drift !== 'heal')
      return this.#updateIdleStatus(evaluated);
    if (healing && evaluated.attempt === null) {
      // Repeated drift means that something is undoing the repairs, so each heal waits longer.
      const healAtMs = nextHealMs(readHealTimes(this.#deps, evaluated.name), nowMs);
      if (healAtMs > nowMs)
        return this.#updateStatus(evaluated.name, evaluated, {
          kind: 'drift-found',
          policy: 'heal',
          changes: evaluated.diff.changes.length,
          healAtMs,
        });
    }
    const provider = healing ? null : this.#dependencyGate.findBlocker(evaluated.name, evaluated.dependencies);
    const reportBlocked = (outcome: Outcome) =>
      this.#reportBlocked(evaluated.name, evaluated.index, evaluated, outcome, trigger);
    if (provider) return reportBlocked({ kind: 'waiting', provider });
    if (!healing) {
      const { windows } = evaluated.stack;
      const window = checkDeployWindows(windows.length > 0 ? windows : this.#deps.settings.windows, nowMs);
      if (!window.open) return reportBlocked({ kind: 'outside-window', nextOpenMs: window.nextOpenMs ?? 0 });
    }
    this.#updateStatus(evaluated.name, evaluated, { kind: 'progressing' });
    // A stack that a backup has quiesced has not drifted, and a deploy could not get its lease. This must not count as
    // a failure, because the backoff would ignore the stack's restart event, for minutes after a long backup.
    if (isLockedExclusively(this.#deps, evaluated.name)) return { kind: 'after', ms: RETRY_MS };
    this.#options.log(
      `${evaluated.name}: ${situation === 'drift' ? 'heal' : 'deploy'} ${evaluated.snapshot.revision.commit.slice(0, 7)} (${trigger})`,
    );
    // Check the holds again just before the lease is taken, because a restore may have started.
    this.#restoring = listUnfinishedRestores(this.#deps);
    if (this.#isHeld(evaluated)) return this.#updateIdleStatus(evaluated);
    let fault: Fault | undefined;
    const superseded = new AbortController();
    // Track the declared revision, even when a rollback deploys an older one.
    this.#deploying.set(evaluated.name, {
      sourceDigest: evaluated.rolledBackFrom?.sourceDigest ?? evaluated.stack.sourceDigest,
      superseded,
    });
    try {
      const outcome = await deploy({
        ctx: this.#ctx,
        stacks: [evaluated],
        layers: [[evaluated.name]],
        trigger,
        stop: this.#stop.signal,
        signal: this.#abort.signal,
        worker: this.#slots,
        superseded: new Map([[evaluated.name, superseded.signal]]),
        ...(interrupted ? { interruptedHooks: new Map([[evaluated.name, interrupted]]) } : {}),
        // Use the newest commit even for a rolled back stack, or stacks added since would look like prune candidates.
        outgoing: this.#snapshot ? this.#listOutgoingStacks(this.#snapshot).pruned : [],
        ...(this.#options.progress ? { progress: this.#options.progress(evaluated.name) } : {}),
      });
      fault = outcome.failures.get(evaluated.name);
      for (const { stack } of outcome.removed) this.#emitUninstalled(stack);
    } catch (error) {
      if (this.#stop.signal.aborted) return { kind: 'done' };
      fault = asFault(error, 'ENGINE_REFUSED');
    } finally {
      this.#deploying.delete(evaluated.name);
    }
    if (fault?.data['outcome'] === 'superseded') {
      const held = this.#findHold(evaluated.stack);
      if (held)
        return this.#updateStatus(evaluated.name, evaluated, {
          kind: held.kind,
          reason: held.reason,
          untilMs: held.untilMs,
        });
      return this.#updateStatus(evaluated.name, null, { kind: 'superseded' });
    }
    if (fault?.code === 'CANCELLED') return { kind: 'done' };
    const reevaluated = await this.#reevaluate(evaluated);
    if (fault) {
      if (
        evaluated.stack.onFailure === 'rollback' &&
        !healing &&
        (await recordAutomaticRollback(this.#ctx, reevaluated ?? evaluated, fault))
      ) {
        this.#queue.add(evaluated.name, 'rollback');
        return this.#updateStatus(evaluated.name, reevaluated, { kind: 'failed', fault });
      }
      if (reevaluated && !healing)
        return this.#reportBlocked(evaluated.name, reevaluated.index, reevaluated, { kind: 'failed', fault }, trigger);
      return this.#updateStatus(evaluated.name, reevaluated, { kind: 'failed', fault });
    }
    const heals = healing && evaluated.diff.changes.length > 0 ? this.#countHeal(evaluated.name, nowMs) : 0;
    const result = this.#updateStatus(
      evaluated.name,
      reevaluated,
      healing && heals > 0
        ? { kind: 'healed', healsInARow: heals, changes: evaluated.diff.changes.length }
        : { kind: 'deployed' },
    );
    for (const [name, stack] of evaluated.snapshot.fleet.stacks)
      if (listDeclaredDependencies(stack).includes(evaluated.name))
        this.#queue.add(name, `provider ${evaluated.name} is ready`);
    return result;
  }

  async #reevaluate(evaluated: EvaluatedStack): Promise<EvaluatedStack | null> {
    try {
      return await this.#ctx.evaluator.reevaluate(evaluated, await this.#ctx.observer.observe('known'));
    } catch {
      return null;
    }
  }

  #updateIdleStatus(evaluated: EvaluatedStack): ReconcileResult {
    return this.#updateStatus(evaluated.name, evaluated, getIdleOutcome(evaluated, this.#findHold(evaluated.stack)));
  }

  #countHeal(name: string, nowMs: number): number {
    const heals = recentHeals([...readHealTimes(this.#deps, name), nowMs], nowMs);
    this.#deps.store.putValue(`heals/${name}`, heals);
    return heals.length;
  }

  #updateStatus(name: string, evaluated: EvaluatedStack | null, outcome: Outcome): ReconcileResult {
    const { requeue, event } = updateStackStatus(this.#deps, name, {
      evaluated,
      newest: this.#snapshot?.revision.commit ?? '',
      verified: this.#verified,
      outcome,
      failures: this.#queue.failures(name),
    });
    if (event) this.#logEvent(name, event.level, event.reason, event.message);
    if (requeue === 'backoff') return { kind: 'backoff' };
    if (typeof requeue === 'object') return { kind: 'after', ms: requeue.afterMs };
    return { kind: 'done' };
  }

  #emit(stack: string, level: 'info' | 'warning' | 'error', reason: string, message: string): void {
    const { store, clock } = this.#deps;
    store.appendEvent({
      atMs: clock.nowMs(),
      stack,
      level,
      reason,
      message,
      revision: this.#snapshot?.revision.commit ?? '',
    });
    this.#logEvent(stack, level, reason, message);
  }

  #logEvent(stack: string, level: 'info' | 'warning' | 'error', reason: string, message: string): void {
    this.#options.log(`${level === 'info' ? '' : `${level} `}${stack}: ${reason}${message ? `: ${message}` : ''}`);
  }

  #setSourceState(state: { kind: 'ok' } | { kind: 'source-unreachable'; fault: Fault }): void {
    this.#sourceError = state.kind === 'ok' ? null : state.fault;
    this.#updateFleetStatus();
  }

  /** A source error takes precedence over an unreachable engine, because it may need the operator's decision. */
  #updateFleetStatus(): void {
    const { store, clock, redact } = this.#deps;
    const before = store.conditions(FLEET).find((condition) => condition.type === 'Ready');
    // Until the first fetch, the source error stored before the restart remains valid.
    if (this.#sourceError === undefined && before?.status === 'False') return;
    const fault = this.#sourceError ?? this.#engineError;
    const [status, reason] = this.#sourceError
      ? (['False', REJECTION_REASONS[this.#sourceError.code] ?? 'SourceUnreachable'] as const)
      : this.#engineError
        ? (['Unknown', 'EngineUnreachable'] as const)
        : (['True', 'Succeeded'] as const);
    const message = fault ? redact(fault.message) : '';
    // Each newly rejected commit gets an event. A connection error whose text changes does not.
    const isNewRejection = reason === 'NotVerified' && before?.message !== message;
    if (before?.status === status && before.reason === reason && !isNewRejection) return;
    const condition: Condition = {
      type: 'Ready',
      status,
      reason,
      message,
      revision: this.#snapshot?.revision.commit ?? '',
      sinceMs: clock.nowMs(),
    };
    store.putConditions(FLEET, [condition]);
    if (this.#sourceError) this.#emit(FLEET, 'error', reason, message);
    else if (before?.status === 'False')
      this.#emit(
        FLEET,
        'info',
        'SourceRecovered',
        describeRecovery(before.reason, readRewrittenTip(this.#deps) === condition.revision),
      );
  }

  /**
   * Marks the declared stacks as Unknown. It does so on every failure, because a fetch may add stacks during the
   * outage.
   */
  #reportEngineError(error: unknown): void {
    if (this.#stop.signal.aborted) return;
    const fault = asFault(error, 'ENGINE_UNREACHABLE');
    const wasLost = this.#engineError !== null;
    this.#engineError ??= fault;
    const { stacks = new Map(), broken = new Map() } = this.#snapshot?.fleet ?? {};
    for (const name of [...stacks.keys(), ...broken.keys(), ...this.#listRequestStacks()])
      if (!this.#isOutageReported(name, fault)) this.#updateStatus(name, null, { kind: 'unknown', fault });
    this.#updateFleetStatus();
    if (!wasLost) this.#emit(FLEET, 'error', 'EngineUnreachable', this.#deps.redact(fault.message));
  }

  /**
   * Whether the outage needs no status update: it is already reported, or the stack is invalid and was never deployed.
   */
  #isOutageReported(name: string, fault: Fault): boolean {
    const { store } = this.#deps;
    if (this.#snapshot?.fleet.broken.has(name) && !isInInventory(store, name)) return true;
    const ready = store.conditions(name).find((condition) => condition.type === 'Ready');
    return (
      ready?.status === 'Unknown' &&
      ready.reason === FAULT_REASONS[fault.code] &&
      ready.revision === this.#snapshot?.revision.commit
    );
  }

  #reportEngineRecovered(): void {
    this.#engineError = null;
    this.#updateFleetStatus();
    this.#emit(FLEET, 'info', 'EngineRecovered', 'the engine is reachable again');
  }

  #isManaged(project: string): boolean {
    const fleet = this.#snapshot?.fleet;
    if (fleet === undefined) return false;
    return fleet.stacks.has(project) || fleet.broken.has(project) || this.#isRequestStack(project);
  }

  /** Lists the stacks that share a namespace of this container. A Compose file may refer to it by name or by ID. */
  #listNamespaceDependents({ id, names }: Pick<EngineEvent, 'id' | 'names'>): readonly string[] {
    const matches = (name: string): boolean => names.includes(name) || matchesContainerId(name, id);
    return [...this.#externalContainers].flatMap(([stack, containers]) => (containers.some(matches) ? [stack] : []));
  }

  /**
   * Whether an image or network event can change a diff. Volume events are ignored, because volumes are never repaired.
   */
  #needsResync(eventType: string): boolean {
    return /^(network (destroy|connect|disconnect|create)|image (tag|untag|delete|load|pull|import))/.test(eventType);
  }

  #listOutgoingStacks(snapshot: FleetSnapshot): OutgoingStacks {
    const { store, settings } = this.#deps;
    const inventory = listInventory(store);
    const prunePlan = planPrune(snapshot.fleet, inventory, settings.pruneLimit);
    return {
      pruned: prunePlan.guard === null ? prunePlan.removable : [],
      undeclared: listUndeclared(snapshot.fleet, inventory),
    };
  }

  #emitUninstalled(stack: string): void {
    this.#emit(stack, 'info', 'Uninstalled', 'the stack was removed from git; its volumes were kept');
  }

  async #prune(snapshot: FleetSnapshot, trigger: string, handovers: readonly Handover[]): Promise<void> {
    const { store, settings } = this.#deps;
    const prunePlan = planPrune(snapshot.fleet, listInventory(store), settings.pruneLimit);
    if (prunePlan.removable.length === 0) return;
    if (prunePlan.guard !== null) {
      for (const applied of prunePlan.removable)
        this.#updateStatus(applied.stack, null, {
          kind: 'prune-guarded',
          message: `${prunePlan.guard}; run \`windlass prune --confirm ${prunePlan.digest}\``,
        });
      return;
    }
    for (const applied of prunePlan.removable) {
      if (this.#stop.signal.aborted) return;
      // The stack that takes over the port or name uninstalls this one in its deploy. Until then this one keeps
      // running.
      const handover = handovers.find(({ predecessor }) => predecessor.stack === applied.stack);
      if (handover) {
        const ready = store.conditions(handover.successor).find(({ type }) => type === 'Ready');
        const message = `kept until stack ${handover.successor}, which takes over its ${handover.resource}, can be deployed; run \`windlass prune --confirm ${prunePlan.digest}\` to remove it now`;
        if (ready?.status === 'False') this.#updateStatus(applied.stack, null, { kind: 'prune-guarded', message });
        continue;
      }
      if (!isInInventory(store, applied.stack)) continue;
      // The reconcile that follows the recovery prunes the stack.
      if (this.#recovering.has(applied.stack)) continue;
      // The running deploy is superseded first. The reconcile that follows it prunes the stack.
      if (this.#deploying.has(applied.stack)) {
        this.#queue.add(applied.stack, trigger);
        continue;
      }
      try {
        const interrupted = this.#takeInterruptedHookFault(applied.stack, applied.desired.digest, 'uninstall');
        if (interrupted) throw interrupted;
        await uninstall(this.#ctx, applied, trigger, this.#abort.signal);
        this.#emitUninstalled(applied.stack);
      } catch (error) {
        const fault = asFault(error, 'ENGINE_REFUSED');
        // Another process is removing or changing the stack, so check again later.
        if (fault.code === 'LOCK_HELD') {
          this.#queue.addAfter(applied.stack, RETRY_MS, trigger);
          continue;
        }
        this.#emit(applied.stack, 'error', 'UninstallFailed', this.#deps.redact(fault.message));
      }
    }
  }

  /** Cancels the deploys whose declaration changed. It is debounced, so that a burst of pushes cancels them once. */
  #supersedeSoon(): void {
    this.#supersedeTimer?.abort();
    const waiting = new AbortController();
    this.#supersedeTimer = waiting;
    this.#deps.clock.sleep(SUPERSEDE_DEBOUNCE_MS, waiting.signal, true).then(
      () => {
        const fleet = this.#snapshot?.fleet;
        for (const [name, { sourceDigest, superseded }] of this.#deploying)
          if (fleet && !fleet.broken.has(name) && fleet.stacks.get(name)?.sourceDigest !== sourceDigest)
            if (!this.#isRequestStack(name)) superseded.abort();
      },
      () => {},
    );
  }

  /**
   * Resumes interrupted hooks before anything else touches their stacks. Stacks recover concurrently, so that a long
   * job delays no other stack. If a recovery fails, the next operation on the stack retries it.
   */
  #recoverAllStacks(): void {
    for (const stack of listInterruptedStacks(this.#ctx)) this.#startRecovery(stack);
  }

  /** Marks the runs of crashed processes as interrupted and restarts the services they quiesced. */
  #recoverInterruptedWork(): void {
    const isBusy = (stack: string): boolean => isLocked(this.#deps, stack) || this.#recovering.has(stack);
    try {
      closeAbandonedRuns(this.#deps, isBusy);
      const nowMs = this.#deps.clock.nowMs();
      const quiesced = this.#engineError ? [] : listQuiescedStacks(this.#ctx);
      for (const stack of this.#unquiesceRetries.keys())
        if (!quiesced.includes(stack)) this.#unquiesceRetries.delete(stack);
      for (const stack of quiesced) {
        if (isBusy(stack) || (this.#unquiesceRetries.get(stack) ?? 0) > nowMs) continue;
        this.#unquiesceRetries.set(stack, nowMs + UNQUIESCE_RETRY_MS);
        this.#startRecovery(stack);
      }
    } catch (error) {
      this.#logInternalError('recovering interrupted work', error);
    }
  }

  #startRecovery(stack: string): void {
    const finished = this.#recoverStack(stack)
      .catch((error: unknown) => this.#logInternalError(`resuming the hooks of ${stack}`, error))
      .finally(async () => {
        this.#recovering.delete(stack);
        if (this.#stop.signal.aborted) return;
        this.#queue.add(stack, 'hooks finished');
        if (listUnfinishedRestores(this.#deps).some(({ plan }) => plan.target === stack)) await this.#resumeRestores();
      });
    this.#recovering.set(stack, finished);
  }

  /** Reports the interrupted hook's failure once, so that the next attempt retries it. */
  #takeInterruptedHookFault(stack: string, digest: string, operation: string): Fault | null {
    const interrupted = this.#interruptedHooks.get(stack);
    this.#interruptedHooks.delete(stack);
    return interrupted ? getUnreportedFault(interrupted, digest, operation) : null;
  }

  async #recoverStack(stack: string): Promise<void> {
    const note = (line: string): void => this.#options.log(`${stack}: ${line}`);
    try {
      await resumeInterruptedWork(this.#ctx, stack, {
        signal: this.#stop.signal,
        note,
        // A newer revision can only be known after the first fetch.
        newest: () => this.#firstFetch.promise.then(() => this.#snapshot),
        onResumed: (resumed) => {
          note(formatResumedPhase(resumed));
          if (resumed.isUnreportedFailure) this.#interruptedHooks.set(stack, resumed);
        },
      });
    } catch (error) {
      const fault = asFault(error, 'HOOK_FAILED');
      this.#options.log(`error ${stack}: ${this.#deps.redact(fault.message)}`);
      if (fault.code === 'RESTORE_FAILED') this.#updateStatus(stack, null, { kind: 'failed', fault });
    }
  }

  /**
   * Resumes interrupted restores, so that nothing is deployed over a partial one. If that fails, the stack stays held.
   */
  async #resumeRestores(): Promise<void> {
    const unfinished = listUnfinishedRestores(this.#deps);
    if (unfinished.length === 0) return;
    const { buildRestoreOptions } = await import('../operations/requests/request-operation.ts');
    const { signal } = this.#abort;
    for (const { id, plan } of unfinished.filter(
      (restore) => !isRestoreRunning(this.#deps, restore.id) && !this.#recovering.has(restore.plan.target),
    ))
      try {
        this.#options.log(`${plan.target}: resuming the interrupted restore ${id}`);
        await resumeRestore(this.#ctx, id, buildRestoreOptions(this.#ctx, { signal }, `restore ${id}`));
      } catch (error) {
        const fault = asFault(error, 'RESTORE_FAILED');
        this.#options.log(`error ${plan.target}: ${this.#deps.redact(fault.message)}`);
      }
  }

  /** Must run before volumes are staged or removed, because a leftover helper container keeps its volume in use. */
  async #removeStaleHelpers(): Promise<void> {
    const { payloads, settings } = this.#deps;
    try {
      for (const name of (await payloads?.removeStaleHelpers(settings.hasEnded, this.#stop.signal)) ?? [])
        this.#options.log(`removed the helper container ${name} of a crashed process`);
    } catch (error) {
      this.#logInternalError('removing helper containers', error);
    }
  }

  async #removeExpiredData(): Promise<void> {
    try {
      for (const name of await removeExpiredData(this.#ctx, this.#stop.signal))
        this.#emit(
          FLEET,
          'info',
          'KeptDataRemoved',
          `removed the pre-restore data ${name}: its retention period ended`,
        );
    } catch (error) {
      this.#logInternalError('removing expired pre-restore data', error);
    }
  }

  async #removeExpiredJobs(): Promise<void> {
    const signal = this.#stop.signal;
    for (const name of await removeExpiredHookJobs(this.#ctx, signal))
      this.#options.log(`removed the job container ${name}`);
  }

  async #watchTriggers(signal: AbortSignal): Promise<void> {
    const { clock } = this.#deps;
    while (!signal.aborted) {
      try {
        await clock.sleep(TRIGGER_POLL_MS, signal, true);
      } catch {
        return;
      }
      let triggers: ReturnType<ReconcileTriggers['listPending']> = [];
      try {
        triggers = this.#triggers.listPending();
      } catch (error) {
        this.#logInternalError('reading reconcile triggers', error);
      }
      for (const trigger of triggers) {
        if (trigger.fetch) await this.refresh('nudge');
        const declared = [...(this.#snapshot?.fleet.stacks.keys() ?? []), ...this.#listRequestStacks()];
        for (const name of trigger.stack === '' ? declared : [trigger.stack]) {
          this.#queue.resetBackoff(name);
          this.#queue.add(name, 'nudge');
        }
        this.#triggers.acknowledge(trigger, clock.nowMs());
      }
    }
  }
}
