// Assembles, starts and stops the reconcile loop. Watches and resyncs queue stack names, and a reconcile works on one.
// The loop is level-triggered: its actions depend on the current state, never on the event that triggered it.

import { Fault } from '../core/fault.ts';
import { warnAboutRootGrants } from '../core/host-access/root-grants.ts';
import { plural } from '../core/plural.ts';
import { FLEET, getNodeName } from '../core/state/stack-id.ts';
import { backoffMs } from '../core/status/backoff.ts';
import type { Log } from '../core/status/log-entry.ts';
import type { ZonedSchedule } from '../core/status/schedule.ts';
import { multiplex, type Observer } from '../engine/observer.ts';
import { createBackupAction } from '../operations/backup/backup.ts';
import { createCoverageCheck } from '../operations/backup/unarchived-data.ts';
import { OperationContext } from '../operations/context.ts';
import type { Dependencies } from '../operations/dependencies.ts';
import { fenceDependencies } from '../operations/fenced-ports.ts';
import { closeRunsAtStartup } from '../operations/guards/interrupted-runs.ts';
import { listNodesInUse } from '../operations/nodes/nodes-in-use.ts';
import { createRehearseAction } from '../operations/rehearse/gate.ts';
import { abandonInterruptedDrills } from '../operations/restore/drill/clean-up.ts';
import { ControllerLease } from '../state/controller-lease.ts';
import { createStepReporter } from '../state/current-steps.ts';
import { runUnderOnly } from '../state/lease-scope.ts';
import { isLocked } from '../state/leases.ts';
import { ActiveDeploys } from './active-deploys.ts';
import { ActiveRevision } from './active-revision.ts';
import type { ControllerActivity, WorkTiming } from './activity.ts';
import { DependencyWaits } from './dependency-waits.ts';
import { DiskWatch } from './disk-watch.ts';
import { FleetStatus } from './fleet-status.ts';
import { HeadStart } from './head-start.ts';
import { Heartbeat } from './heartbeat.ts';
import { Nodes } from './nodes.ts';
import type { Notifier } from './notifications/notifier.ts';
import type { PassFailures, PassProblem } from './pass-failures.ts';
import { listPassProblems } from './pass-problems.ts';
import type { PullRequestReporter } from './pull-requests/pull-request-reporter.ts';
import { Queue, type ReconcileResult } from './queue.ts';
import { Reporter } from './reporter.ts';
import { Scheduler } from './scheduler.ts';
import { checkClock, scheduleClockChecks } from './schedules/clock.ts';
import { cleanUpDrills } from './schedules/drills.ts';
import { DueLoop, type DueWork } from './schedules/due-loop.ts';
import { Replication } from './schedules/replication.ts';
import { SelfBackupSchedule } from './schedules/self-backup.ts';
import { StoreChecks } from './schedules/store-checks.ts';
import { createFreeingWork } from './schedules/unfreed-space.ts';
import type { ControllerScope } from './scope.ts';
import { SinglePass } from './single-pass.ts';
import { SourceReconciler } from './source-reconciler.ts';
import { STATUS_CHECK_MS, StatusPublisher } from './status-publisher.ts';
import { watchSchedule } from './watch/cron.ts';
import { poll } from './watch/poll.ts';
import { findGitDirectory, watchPushes } from './watch/push.ts';
import { watchTriggers } from './watch/triggers.ts';
import { type WebhookInbox, watchWebhooks } from './watch/webhook.ts';

export interface ControllerOptions {
  readonly deps: Dependencies;
  /** Null turns off both polling and the watch on a local repository. */
  readonly pollMs: number | null;
  /** The times of additional fetches, each followed by a full resync. */
  readonly schedule?: ZonedSchedule;
  /** Each webhook delivery causes a fetch. If `pollMs` is null, it only updates the pull requests. */
  readonly webhooks?: WebhookInbox;
  /** The interval of the full resync, which runs regardless of events. */
  readonly intervalMs: number;
  /** Returns the observer that logs the progress of a stack's deploy. */
  readonly progress?: (stack: string) => Observer;
  readonly log: Log;
  /** Receives the failures of a single pass. */
  readonly failures?: PassFailures | undefined;
  readonly onTiming?: (timing: WorkTiming) => void;
}

