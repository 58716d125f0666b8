// Does the controller's work once, in order, for `windlass run --once`.

import { waitAtMost } from '../core/async/race.ts';
import { getNodeName } from '../core/state/stack-id.ts';
import { nextHealMs } from '../core/status/heal-backoff.ts';
import { readHealTimes } from '../operations/reconcile/update-status.ts';
import { isLocked } from '../state/leases.ts';
import type { NodeController } from './node-controller.ts';
import type { Nodes } from './nodes.ts';
import type { Scheduler } from './scheduler.ts';
import { DueLoop, type DueWork } from './schedules/due-loop.ts';
import type { ControllerScope } from './scope.ts';
import type { SourceReconciler } from './source-reconciler.ts';

export interface SinglePassParts {
  readonly nodes: Nodes;
  readonly source: SourceReconciler;
  readonly schedulers: readonly Scheduler[];
  readonly storeWork: readonly DueWork[];
}

const TRIGGER = 'once';
/** How long a pass waits for services that it did not start itself, as after a reboot. */
const MAX_STARTUP_WAIT_MS = 2 * 60_000;
/** A pass waits for a delayed heal only if it is due this soon. */
const MAX_HEAL_WAIT_MS = 10_000;
const RECHECK_MS = 500;
const RECONCILE_BESIDE_JOBS_MS = 15_000;

export class SinglePass {
  readonly #scope: ControllerScope;
  readonly #parts: SinglePassParts;
  /** Set by the first wait, so that all waits of a pass share one limit. */
  #waitUntilMs: number | undefined;

  constructor(scope: ControllerScope, parts: SinglePassParts) {
    this.#scope = scope;
    this.#parts = parts;
  }

  /** Call this after the nodes have been started. */
  async run(): Promise<void> {
    const { nodes, source } = this.#parts;
    await this.#runStep(() => source.refresh(TRIGGER));
    const prompt = this.#listReachable();
    await this.#runDueWork();
    // The work above did not wait for the nodes that were slow to answer. If one has answered since, the work runs
    // again.
    await Promise.all(nodes.all.map((node) => node.waitWhileReachable(node.idle())));
    if (nodes.all.length > 1 && this.#listReachable().some((node) => !prompt.includes(node))) await this.#runDueWork();
    const checks = this.#listReachable().map((node) => node.waitWhileReachable(node.monitor.health.checkOnce()));
    await this.#runStep(async () => void (await Promise.all(checks)));
  }

  async #runDueWork(): Promise<void> {
    const { deps } = this.#scope;
    const { nodes, source, storeWork } = this.#parts;
    await this.#waitForJobs();
    await this.#waitForStartingStacks();
    await this.#runOnNodes((scheduler) => scheduler.runOnce('imageChecks'));
    // A request waits while its stack is being deployed, and runs only directly after a fetch.
    if (deps.trust?.anchor) await this.#runStep(() => source.refresh(TRIGGER));
    // No engine events are watched, so this finds the effects of one stack's deploy on the others.
    await this.#runStep(() => nodes.resync(TRIGGER));
    await this.#waitForStartingStacks();
    await this.#runOnNodes((scheduler) => scheduler.runOnce('pageChecks'));
    await this.#runOnNodes((scheduler) => scheduler.runOnce('backups'));
    await this.#runOnNodes((scheduler) => scheduler.startOnce('jobs'));
    await this.#waitForJobs();
    await this.#runStep(() => new DueLoop(this.#scope).runOnce(storeWork));
    await this.#runOnNodes((scheduler) => scheduler.runOnce('drills'));
    await this.#runOnNodes(({ node }) => node.collectGarbage());
  }

  /** Waits for the running jobs. No other pass can start meanwhile, so this one goes on healing and deploying fixes. */
  async #waitForJobs(): Promise<void> {
    const { nodes, source, schedulers } = this.#parts;
    const follow = async (): Promise<void> => {
      for (const scheduler of schedulers) await scheduler.startOnce('runningJobs');
    };
    await follow();
    const ended = Promise.all(
      schedulers.map((scheduler) =>
        scheduler.node.waitWhileReachable(scheduler.node.track(scheduler.idle('runningJobs', 'jobs'))),
      ),
    );
    while (!(await waitAtMost(this.#scope.deps.clock, RECONCILE_BESIDE_JOBS_MS, ended))) {
      await this.#runStep(() => source.refresh(TRIGGER));
      await this.#runStep(() => nodes.resync(TRIGGER));
    }
    await this.#runStep(follow);
  }

  #listReachable(): readonly NodeController[] {
    return this.#parts.nodes.all.filter(({ monitor }) => monitor.isReachable);
  }

  /** Runs the step and all the work that follows from it. */
  async #runStep(step: () => Promise<void>): Promise<void> {
    if (this.#scope.stop.aborted) return;
    await step();
    await this.#drain();
  }

  async #runOnNodes(step: (scheduler: Scheduler) => Promise<void>): Promise<void> {
    if (!this.#scope.revision.snapshot) return;
    await this.#runStep(async () => {
      const reachable = this.#parts.schedulers.filter(({ node }) => node.monitor.isReachable);
      await Promise.all(reachable.map((each) => each.node.waitWhileReachable(each.node.track(step(each)))));
    });
  }

  /**
   * Waits until the source reconciler, the request runner and the nodes are idle. Each can start work in the others, so
   * all must be idle at the same time.
   */
  async #drain(): Promise<void> {
    const { nodes, source } = this.#parts;
    const listAwaited = () =>
      nodes.all.filter(({ isAlwaysAwaited, monitor }) => isAlwaysAwaited || monitor.isReachable);
    do {
      await source.idle();
      await source.requests.idle();
      await Promise.all(listAwaited().map((node) => node.waitWhileReachable(node.idle())));
    } while (source.isRunning || source.requests.isRunning || listAwaited().some(({ isBusy }) => isBusy));
  }

  /**
   * Waits, for a limited time, while a stack is still starting or is about to be healed or deployed. It only waits,
   * because the timers of the reconcile queue check those stacks again.
   */
  async #waitForStartingStacks(): Promise<void> {
    const { deps, revision, stop } = this.#scope;
    const { clock, settings } = deps;
    this.#waitUntilMs ??= clock.nowMs() + Math.min(settings.timeoutMs, MAX_STARTUP_WAIT_MS);
    const names = [...(revision.snapshot?.fleet.stacks.keys() ?? []), ...revision.listRequestStacks()];
    while (!stop.aborted && clock.nowMs() < this.#waitUntilMs && names.some((name) => this.#isAboutToChange(name)))
      await this.#runStep(() => clock.sleep(RECHECK_MS, stop).catch(() => {}));
  }

  #isAboutToChange(name: string): boolean {
    const { deps, queue, nodes } = this.#scope;
    if (!nodes.isReachable(getNodeName(name)) || queue.failures(name) > 0 || isLocked(deps, name)) return false;
    const reasons = new Map(deps.store.conditions(name).map(({ type, reason }) => [type, reason]));
    if (reasons.get('Ready') === 'Superseded') return true;
    if (reasons.get('Ready') === 'DriftDetected') {
      const nowMs = deps.clock.nowMs();
      const waitMs = nextHealMs(readHealTimes(deps, name), nowMs) - nowMs;
      return waitMs > -RECHECK_MS && waitMs <= MAX_HEAL_WAIT_MS;
    }
    const reconciling = reasons.get('Reconciling');
    return reasons.get('Healthy') === 'Progressing' && (reconciling === 'Progressing' || reconciling === 'Retrying');
  }
}
