// Runs the part of the reconcile loop that belongs to one node. No other node waits for anything in here.

import { raceAbort, waitAtMost } from '../core/async/race.ts';
import { Fault } from '../core/fault.ts';
import { FLEET, getNodeName } from '../core/state/stack-id.ts';
import type { Observer } from '../engine/observer.ts';
import { removeUnusedImages } from '../operations/deploy/collect-images.ts';
import { removeExpiredHookJobs } from '../operations/hooks/job-cleanup.ts';
import { stopReplacedCopies } from '../operations/lifecycle/replaced-copies.ts';
import { removeExpiredData } from '../operations/restore/retained-data.ts';
import type { ActiveDeploys } from './active-deploys.ts';
import type { DependencyWaits } from './dependency-waits.ts';
import type { FleetStatus } from './fleet-status.ts';
import { NodeMonitor } from './node-monitor.ts';
import { Pruner } from './pruner.ts';
import type { ReconcileResult } from './queue.ts';
import { Recovery } from './recovery.ts';
import { Resync } from './resync.ts';
import type { ControllerScope, NodeScope } from './scope.ts';
import { StackReconciler } from './stack-reconciler.ts';
import { poll } from './watch/poll.ts';

/** What the nodes share. */
export interface NodeControllerParts {
  readonly fleetStatus: FleetStatus;
  readonly deploys: ActiveDeploys;
  readonly dependencyWaits: DependencyWaits;
  readonly progress: ((stack: string) => Observer) | undefined;
  readonly isRecovering: (stack: string) => boolean;
  readonly onInstalled: (stack: string) => void;
  /** Fetches the source in the background, so that waiting requests continue. */
  readonly refresh: (trigger: string) => void;
}

/** A node that drops all packets breaks no connection, so only a probe notices it. */
const PROBE_INTERVAL_MS = 5_000;
const PROBE_TIMEOUT_MS = 10_000;
/** At shutdown, a node that is still busy is probed at this interval, and abandoned unless it answers in time. */
const SHUTDOWN_CHECK_MS = 1_000;
const SHUTDOWN_PROBE_TIMEOUT_MS = 4_000;

export class NodeController {
  readonly scope: NodeScope;
  readonly monitor: NodeMonitor;
  readonly recovery: Recovery;
  readonly resync: Resync;
  readonly #stacks: StackReconciler;
  readonly #abandon = new AbortController();
  readonly #loops: Promise<unknown>[] = [];
  readonly #deploys: ActiveDeploys;
  #isCheckingHostFiles = false;