/**
 * The most stacks of one node that are reconciled at once, including those that wait. Only `concurrency` of them change
 * the node's engine at a time.
 */
const MAX_IN_FLIGHT = 64;
/**
 * Each stack that is being reconciled costs memory and a lease. Once all nodes together reach this number, a node
 * starts another reconcile only if it runs fewer than `concurrency`.
 */
const MAX_TOTAL_IN_FLIGHT = 256;
/** The heartbeat lets other processes notice soon that the controller was killed. */
const HEARTBEAT_MS = 5_000;
/** Pull requests are updated after every fetch, and at this interval if the source is not polled. */
const PULL_REQUEST_POLL_MS = 60_000;
const OUTCOME_CHECK_MS = 5_000;

export class Controller {
  /**
   * Aborts with LOCK_HELD or CONTROLLER_REPLACED when another controller takes over. All work is aborted; call `stop`
   * next.
   */
  readonly replaced: AbortSignal;
  readonly #lease: ControllerLease;
  readonly #options: ControllerOptions;
  readonly #scope: ControllerScope;
  readonly #nodes: Nodes;
  readonly #deploys: ActiveDeploys;
  readonly #source: SourceReconciler;
  readonly #schedulers: ReadonlyMap<string, Scheduler>;
  /** The scheduled work on the archive stores, in the order in which a single pass does it. */
  readonly #storeWork: readonly DueWork[];
  readonly #disks: DiskWatch;
  readonly #status: StatusPublisher;
  readonly #selfBackup: SelfBackupSchedule;
  readonly #stop = new AbortController();
  readonly #abort = new AbortController();
  readonly #stopped = new AbortController();
  readonly #loops: Promise<unknown>[] = [];
  readonly #closers: (() => Promise<void>)[] = [];
  #pullRequests: PullRequestReporter | null = null;
  #isSinglePass = false;

