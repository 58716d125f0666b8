// Does the controller's work once, in order, for `windlass run --once`.

import { nextHealMs } from '../core/status/heal-backoff.ts';
import { readHealTimes } from '../operations/reconcile/update-status.ts';
import type { FleetSnapshot } from '../operations/source/fleet-reader.ts';
import { isLocked } from '../state/leases.ts';
import type { BackupSchedule } from './backup-schedule.ts';
import type { DrillSchedule } from './drill-schedule.ts';
import { collectGarbage } from './garbage-collector.ts';
import { runDueImageChecks } from './image-schedule.ts';
import type { NodeMonitor } from './node-monitor.ts';
import type { Recovery } from './recovery.ts';
import type { Replication } from './replication.ts';
import type { Resync } from './resync.ts';
import type { ControllerScope } from './scope.ts';
import type { SourceReconciler } from './source-reconciler.ts';

export interface SinglePassParts {
  readonly monitor: NodeMonitor;
  readonly recovery: Recovery;
  readonly source: SourceReconciler;
  readonly resync: Resync;
  readonly backups: BackupSchedule;
  readonly drills: DrillSchedule;
  readonly replication: Replication;
}

const TRIGGER = 'once';
/** How long a pass waits for services that it did not start itself, as after a reboot. */
const MAX_STARTUP_WAIT_MS = 2 * 60_000;
/** A pass waits for a delayed heal only if it is due this soon. */
const MAX_HEAL_WAIT_MS = 10_000;
const RECHECK_MS = 500;

export class SinglePass {
  readonly #scope: ControllerScope;
  readonly #parts: SinglePassParts;
  /** Set by the first wait, so that all waits of a pass share one limit. */
  #waitUntilMs: number | undefined;

  constructor(scope: ControllerScope, parts: SinglePassParts) {
    this.#scope = scope;
    this.#parts = parts;
  }

  async run(): Promise<void> {
    const { deps } = this.#scope;
    const { monitor, recovery, source, resync, backups, drills, replication } = this.#parts;
    await recovery.start();
    await drills.cleanUp();
    // The other stacks are reconciled meanwhile.
    void recovery.resumeRestores();
    await this.#runStep(() => source.refresh(TRIGGER));
    await this.#waitForStartingStacks();
    await this.#runOnEngine((snapshot) => runDueImageChecks(this.#scope, snapshot));
    // A request waits while its stack is being deployed, and runs only directly after a fetch.
    if (deps.trust?.anchor) await this.#runStep(() => source.refresh(TRIGGER));
    // No engine events are watched, so this finds the effects of one stack's deploy on the others.
    await this.#runStep(() => resync.run(TRIGGER));
    await this.#waitForStartingStacks();
    const { fleet } = this.#scope.revision.snapshot ?? {};
    for (const name of fleet ? [...fleet.layers.flat(), ...fleet.broken.keys()] : [])
      await this.#runOnEngine((snapshot) => backups.runIfDue(snapshot, name));
    await this.#runStep(() => replication.runDue());
    await this.#runOnEngine((snapshot) => drills.runDue(snapshot));
    await this.#runOnEngine(() => collectGarbage(this.#scope, monitor));
  }

  /** Runs the step and all the work that follows from it. */
  async #runStep(step: () => Promise<void>): Promise<void> {
    if (this.#scope.stop.aborted) return;
    await step();
    await this.#drain();
  }

  async #runOnEngine(step: (snapshot: FleetSnapshot) => Promise<void>): Promise<void> {
    const { snapshot } = this.#scope.revision;
    if (snapshot && this.#parts.monitor.isReachable) await this.#runStep(() => step(snapshot));
  }

  /** Each of these parts can start work in the others, so all must be idle at the same time. */
  async #drain(): Promise<void> {
    const { queue } = this.#scope;
    const { recovery, source, resync } = this.#parts;
    do {
      await source.idle();
      await source.requests.idle();
      await recovery.idle();
      await resync.idle();
      await queue.idle();
    } while (source.isRunning || source.requests.isRunning || resync.isRunning);
  }

  /** The queue's own timers check these stacks again. */
  async #waitForStartingStacks(): Promise<void> {
    const { deps, revision, stop } = this.#scope;
    const { clock, settings } = deps;
    this.#waitUntilMs ??= clock.nowMs() + Math.min(settings.timeoutMs, MAX_STARTUP_WAIT_MS);
    const names = [...(revision.snapshot?.fleet.stacks.keys() ?? []), ...revision.listRequestStacks()];
    while (!stop.aborted && clock.nowMs() < this.#waitUntilMs && names.some((name) => this.#isAboutToChange(name)))
      await this.#runStep(() => clock.sleep(RECHECK_MS, stop).catch(() => {}));
  }

  #isAboutToChange(name: string): boolean {
    const { deps, queue } = this.#scope;
    if (queue.failures(name) > 0 || isLocked(deps, name)) return false;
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
