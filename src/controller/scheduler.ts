// Runs the work that a node's stacks schedule: backups, jobs, image checks and drills. They share one loop, and
// core/status/schedule.ts says what is due.

import { listStacksOnNode } from '../core/spec/fleet-index.ts';
import { recordBackupNeeds } from '../operations/protection/record-needs.ts';
import type { NodeController } from './node-controller.ts';
import type { Nodes } from './nodes.ts';
import { scheduleBackups } from './schedules/backups.ts';
import { scheduleDrills } from './schedules/drills.ts';
import { DueLoop, type DueWork } from './schedules/due-loop.ts';
import { scheduleImageChecks } from './schedules/image-checks.ts';
import { followJobs, scheduleJobs } from './schedules/jobs.ts';
import { schedulePageChecks } from './schedules/page-checks.ts';
import { schedulePasswordChecks } from './schedules/password-checks.ts';

export type WorkKind = 'runningJobs' | 'backups' | 'jobs' | 'imageChecks' | 'pageChecks' | 'passwordChecks' | 'drills';

const RECORD_MS = 60_000;

export class Scheduler {
  readonly node: NodeController;
  readonly #loop: DueLoop;
  /** In the order in which they start. */
  readonly #kinds: Readonly<Record<WorkKind, DueWork>>;
  #recordedMark = '';

  constructor(node: NodeController, nodes: Nodes, refresh: (trigger: string) => void) {
    const { scope } = node;
    const isAvailable = (stack: string): boolean => nodes.isStackReachable(stack) && !nodes.isRecovering(stack);
    this.node = node;
    this.#loop = new DueLoop(scope);
    this.#kinds = {
      runningJobs: followJobs(node, { isAvailable, refresh }),
      backups: scheduleBackups(scope, isAvailable),
      jobs: scheduleJobs(node, { isAvailable, refresh }),
      imageChecks: scheduleImageChecks(scope),
      pageChecks: schedulePageChecks(scope, isAvailable),
      passwordChecks: schedulePasswordChecks(scope, isAvailable),
      drills: scheduleDrills(scope),
    };
  }

  /**
   * Starts the scheduling loop. Call this after the first resync, so that after a downtime the pending deploys go
   * before the missed backups and jobs.
   */
  watch(): void {
    void this.node.track(this.#loop.watch(Object.values(this.#kinds), () => this.#recordAllNeeds()));
  }

  /** For a single pass: starts what is due now, and does not wait for the last runs to end. */
  startOnce(kind: WorkKind): Promise<void> {
    return this.#loop.startOnce(this.#kinds[kind]);
  }

  async runOnce(kind: WorkKind): Promise<void> {
    this.#recordAllNeeds();
    await this.startOnce(kind);
    await this.idle(kind);
  }

  async idle(...kinds: readonly WorkKind[]): Promise<void> {
    await Promise.all(kinds.map((kind) => this.#loop.idle(this.#kinds[kind])));
  }

  /** Stores what the accepted commit says about the stack's backups. Never throws. */
  recordNeeds(name: string): void {
    const { deps, revision, reporter } = this.node.scope;
    const stack = revision.snapshot?.fleet.stacks.get(name);
    try {
      if (stack) recordBackupNeeds(deps, stack);
    } catch (error) {
      reporter.logInternalError(`recording the backup settings of ${name}`, error);
    }
  }

  /**
   * Calls `recordNeeds` for all stacks after each commit and at intervals. A reconcile would not be enough: none
   * follows a commit that changes only backup settings, or a change of mounts that a resync finds.
   */
  #recordAllNeeds(): void {
    const { deps, revision, node } = this.node.scope;
    const { snapshot } = revision;
    const mark = `${revision.commit} ${Math.floor(deps.clock.nowMs() / RECORD_MS)}`;
    if (!snapshot || mark === this.#recordedMark) return;
    this.#recordedMark = mark;
    for (const { name } of listStacksOnNode(snapshot.fleet, node)) this.recordNeeds(name);
  }
}