  constructor(options: ControllerOptions) {
    this.#options = options;
    const { log, progress } = options;
    const deps = fenceDependencies(options.deps);
    const ctx = new OperationContext(deps);
    ctx.createArchive = createBackupAction(ctx);
    ctx.findUnarchivedData = createCoverageCheck(ctx);
    ctx.rehearseUpdate = createRehearseAction(ctx);
    this.#lease = new ControllerLease(deps);
    const headStart = new HeadStart(deps.clock);
    const queue: Queue = new Queue({
      clock: deps.clock,
      concurrency: MAX_IN_FLIGHT,
      underLoad: { total: MAX_TOTAL_IN_FLIGHT, perGroup: deps.settings.concurrency },
      getGroup: getNodeName,
      // A single pass leaves retries to the next pass, or failing stacks could keep it running forever.
      delayMs: (failures, random) => (this.#isSinglePass ? Number.POSITIVE_INFINITY : backoffMs(failures, random)),
      work: (stack, triggers) => runUnderOnly(this.#lease, () => this.#processStack(stack, triggers)),
      onIdle: (stack) => {
        headStart.end(stack);
        dependencyWaits.release(stack);
      },
      onError: (stack, error) => this.#scope.reporter.logError(stack, String(error)),
    });
    const stop = this.#stop.signal;
    const revision = new ActiveRevision(deps);
    const reporter = new Reporter({ deps, revision, queue, stop, log, failures: options.failures });
    const isReachable = (node: string): boolean => this.#nodes.isReachable(node);
    const scope: ControllerScope = {
      deps,
      ctx,
      revision,
      queue,
      headStart,
      reporter,
      nodes: { isReachable, hasOutage: (node) => this.#nodes.hasOutage(node) },
      stop,
      abort: this.#abort.signal,
      checkForSuccessor: () => this.#selfBackup.checkForSuccessor(),
      onTiming: options.onTiming,
    };
    this.#scope = scope;
    this.#selfBackup = new SelfBackupSchedule(scope, options.pollMs);
    this.replaced = AbortSignal.any([this.#lease.lost, this.#selfBackup.replaced]);
    this.replaced.addEventListener('abort', () => {
      this.#stop.abort(this.replaced.reason);
      this.#abort.abort(this.replaced.reason);
    });

    const fleetStatus = new FleetStatus(scope);
    const dependencyWaits = new DependencyWaits(scope);
    const deploys = new ActiveDeploys(scope);
    const refresh = (trigger: string): void => {
      if (!stop.aborted) void this.#refresh(trigger);
    };
    this.#deploys = deploys;
    const observeDeploy = (stack: string): Observer => multiplex(headStart.observe(stack), progress?.(stack));
    this.#nodes = new Nodes(scope, { fleetStatus, deploys, dependencyWaits, progress: observeDeploy, refresh });
    this.#source = new SourceReconciler(scope, { fleetStatus, deploys, nodes: this.#nodes });

    const signal = AbortSignal.any([stop, scope.abort]);
    const emit = reporter.emit.bind(reporter);
    const replication = new Replication({
      deps,
      revision,
      emit: (...event) => emit(FLEET, ...event),
      log,
      reportFailure: (failure) => reporter.reportFailure(failure),
      signal,
    });
    this.#storeWork = [new StoreChecks(scope), createFreeingWork(scope), replication];
    this.#schedulers = new Map(
      this.#nodes.all.map((node) => [node.scope.node, new Scheduler(node, this.#nodes, refresh)]),
    );
    this.#disks = new DiskWatch(scope);
    this.#status = new StatusPublisher(scope);
  }

  /** Starts the watches, and resolves after the first fetch and resync. */
  async start(): Promise<void> {
    if (this.#selfBackup.isEnabled) await this.#selfBackup.assertNotReplaced();
    this.#lease.acquire();
    void this.#renewLeaseUntilStopped();
    for (const { summary } of warnAboutRootGrants(this.#scope.deps.settings))
      this.#scope.reporter.log(summary, { level: 'warning' });
    await runUnderOnly(this.#lease, () => this.#startLoops());
  }

  /** Use this instead of `start`. It does all the work that is due now, and starts no watches. Call `stop` next. */
  async runOnce(): Promise<readonly PassProblem[]> {
    this.#isSinglePass = true;
    if (this.#selfBackup.isEnabled) await this.#selfBackup.assertNotReplaced();
    this.#stop.signal.throwIfAborted();
    const startedAtMs = this.#scope.deps.clock.nowMs();
    this.#lease.acquire();
    void this.#renewLeaseUntilStopped();
    const pass = new SinglePass(this.#scope, {
      nodes: this.#nodes,
      source: this.#source,
      schedulers: [...this.#schedulers.values()],
      storeWork: this.#storeWork,
    });
    return runUnderOnly(this.#lease, async () => {
      const finished = this.#createNotifier().then(async (notifier) => {
        try {
          await this.#startRecovery();
          await pass.run();
        } finally {
          if (notifier) await this.#disks.measureOnce();
          await notifier?.runOnce();
        }
        await this.#createHeartbeat()?.beat();
        await this.#status.runDue();
        await this.#selfBackup.finish(true);
        await (await this.#createPullRequestReporter())?.runOnce();
      });
      // A single pass also watches for triggers, such as that of `windlass reconcile`. Other commands see a running
      // controller, and wait for it to acknowledge them.
      this.#loops.push(
        finished,
        watchTriggers(this.#scope, this.#deploys, (trigger) => this.#refresh(trigger)),
      );
      await finished;
      return listPassProblems(this.#scope, startedAtMs);
    });
  }

  /**
   * Renews the controller's lease, also during startup recovery and a graceful shutdown, which can both take minutes.
   */
  async #renewLeaseUntilStopped(): Promise<void> {
    const { deps, reporter } = this.#scope;
    const signal = AbortSignal.any([this.#stopped.signal, this.replaced]);
    while (!signal.aborted) {
      try {
        await deps.clock.sleep(HEARTBEAT_MS, signal, true);
        this.#lease.renew();
      } catch (error) {
        if (!signal.aborted) reporter.logInternalError('writing the heartbeat', error);
      }
    }
  }

  /**
   * Starts to finish the work that a crash interrupted. If there are several nodes, each recovers when it first
   * answers.
   */
  async #startRecovery(): Promise<void> {
    const { deps } = this.#scope;
    checkClock(this.#scope, !this.#isSinglePass);
    // The runs that a crash left open are closed. The resync picks their stacks up again, because their unfinished
    // deploys are stored.
    closeRunsAtStartup(deps, (stack) => isLocked(deps, stack));
    abandonInterruptedDrills(deps);
    for (const node of this.#nodes.all) {
      await node.start();
      if (!node.scope.isOnlyNode) continue;
      await cleanUpDrills(node.scope);
      // Interrupted restores resume in the background, so that the other stacks are reconciled meanwhile.
      void node.recovery.resumeRestores();
    }
  }

  async #startLoops(): Promise<void> {
    const { deps } = this.#scope;
    const { source, clock, archives } = deps;
    const notifier = await this.#createNotifier();
    this.#loops.push(this.#disks.watch());
    if (notifier) this.#loops.push(notifier.watch());
    await this.#startRecovery();
    const { pollMs, schedule } = this.#options;
    const gitDir = pollMs !== null && source.spec.url.startsWith('/') ? await findGitDirectory(source.spec.url) : null;
    if (gitDir) this.#closers.push(await watchPushes(gitDir, () => void this.#refresh('push')));
    const signal = this.#stop.signal;
    const pullRequests = await this.#createPullRequestReporter();
    this.#pullRequests = pullRequests;
    const fleetWork = [scheduleClockChecks(this.#scope), ...this.#storeWork];
    if (deps.installation) fleetWork.push(this.#selfBackup);
    this.#loops.push(
      ...(pullRequests && pollMs === null ? [poll(clock, PULL_REQUEST_POLL_MS, signal, () => pullRequests.run())] : []),
      ...(pullRequests ? [poll(clock, OUTCOME_CHECK_MS, signal, () => pullRequests.runIfOutcomeChanged())] : []),
      ...(pollMs === null ? [] : [poll(clock, pollMs, signal, () => this.#refresh('poll'))]),
      ...(schedule ? [watchSchedule(clock, schedule, signal, () => this.#reconcileOnSchedule())] : []),
      // A rollback or a resume changes what the open pull requests would do.
      watchTriggers(
        this.#scope,
        this.#deploys,
        (trigger) => this.#refresh(trigger),
        () => void pullRequests?.run(),
      ),
      ...(archives ? [new DueLoop(this.#scope).watch(fleetWork)] : []),
      ...(this.#scope.deps.statusWriter ? [poll(clock, STATUS_CHECK_MS, signal, () => this.#status.runDue())] : []),
      poll(clock, HEARTBEAT_MS, signal, async () => this.#nodes.recoverInterruptedWork()),
      this.#reportQueue(),
    );
    for (const node of this.#nodes.all) node.watch(this.#options.intervalMs);
    await this.#refresh('start');
    for (const scheduler of this.#schedulers.values()) scheduler.watch();
    const heartbeat = this.#createHeartbeat();
    if (heartbeat) this.#loops.push(heartbeat.watch());
    const { webhooks } = this.#options;
    const target = { idle: () => this.#source.idle(), fetch: () => this.#fetchOnWebhook() };
    if (webhooks) this.#loops.push(watchWebhooks(clock, webhooks, signal, target));
  }

  /** The stacks whose reconcile has not begun are reported together, because there may be thousands. */
  async #reportQueue(): Promise<void> {
    const { deps, queue, stop } = this.#scope;
    const report = createStepReporter(deps, FLEET, 'queue');
    while (!stop.aborted) {
      const count = queue.countWaiting();
      report(count === 0 ? null : `${plural(count, 'stack')} waiting until others have been reconciled`);
      await deps.clock.sleep(HEARTBEAT_MS, stop, true).catch(() => {});
    }
    report(null);
  }

  /** Returns false if the source was unreachable. */
  async #fetchOnWebhook(): Promise<boolean> {
    // A schedule has replaced polling, and a fetch would deploy the commit before its time.
    if (this.#options.pollMs === null) {
      const message = 'a webhook arrived, but reconcile.schedule decides when to fetch; set `poll` to fetch at once';
      this.#options.log({ level: 'info', message });
      await this.#pullRequests?.run();
      return true;
    }
    await this.#refresh('webhook');
    return this.#source.isReachable;
  }

  /**
   * Returns null if no receiver of notifications is configured. After the last receiver was removed, the next start
   * still creates a notifier, which deletes the stored state of notifications.
   */
  async #createNotifier(): Promise<Notifier | null> {
    const { receivers = [], state } = this.#scope.deps;
    if (receivers.length === 0 && state.notify.cursor.get() === null) return null;
    const { Notifier } = await import('./notifications/notifier.ts');
    const { pollMs } = this.#options;
    return new Notifier(this.#scope, {
      nodes: this.#nodes,
      disks: this.#disks,
      pollMs,
      isSinglePass: this.#isSinglePass,
    });
  }

  #createHeartbeat(): Heartbeat | undefined {
    const { heartbeat: monitor } = this.#scope.deps;
    return (
      monitor && new Heartbeat(this.#scope, { monitor, source: this.#source, nodes: this.#nodes, lease: this.#lease })
    );
  }

  async #createPullRequestReporter(): Promise<PullRequestReporter | null> {
    const { forge, pullRequestMirror } = this.#scope.deps;
    if (!forge || !pullRequestMirror) return null;
    const { PullRequestReporter } = await import('./pull-requests/pull-request-reporter.ts');
    return new PullRequestReporter(this.#scope, forge, pullRequestMirror);
  }

  /** Returns false if the source was unreachable. */
  async #reconcileOnSchedule(): Promise<boolean> {
    await this.#refresh('schedule');
    await this.resync('schedule');
    return this.#source.isReachable;
  }

  /** Starts no new work and resolves when the running steps have finished. `abort` cancels those too. */
  async stop(): Promise<void> {
    this.#stop.abort(new Fault('CANCELLED', 'the controller is shutting down'));
    this.#deploys.close();
    this.#nodes.endWaitForSource();
    for (const close of this.#closers) await close();
    this.#scope.queue.close();
    await Promise.allSettled([...this.#nodes.all.map((node) => node.stop()), ...this.#loops, this.#source.idle()]);
    await this.#source.requests.idle();
    await this.#pullRequests?.idle();
    if (this.#lease.isLastOwner()) checkClock(this.#scope, false);
    if (this.#selfBackup.isEnabled && !this.replaced.aborted) await this.#selfBackup.finish(false);
    this.#stopped.abort();
    this.#lease.release();
  }

  abort(): void {
    this.#abort.abort(new Fault('CANCELLED', 'cancelled by a forced shutdown'));
  }

  /** Fetches the source, resyncs if the tip moved, and waits for the requests that are running. */
  async refresh(trigger: string): Promise<void> {
    await this.#refresh(trigger);
    await this.#source.requests.idle();
  }

  #refresh(trigger: string): Promise<void> {
    return runUnderOnly(this.#lease, async () => {
      await this.#source.refresh(trigger);
      void this.#pullRequests?.run();
    });
  }

  /** Evaluates all stacks and queues those that need work. */
  resync(trigger: string): Promise<void> {
    return runUnderOnly(this.#lease, () => this.#nodes.resync(trigger));
  }

  getActivity(): ControllerActivity {
    const { ctx, queue, revision } = this.#scope;
    const nodes = listNodesInUse(ctx, revision.snapshot?.fleet);
    return {
      ...queue.count(),
      disks: this.#disks.readings,
      isSourceReachable: this.#source.isReachable,
      nodes: nodes.map((node) => ({ node, isReachable: this.#nodes.isReachable(node) })),
    };
  }

  /** When a fetch last succeeded, or null if none has since the start. */
  get fetchedAtMs(): number | null {
    return this.#source.fetchedAtMs;
  }

  async #processStack(stack: string, triggers: ReadonlySet<string>): Promise<ReconcileResult> {
    // The stack is requeued when its recovery ends.
    if (this.#nodes.isRecovering(stack)) return { kind: 'done' };
    const { deps, onTiming } = this.#scope;
    const startedAtMs = deps.clock.nowMs();
    const { pendingRetries } = deps.state.controller;
    const askedAtMs = pendingRetries.get(stack);
    const result = await this.#nodes.reconcile(stack, triggers);
    if (askedAtMs !== null && pendingRetries.get(stack) === askedAtMs) pendingRetries.delete(stack);
    onTiming?.({ kind: 'reconcile', node: getNodeName(stack), durationMs: deps.clock.nowMs() - startedAtMs });
    this.#schedulers.get(getNodeName(stack))?.recordNeeds(stack);
    return result;
  }
}