  constructor(fleetScope: ControllerScope, node: string, parts: NodeControllerParts) {
    const ctx = fleetScope.ctx.forNode(node);
    const scope: NodeScope = {
      ...fleetScope,
      ctx,
      deps: ctx.deps,
      // Adding a listener to a signal searches all that it has, so the nodes must not share one.
      stop: AbortSignal.any([fleetScope.stop]),
      abort: AbortSignal.any([fleetScope.abort, this.#abandon.signal]),
      node,
      isOnlyNode: ctx.nodeNames.length === 1,
      owns: (stack) => getNodeName(stack) === node,
    };
    this.scope = scope;
    const releaseDependents = (): void => parts.dependencyWaits.releaseByNode(node);
    const monitor = new NodeMonitor(scope, parts.fleetStatus, {
      onOutage: releaseDependents,
      onReachable: () => {
        if (scope.isOnlyNode) return;
        void this.recovery.resumeRestores();
        if (scope.deps.trust?.anchor) parts.refresh('request');
      },
    });
    const recovery = new Recovery(scope, monitor, () => parts.refresh('restore ended'));
    this.#deploys = parts.deploys;
    const pruner = new Pruner(scope, parts.deploys, recovery);
    this.monitor = monitor;
    this.recovery = recovery;
    this.resync = new Resync(scope, { ...parts, monitor, recovery, pruner, onEvaluated: releaseDependents });
    this.#stacks = new StackReconciler(scope, { ...parts, monitor, recovery, resync: this.resync });
  }

  /** Starts the recovery of interrupted work. If there are several nodes, it does not wait for this one to answer. */
  async start(): Promise<void> {
    if (!this.scope.isOnlyNode) {
      this.#loops.push(this.#recoverIfReachable(), this.#probeUntilStopped());
      return;
    }
    await this.recovery.start();
  }

  /** Starts the event stream and the periodic resync. */
  watch(intervalMs: number): void {
    const { deps, stop } = this.scope;
    this.#loops.push(
      poll(deps.clock, intervalMs, stop, async () => {
        await this.resync.run('schedule');
        if (!this.monitor.isReachable) return;
        await this.collectGarbage();
        void this.recovery.resumeRestores();
      }),
      this.monitor.watch((trigger) => this.resync.run(trigger)),
      this.monitor.health.watch(),
      this.monitor.swarm.watch((trigger) => this.resync.run(trigger)),
    );
  }

  /** Adds work that `stop` waits for while the node answers. */
  track(work: Promise<void>): Promise<void> {
    this.#loops.push(work);
    return work;
  }

  async reconcile(stack: string, triggers: ReadonlySet<string>): Promise<ReconcileResult> {
    // The node's first resync queues the stack again, as does the end of its recovery.
    if (!this.recovery.hasStarted || this.recovery.isRecovering(stack)) return { kind: 'done' };
    return this.#stacks.reconcile(stack, triggers);
  }

  /** An edited host file acts like a commit: it also ends the backoff of the stacks that use it. */
  async reconcileHostChanges(): Promise<void> {
    const { ctx, queue, isOnlyNode } = this.scope;
    if (this.#isCheckingHostFiles || !(isOnlyNode || this.monitor.isReachable)) return;
    const trigger = 'host file changed';
    this.#isCheckingHostFiles = true;
    const stacks = await ctx.resolver.hostWatch.takeChanged().finally(() => {
      this.#isCheckingHostFiles = false;
    });
    for (const name of stacks) {
      this.#deploys.noteEdit(name, 'file');
      queue.resetBackoff(name);
      if (queue.isBusy(name)) queue.add(name, trigger);
    }
    if (stacks.length > 0) await this.resync.run(trigger);
  }

  collectGarbage(): Promise<void> {
    return collectGarbage(this.scope, this.monitor);
  }

  get isBusy(): boolean {
    return this.resync.isRunning || !this.scope.queue.isIdle(this.scope.node);
  }

  /**
   * Whether callers keep waiting for this node's work during an outage of its engine. They do if it is the only node,
   * so that no other is held up, or if its Swarm stacks can go on through another manager.
   */
  get isAlwaysAwaited(): boolean {
    const { deps, node, isOnlyNode } = this.scope;
    return isOnlyNode || deps.nodeConnections?.get(node)?.hasOtherManagers === true;
  }

  /** Unless the node is always awaited, the wait ends when it has an outage. */
  async waitWhileReachable(work: Promise<unknown>): Promise<void> {
    const { lost } = this.monitor;
    if (this.isAlwaysAwaited) await work;
    else
      await raceAbort(work, lost).catch((error: unknown) => {
        if (!lost.aborted) throw error;
      });
  }

  async idle(): Promise<void> {
    await this.recovery.idle();
    await this.resync.idle();
    await this.scope.queue.idle(this.scope.node);
  }

  /**
   * Call this after the stop signal. Work on a node that does not answer is cancelled, and the next start resumes it.
   */
  async stop(): Promise<void> {
    const { deps, queue, node, isOnlyNode, abort } = this.scope;
    const finished = queue.idle(node).then(() => Promise.allSettled([...this.#loops, this.idle()]));
    if (isOnlyNode) return void (await finished);
    const ended = new AbortController();
    void finished.then(() => ended.abort());
    while (!(await waitAtMost(deps.clock, SHUTDOWN_CHECK_MS, finished))) {
      if (this.#abandon.signal.aborted) return;
      if (await this.monitor.probe(SHUTDOWN_PROBE_TIMEOUT_MS, ended.signal))
        this.#abandon.abort(abort.reason ?? new Fault('CANCELLED', `node ${node} was unreachable at shutdown`));
    }
  }

  /**
   * Starts the crash recovery at once, so that services that an interrupted backup left stopped need not wait for the
   * first fetch. If this fails, the node's first resync starts the recovery.
   */
  async #recoverIfReachable(): Promise<void> {
    try {
      await stopReplacedCopies(this.scope.ctx, await this.monitor.observe([]), this.scope.abort);
      await this.recovery.start();
    } catch (error) {
      this.monitor.reportError(error);
    }
  }

  async #probeUntilStopped(): Promise<void> {
    const { deps, reporter, stop, node } = this.scope;
    const probe = async (): Promise<void> => {
      const fault = await this.monitor.probe(PROBE_TIMEOUT_MS, stop);
      try {
        if (fault) {
          if (!this.monitor.outage) this.monitor.reopenEventStream();
          this.monitor.reportError(fault);
        } else if (this.monitor.outage) void this.resync.run('engine connected');
      } catch (error) {
        reporter.logInternalError(`reporting the outage of node ${node}`, error);
      }
    };
    await probe();
    await poll(deps.clock, PROBE_INTERVAL_MS, stop, probe);
  }
}

/** Removes a node's job containers and pre-restore data whose retention period has ended. */
async function collectGarbage({ ctx, reporter, stop }: ControllerScope, monitor: NodeMonitor): Promise<void> {
  try {
    for (const name of await removeExpiredHookJobs(ctx, stop)) reporter.log(`removed the job container ${name}`);
  } catch (error) {
    monitor.reportError(error);
  }
  try {
    for (const name of await removeExpiredData(ctx, stop))
      reporter.emit(
        FLEET,
        'info',
        'KeptDataRemoved',
        `removed the pre-restore data ${name}: its retention period ended`,
      );
  } catch (error) {
    reporter.logInternalError('removing expired pre-restore data', error);
  }
  await removeUnusedImages(ctx, stop, (message, stack) => reporter.log(message, stack === undefined ? {} : { stack }));
}
