// The reconcile loop. Watches queue stack names, a resync evaluates all stacks, and a reconcile works on one.
// The loop is level-triggered: its actions depend on the current state, never on the event that triggered it.

import type { ObservedIndex } from '../core/diff/index-observed.ts';
import { isIdOf } from '../core/diff/namespaces.ts';
import { asFault, Fault } from '../core/fault.ts';
import { declaredDependencies } from '../core/plan/dependencies.ts';
import type { LoadedStack } from '../core/spec/loaded.ts';
import type { Hold } from '../core/state/applied.ts';
import type { EngineEvent } from '../core/state/observed.ts';
import { backoffMs } from '../core/status/backoff.ts';
import type { Condition } from '../core/status/condition.ts';
import { FAULT_REASONS } from '../core/status/fault-reason.ts';
import { nextHealMs, recentHeals } from '../core/status/heal.ts';
import type { Outcome, Verification } from '../core/status/outcome.ts';
import { inWindow } from '../core/status/window.ts';
import type { Observer } from '../engine/observer.ts';
import { archiveMaker } from '../operations/archive/backup.ts';
import { disownDrills } from '../operations/archive/drill.ts';
import { stacksAtRest } from '../operations/archive/quiesce.ts';
import { isRunningHere, resumeRestore } from '../operations/archive/restore.ts';
import { type RestoreRecord, unfinishedRestores } from '../operations/archive/restore-record.ts';
import { sweepKept } from '../operations/archive/retained-data.ts';
import { livesByRequest } from '../operations/by-request.ts';
import { deploy } from '../operations/deploy.ts';
import { comingOf, type Judged, type Surveyed } from '../operations/evaluated-stack.ts';
import type { FleetAt } from '../operations/fleet-at.ts';
import { forgetUndeclared } from '../operations/forget-undeclared.ts';
import { goneOf } from '../operations/gone.ts';
import { type Succession, successionsOf } from '../operations/handover.ts';
import { type Awaited, awaitsArchive, holdNow, NONE_AWAITED, settleHolds } from '../operations/hold-now.ts';
import { sweepHookJobs } from '../operations/hooks/job-cleanup.ts';
import { cutOf, type TakenUp } from '../operations/hooks/resume-interrupted.ts';
import type { House } from '../operations/house.ts';
import { endRunsLeft, endRunsOfTheDead } from '../operations/interrupted-runs.ts';
import { everDeployed, isOnRecord, leftOf } from '../operations/inventory.ts';
import { isHeld, isShut } from '../operations/leases.ts';
import { accept, acceptedKey, brokenLineage, readRewrittenTip, recordRewrittenTip } from '../operations/lineage.ts';
import type { Leaving } from '../operations/ports-claimed.ts';
import { isAgainstGit } from '../operations/request-holds.ts';
import { rollBack } from '../operations/rollback.ts';
import { healsOf, settleStack, untouchedOutcome } from '../operations/settle-stack.ts';
import { formatTakenUp, stacksLeft, takeUp } from '../operations/take-up.ts';
import { uninstall } from '../operations/uninstall.ts';
import { unverified, verificationOf } from '../operations/unverified.ts';
import { needsWork, Workbench } from '../operations/workbench.ts';
import { BACKUP_LOOK_MS, BackupSchedule, type BackupScheduleOptions } from './backup-schedule.ts';
import { DependencyGate } from './dependency-gate.ts';
import { DrillSchedule } from './drill-schedule.ts';
import { Nudges } from './nudges.ts';
import { type Answer, Queue } from './queue.ts';
import { REPLICA_LOOK_MS, Replication } from './replication.ts';
import { poll } from './watch/poll.ts';
import { gitDirOf, watchPushes } from './watch/push.ts';
import { watchRuntime } from './watch/runtime.ts';
import { WorkerSlots } from './worker-slots.ts';

