// Runs scheduled restore drills, one at a time on each node. They touch no live stack, so they run alongside the
// reconciles.

import { asFault } from '../core/fault.ts';
import { listInDeployOrder } from '../core/spec/fleet-index.ts';
import { cleanUpInterruptedDrills } from '../operations/restore/drill/clean-up.ts';
import { drill } from '../operations/restore/drill/drill.ts';
import { isDrillDue, updateDrillBackoff } from '../operations/restore/drill/drill-schedule.ts';
import type { FleetSnapshot } from '../operations/source/fleet-reader.ts';
import type { BackupScheduleOptions } from './backup-schedule.ts';

interface DrillScheduleOptions extends Omit<BackupScheduleOptions, 'hint' | 'isStackReachable'> {
  /** The stacks of an unreachable node stay due. By default every node counts as reachable. */
  readonly isReachable?: (node: string) => boolean;
}

export class DrillSchedule {
  readonly #options: DrillScheduleOptions;

  constructor(options: DrillScheduleOptions) {
    this.#options = options;
  }

  /** Runs the due drills of the nodes, each node independently. Never throws. */
  async runDue(snapshot: FleetSnapshot | null, nodes = this.#options.ctx.nodeNames): Promise<void> {
    const { archives, payloads } = this.#options.ctx.deps;
    if (snapshot && archives && payloads) await Promise.all(nodes.map((node) => this.#runDueOn(node, snapshot)));
  }

  /** Removes the resources of interrupted drills from the reachable nodes. Never throws. */
  async cleanUp(): Promise<void> {
    await Promise.all(this.#options.ctx.nodeNames.map((node) => this.#cleanUpOn(node)));
  }

  #isReachable(node: string): boolean {
    return this.#options.isReachable?.(node) ?? true;
  }

  async #runDueOn(node: string, snapshot: FleetSnapshot): Promise<void> {
    const { ctx, log, signal } = this.#options;
    await this.#cleanUpOn(node);
    try {
      for (const name of listInDeployOrder(snapshot.fleet, node))
        if (!signal.aborted && isDrillDue(ctx, snapshot, name) && this.#isReachable(node)) await this.#runDrill(name);
    } catch (error) {
      if (!signal.aborted)
        log({ level: 'error', message: `drills: ${ctx.deps.redact(asFault(error, 'ENGINE_REFUSED').message)}` });
    }
  }

  async #cleanUpOn(node: string): Promise<void> {
    const { ctx, log, signal } = this.#options;
    if (!this.#isReachable(node)) return;
    try {
      for (const name of await cleanUpInterruptedDrills(ctx.forNode(node), signal))
        log({ level: 'info', stack: name, message: 'cleaned up after an interrupted drill' });
    } catch (error) {
      if (!signal.aborted)
        log({ level: 'error', message: `drills: ${ctx.deps.redact(asFault(error, 'ENGINE_REFUSED').message)}` });
    }
  }

  async #runDrill(name: string): Promise<void> {
    const { ctx, log, signal } = this.#options;
    try {
      const result = await drill(ctx, name, {
        signal,
        trigger: 'schedule',
        turn: 'yield',
        note: (line) => log({ level: 'info', stack: name, message: line }),
      });
      updateDrillBackoff(ctx, name, null);
      log({
        level: result.outcome === 'partial' ? 'warning' : 'info',
        stack: name,
        reason: result.outcome === 'partial' ? 'DrillPartial' : 'Drilled',
        message: `archive ${result.archive.slice(0, 12)}: ${result.message}`,
      });
    } catch (error) {
      const fault = asFault(error, 'RESTORE_FAILED');
      // The drill was cancelled, or a manual drill or a rehearsal is running. It stays due.
      if (signal.aborted || fault.code === 'CANCELLED' || fault.code === 'LOCK_HELD') return;
      updateDrillBackoff(ctx, name, fault);
      log({ level: 'error', stack: name, reason: 'DrillFailed', message: ctx.deps.redact(fault.message) });
    }
  }
}