export interface ControllerOptions {
  readonly house: House;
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
  readonly #deps: House;
  readonly #ctx: Workbench;
  readonly #queue: Queue;
  readonly #backups: BackupSchedule;
  readonly #replication: Replication;
  readonly #drills: DrillSchedule;
  readonly #slots: WorkerSlots;
  readonly #stop = new AbortController();
  /** Aborted by a second signal. It also cancels the running steps. */
  readonly #abort = new AbortController();
  readonly #triggers: Nudges;
  readonly #dependencyGate = new DependencyGate({
    isReady: (stack) =>
      this.#deps.store.conditions(stack).some(({ type, status }) => type === 'Ready' && status === 'True'),
    isBusy: (stack) => this.#queue.busy(stack),
    requeue: (stack, provider) => this.#queue.add(stack, `provider ${provider} is ready`),
  });
  #snapshot: FleetAt | null = null;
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
  #pendingRestores: Awaited = NONE_AWAITED;
  #verified: Verification = { kind: 'disabled' };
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
  readonly #interruptedHooks = new Map<string, TakenUp>();
  /** The next retry time for each stack that a crashed process left quiesced. */
  readonly #unquiesceRetries = new Map<string, number>();
  /** Resolves after the first fetch, whether or not it succeeded. */
  readonly #firstFetch = Promise.withResolvers<void>();
  readonly #loops: Promise<unknown>[] = [];
  readonly #closers: (() => Promise<void>)[] = [];

  constructor(options: ControllerOptions) {
    this.#options = options;
    this.#deps = options.house;
    this.#ctx = new Workbench(options.house);
    this.#ctx.makeArchive = archiveMaker(this.#ctx);
    this.#slots = new WorkerSlots(options.house.settings.concurrency);
    this.#triggers = new Nudges(options.house.store);
    this.#queue = new Queue({
      clock: options.house.clock,
      concurrency: MAX_IN_FLIGHT,
      delayMs: backoffMs,
      work: async (key, triggers) => {
        // The stack is requeued when its recovery ends.
        if (this.#recovering.has(key)) return { kind: 'done' };
        const result = await this.#reconcile(key, triggers);
        if (this.#snapshot && !this.#engineError) await this.#backups.take(this.#snapshot, key);
        return result;
      },
      onIdle: (key) => this.#dependencyGate.release(key),
      onError: (key, error) => this.#options.log(`error ${key}: ${this.#deps.redact(String(error))}`),
    });
    const scheduled: Omit<BackupScheduleOptions, 'hint'> = {
      bench: this.#ctx,
      say: (...args) => this.#emit(...args),
      log: options.log,
      signal: AbortSignal.any([this.#stop.signal, this.#abort.signal]),
    };
    this.#replication = new Replication({
      house: options.house,
      say: (...args) => this.#emit(FLEET, ...args),
      log: options.log,
      signal: AbortSignal.any([this.#stop.signal, this.#abort.signal]),
    });
    this.#backups = new BackupSchedule({ ...scheduled, hint: (stack) => this.#queue.hint(stack, 'backup') });
    this.#drills = new DrillSchedule(scheduled);
  }

  /** Starts the watches, and resolves after the first fetch and resync. */
  async start(): Promise<void> {
    const { source, clock, runtime: engine, store } = this.#deps;
    // The resync picks these stacks up again, because their attempts are stored.
    endRunsOfTheDead(this.#deps, (stack) => isHeld(this.#deps, stack));
    disownDrills(this.#deps);
    await this.#removeStaleHelpers();
    this.#recoverAllStacks();
    await this.#resumeRestores();
    await this.#drills.sweep();
    const gitDir = source.spec.url.startsWith('/') ? gitDirOf(source.spec.url) : null;
    if (gitDir) this.#closers.push(await watchPushes(gitDir, () => void this.refresh('push')));
    const signal = this.#stop.signal;
    this.#loops.push(
      poll(clock, this.#options.pollMs, signal, () => this.refresh('poll')),
      poll(clock, this.#options.intervalMs, signal, async () => {
        await this.sweep('schedule', true);
        if (this.#engineError) return;
        await this.#removeExpiredJobs().catch((error) => this.#reportEngineError(error));
        await this.#removeExpiredData();
        await this.#resumeRestores();
      }),
      watchRuntime(engine, clock, signal, {
        look: (project, eventType, container) => {
          if (container && NAMESPACE_EVENTS.has(eventType))
            for (const dependent of this.#listNamespaceDependents(container)) this.#queue.hint(dependent, 'engine');
          if (project !== '' && this.#isManaged(project)) this.#queue.hint(project, 'engine');
          else if (project === '' && this.#needsResync(eventType)) void this.sweep(eventType);
        },
        lost: (error) => this.#reportEngineError(error),
        connected: () => void this.sweep('engine connected', true),
      }),
      this.#watchTriggers(signal),
      poll(clock, BACKUP_LOOK_MS, signal, () => this.#backups.look(this.#engineError ? null : this.#snapshot)),
      ...((this.#deps.archives?.replicas ?? []).length > 0
        ? [poll(clock, REPLICA_LOOK_MS, signal, () => this.#replication.look())]
        : []),
      poll(clock, BACKUP_LOOK_MS, signal, () => this.#drills.look(this.#engineError ? null : this.#snapshot)),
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

  hurry(): void {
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
      rejection = await brokenLineage(this.#deps, tip);
      let snapshot = rejection ? null : await this.#ctx.reader.read(tip);
      rejection ??= snapshot ? await unverified(this.#ctx, snapshot, this.#snapshot) : null;
      this.#verified = verificationOf(this.#deps, rejection, tip);
      if (rejection) {
        if (rejection.code === 'HISTORY_REWRITTEN') recordRewrittenTip(this.#deps, tip);
        this.#setSourceState({ kind: 'source-unreachable', fault: rejection });
        // The last accepted commit stays in effect. After a restart it is read from the state.
        if (this.#snapshot) return void (rejection.code === 'NOT_VERIFIED' && (await this.sweep(trigger)));
        if (typeof accepted !== 'string') return;
        snapshot = await this.#ctx.reader.read(accepted);
      } else await accept(this.#deps, tip);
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
    for (const name of this.#snapshot.fleet.stacks.keys()) this.#queue.forget(name);
    await this.sweep(trigger);
  }

  /** An edited host file acts like a commit: it also ends the backoff of the stacks that use it. */
  async #reconcileHostChanges(): Promise<void> {
    const trigger = 'host file changed';
    const stacks = await this.#ctx.resolver.hostWatch.takeChanged();
    for (const name of stacks) {
      this.#queue.forget(name);
      if (this.#queue.busy(name)) this.#queue.add(name, trigger);
    }
    if (stacks.length > 0) await this.sweep(trigger);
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
      const { runRequests } = await import('../operations/trust/run-requests.ts');
      const busy = (stack: string) => this.#deploying.has(stack) || this.#recovering.has(stack);
      const { ran } = await runRequests(this.#ctx, tip, this.#abort.signal, busy, this.#options.log);
      const before = this.#pendingRestores;
      if (before.stacks.size > 0 || before.unknown !== null) await this.#loadPendingRestores(tip);
      const { stacks, unknown } = this.#pendingRestores;
      const hasFewerPending = stacks.size < before.stacks.size || (before.unknown !== null && unknown === null);
      if (ran.length > 0 || hasFewerPending) void this.sweep('request');
    } catch (error) {
      this.#options.log(`error requests: ${this.#deps.redact(asFault(error, 'ENGINE_REFUSED').message)}`);
    }
  }

  async #loadPendingRestores(tip: string): Promise<void> {
    if (!this.#deps.trust?.anchor) return;
    const { awaitedStacks, settleAwaited } = await import('../operations/trust/awaited.ts');
    this.#pendingRestores = await awaitedStacks(this.#deps, tip);
    settleAwaited(this.#deps, this.#pendingRestores);
  }

  #findHold(stack: LoadedStack): Hold | null {
    const hold = awaitsArchive(this.#deps, this.#pendingRestores, stack.name);
    if (hold !== null) return hold;
    const current = holdNow(this.#deps, stack, this.#restoring);
    return current !== null && isAgainstGit(current) && this.#isRequestStack(stack.name) ? null : current;
  }

  /** Lists the stacks that a request created and git does not declare. */
  #listRequestStacks(): readonly string[] {
    const fleet = this.#snapshot?.fleet;
    return fleet ? livesByRequest(this.#deps.store, fleet).map(({ stack }) => stack) : [];
  }

  /** Checks the applied record first, because that is cheap and unmanaged projects emit engine events too. */
  #isRequestStack(stack: string): boolean {
    return this.#deps.store.applied(stack) !== null && this.#listRequestStacks().includes(stack);
  }

  /**
   * Evaluates all stacks against one observation and queues those that need work. `inspectAll` also inspects each of
   * their containers.
   */
  sweep(trigger: string, inspectAll = false): Promise<void> {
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
    settleHolds(this.#deps, snapshot);
    this.#restoring = unfinishedRestores(this.#deps);
    let evaluations: readonly Surveyed[];
    let handovers: readonly Succession[];
    try {
      const requestStacks = livesByRequest(this.#deps.store, snapshot.fleet).map(({ stack }) => stack);
      const index = await this.#ctx.look.fresh(
        inspectAll ? [...snapshot.fleet.stacks.keys(), ...requestStacks] : 'known',
      );
      if (this.#engineError) this.#reportEngineRecovered();
      const outgoing = this.#listOutgoingStacks(snapshot);
      const names = [...snapshot.fleet.stacks.keys(), ...snapshot.fleet.broken.keys(), ...requestStacks];
      evaluations = await this.#ctx.survey(names, snapshot, index, outgoing);
      handovers = successionsOf(comingOf(evaluations), index, outgoing.now);
    } catch (error) {
      this.#reportEngineError(error);
      return;
    }
    this.#blockedAtResync.clear();
    this.#externalContainers = new Map(
      evaluations.flatMap((evaluation): [string, readonly string[]][] => {
        const evaluated =
          evaluation.kind === 'judged' ? evaluation : evaluation.kind === 'refused' ? evaluation.judged : null;
        const desired = evaluated?.resolved.desired ?? this.#deps.store.applied(evaluation.name)?.desired;
        const names = desired?.services.flatMap(({ strangers = [] }) => strangers) ?? [];
        return names.length === 0 ? [] : [[evaluation.name, names]];
      }),
    );
    for (const evaluation of evaluations) {
      if (this.#recovering.has(evaluation.name)) continue;
      if (this.#queue.busy(evaluation.name)) {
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
    forgetUndeclared(this.#deps.store, snapshot.fleet, (stack) => this.#isBusy(stack));
    await this.#prune(snapshot, trigger, handovers);
  }

  /** Whether any operation is using the stack. This includes a restore, whose target may not be declared yet. */
  #isBusy(stack: string): boolean {
    const isRestored = this.#restoring.some(({ plan }) => plan.target === stack);
    return isRestored || this.#queue.busy(stack) || this.#recovering.has(stack) || isHeld(this.#deps, stack);
  }

  /** A held stack needs no reconcile: the resync updates its status. */
  #isHeld(evaluated: Judged): boolean {
    return this.#findHold(evaluated.stack) !== null;
  }

  async #reconcile(name: string, triggers: ReadonlySet<string>): Promise<Answer> {
    const snapshot = this.#snapshot;
    if (!snapshot || this.#stop.signal.aborted) return { kind: 'done' };
    const trigger = [...triggers].join(', ');
    this.#restoring = unfinishedRestores(this.#deps);
    let evaluation: Surveyed | undefined;
    let index: ObservedIndex;
    const wasLocked = isShut(this.#deps, name);
    try {
      index = await this.#ctx.look.fresh([name]);
      [evaluation] = await this.#ctx.survey([name], snapshot, index, this.#listOutgoingStacks(snapshot));
    } catch (error) {
      this.#reportEngineError(error);
      return { kind: 'done' };
    }
    if (!evaluation) return { kind: 'done' };
    // The observation is stale: a backup had quiesced the stack and has restarted it since.
    if (wasLocked && !isShut(this.#deps, name)) return this.#reconcile(name, triggers);
    const reportBlocked = (evaluated: Judged | null, outcome: Outcome) =>
      this.#reportBlocked(name, index, evaluated, outcome, trigger);
    if (evaluation.kind === 'invalid')
      return reportBlocked(null, { kind: 'invalid', diagnostics: evaluation.diagnostics });
    const conflict = this.#blockedAtResync.get(name);
    if (evaluation.kind === 'refused') {
      if (evaluation.stack === null) {
        if (this.#isRequestStack(name))
          return this.#updateStatus(name, null, { kind: 'failed', fault: evaluation.fault });
        // The stack was removed from git during its reconcile.
        void this.sweep(trigger);
        return { kind: 'done' };
      }
      return reportBlocked(evaluation.judged, { kind: 'failed', fault: evaluation.fault });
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
    evaluated: Judged | null,
    outcome: Outcome,
    trigger: string,
  ): Promise<Answer> {
    const drifted = await this.#ctx.drifted(name, index);
    const healed = drifted && !this.#isHeld(drifted) ? await this.#reconcileEvaluated(drifted, trigger) : null;
    const result = this.#updateStatus(name, evaluated, outcome);
    return healed === null || healed.kind === 'done' ? result : healed;
  }

  async #reconcileEvaluated(evaluated: Judged, trigger: string): Promise<Answer> {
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
      const healAtMs = nextHealMs(healsOf(this.#deps, evaluated.name), nowMs);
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
      const window = inWindow(windows.length > 0 ? windows : this.#deps.settings.windows, nowMs);
      if (!window.open) return reportBlocked({ kind: 'outside-window', nextOpenMs: window.nextOpenMs ?? 0 });
    }
    this.#updateStatus(evaluated.name, evaluated, { kind: 'progressing' });
    // A stack that a backup has quiesced has not drifted, and a deploy could not get its lease. This must not count as
    // a failure, because the backoff would ignore the stack's restart event, for minutes after a long backup.
    if (isShut(this.#deps, evaluated.name)) return { kind: 'after', ms: RETRY_MS };
    this.#options.log(
      `${evaluated.name}: ${situation === 'drift' ? 'heal' : 'deploy'} ${evaluated.at.revision.commit.slice(0, 7)} (${trigger})`,
    );
    // Check the holds again just before the lease is taken, because a restore may have started.
    this.#restoring = unfinishedRestores(this.#deps);
    if (this.#isHeld(evaluated)) return this.#updateIdleStatus(evaluated);
    let fault: Fault | undefined;
    const superseded = new AbortController();
    // Track the declared revision, even when a rollback deploys an older one.
    this.#deploying.set(evaluated.name, {
      sourceDigest: evaluated.insteadOf?.sourceDigest ?? evaluated.stack.sourceDigest,
      superseded,
    });
    try {
      const outcome = await deploy({
        bench: this.#ctx,
        judged: [evaluated],
        layers: [[evaluated.name]],
        trigger,
        stop: this.#stop.signal,
        signal: this.#abort.signal,
        worker: this.#slots,
        superseded: new Map([[evaluated.name, superseded.signal]]),
        ...(interrupted ? { cut: new Map([[evaluated.name, interrupted]]) } : {}),
        // Use the newest commit even for a rolled back stack, or stacks added since would look like prune candidates.
        leaving: this.#snapshot ? this.#listOutgoingStacks(this.#snapshot).now : [],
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
        (await rollBack(this.#ctx, reevaluated ?? evaluated, fault))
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
    for (const [name, stack] of evaluated.at.fleet.stacks)
      if (declaredDependencies(stack).includes(evaluated.name))
        this.#queue.add(name, `provider ${evaluated.name} is ready`);
    return result;
  }

  async #reevaluate(evaluated: Judged): Promise<Judged | null> {
    try {
      return await this.#ctx.surveyor.again(evaluated, await this.#ctx.look.fresh('known'));
    } catch {
      return null;
    }
  }

  #updateIdleStatus(evaluated: Judged): Answer {
    return this.#updateStatus(evaluated.name, evaluated, untouchedOutcome(evaluated, this.#findHold(evaluated.stack)));
  }

  #countHeal(name: string, nowMs: number): number {
    const heals = recentHeals([...healsOf(this.#deps, name), nowMs], nowMs);
    this.#deps.store.putValue(`heals/${name}`, heals);
    return heals.length;
  }

  #updateStatus(name: string, evaluated: Judged | null, outcome: Outcome): Answer {
    const { comeBack: requeue, event } = settleStack(this.#deps, name, {
      judged: evaluated,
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
    if (this.#snapshot?.fleet.broken.has(name) && !isOnRecord(store, name)) return true;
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
    const matches = (name: string): boolean => names.includes(name) || isIdOf(name, id);
    return [...this.#externalContainers].flatMap(([stack, containers]) => (containers.some(matches) ? [stack] : []));
  }

  /**
   * Whether an image or network event can change a diff. Volume events are ignored, because volumes are never repaired.
   */
  #needsResync(eventType: string): boolean {
    return /^(network (destroy|connect|disconnect|create)|image (tag|untag|delete|load|pull|import))/.test(eventType);
  }

  #listOutgoingStacks(snapshot: FleetAt): Leaving {
    const { store, settings } = this.#deps;
    const inventory = everDeployed(store);
    const prunePlan = goneOf(snapshot.fleet, inventory, settings.pruneLimit);
    return { now: prunePlan.guard === null ? prunePlan.removable : [], all: leftOf(snapshot.fleet, inventory) };
  }

  #emitUninstalled(stack: string): void {
    this.#emit(stack, 'info', 'Uninstalled', 'the stack was removed from git; its volumes were kept');
  }

  async #prune(snapshot: FleetAt, trigger: string, handovers: readonly Succession[]): Promise<void> {
    const { store, settings } = this.#deps;
    const prunePlan = goneOf(snapshot.fleet, everDeployed(store), settings.pruneLimit);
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
      const handover = handovers.find(({ leaver: predecessor }) => predecessor.stack === applied.stack);
      if (handover) {
        const ready = store.conditions(handover.by).find(({ type }) => type === 'Ready');
        const message = `kept until stack ${handover.by}, which takes over its ${handover.what}, can be deployed; run \`windlass prune --confirm ${prunePlan.digest}\` to remove it now`;
        if (ready?.status === 'False') this.#updateStatus(applied.stack, null, { kind: 'prune-guarded', message });
        continue;
      }
      if (!isOnRecord(store, applied.stack)) continue;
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
    for (const stack of stacksLeft(this.#ctx)) this.#startRecovery(stack);
  }

  /** Marks the runs of crashed processes as interrupted and restarts the services they quiesced. */
  #recoverInterruptedWork(): void {
    const isBusy = (stack: string): boolean => isHeld(this.#deps, stack) || this.#recovering.has(stack);
    try {
      endRunsLeft(this.#deps, isBusy);
      const nowMs = this.#deps.clock.nowMs();
      const quiesced = this.#engineError ? [] : stacksAtRest(this.#ctx);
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
        if (unfinishedRestores(this.#deps).some(({ plan }) => plan.target === stack)) await this.#resumeRestores();
      });
    this.#recovering.set(stack, finished);
  }

  /** Reports the interrupted hook's failure once, so that the next attempt retries it. */
  #takeInterruptedHookFault(stack: string, digest: string, operation: string): Fault | null {
    const interrupted = this.#interruptedHooks.get(stack);
    this.#interruptedHooks.delete(stack);
    return interrupted ? cutOf(interrupted, digest, operation) : null;
  }

  async #recoverStack(stack: string): Promise<void> {
    const note = (line: string): void => this.#options.log(`${stack}: ${line}`);
    try {
      await takeUp(this.#ctx, stack, {
        signal: this.#stop.signal,
        note,
        // A newer revision can only be known after the first fetch.
        newest: () => this.#firstFetch.promise.then(() => this.#snapshot),
        told: (resumed) => {
          note(formatTakenUp(resumed));
          if (resumed.isCut) this.#interruptedHooks.set(stack, resumed);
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
    const unfinished = unfinishedRestores(this.#deps);
    if (unfinished.length === 0) return;
    const { restoreOptions } = await import('../operations/trust/request-work.ts');
    const { signal } = this.#abort;
    for (const { id, plan } of unfinished.filter(
      (restore) => !isRunningHere(this.#deps, restore.id) && !this.#recovering.has(restore.plan.target),
    ))
      try {
        this.#options.log(`${plan.target}: resuming the interrupted restore ${id}`);
        await resumeRestore(this.#ctx, id, restoreOptions(this.#ctx, { signal }, `restore ${id}`));
      } catch (error) {
        const fault = asFault(error, 'RESTORE_FAILED');
        this.#options.log(`error ${plan.target}: ${this.#deps.redact(fault.message)}`);
      }
  }

  /** Must run before volumes are staged or removed, because a leftover helper container keeps its volume in use. */
  async #removeStaleHelpers(): Promise<void> {
    const { payloads, settings } = this.#deps;
    try {
      for (const name of (await payloads?.sweepHelpers(settings.hasEnded, this.#stop.signal)) ?? [])
        this.#options.log(`removed the helper container ${name} of a crashed process`);
    } catch (error) {
      this.#logInternalError('removing helper containers', error);
    }
  }

  async #removeExpiredData(): Promise<void> {
    try {
      for (const name of await sweepKept(this.#ctx, this.#stop.signal))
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
    for (const name of await sweepHookJobs(this.#ctx, signal)) this.#options.log(`removed the job container ${name}`);
  }

  async #watchTriggers(signal: AbortSignal): Promise<void> {
    const { clock } = this.#deps;
    while (!signal.aborted) {
      try {
        await clock.sleep(TRIGGER_POLL_MS, signal, true);
      } catch {
        return;
      }
      let triggers: ReturnType<Nudges['take']> = [];
      try {
        triggers = this.#triggers.take();
      } catch (error) {
        this.#logInternalError('reading reconcile triggers', error);
      }
      for (const trigger of triggers) {
        if (trigger.fetch) await this.refresh('nudge');
        const declared = [...(this.#snapshot?.fleet.stacks.keys() ?? []), ...this.#listRequestStacks()];
        for (const name of trigger.stack === '' ? declared : [trigger.stack]) {
          this.#queue.forget(name);
          this.#queue.add(name, 'nudge');
        }
        this.#triggers.done(trigger, clock.nowMs());
      }
    }
  }
}
