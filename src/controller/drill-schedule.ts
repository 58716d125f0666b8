// Runs scheduled restore drills, one at a time. They touch no live stack, so they run alongside the reconciles.
import { asFault } from '../core/fault.ts';
import { cleanUpInterruptedDrills, drill } from '../operations/restore/drill/drill.ts';
import { isDrillDue, updateDrillBackoff } from '../operations/restore/drill/drill-schedule.ts';
import type { FleetSnapshot } from '../operations/source/fleet-reader.ts';
import type { BackupScheduleOptions } from './backup-schedule.ts';

export class DrillSchedule {
  readonly #options: Omit<BackupScheduleOptions, 'hint'>;

  constructor(options: Omit<BackupScheduleOptions, 'hint'>) {
    this.#options = options;
  }

  /** Runs the due drills in sequence. Never throws. */
  async runDue(snapshot: FleetSnapshot | null): Promise<void> {
    const { ctx, log, signal } = this.#options;
    if (!snapshot || !ctx.deps.archives || !ctx.deps.payloads) return;
    await this.cleanUp();
    try {
      for (const name of snapshot.fleet.layers.flat())
        if (!signal.aborted && isDrillDue(ctx, snapshot, name)) await this.#runDrill(name);
    } catch (error) {
      if (!signal.aborted)
        log({ level: 'error', message: `drills: ${ctx.deps.redact(asFault(error, 'ENGINE_REFUSED').message)}` });
    }
  }

  /** Removes the resources of interrupted drills. Never throws. */
  async cleanUp(): Promise<void> {
    const { ctx, log, signal } = this.#options;
    try {
      for (const name of await cleanUpInterruptedDrills(ctx, signal))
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
      // The drill was cancelled, or a manual drill is running. It stays due.
      if (signal.aborted || fault.code === 'CANCELLED' || fault.code === 'LOCK_HELD') return;
      updateDrillBackoff(ctx, name, fault);
      log({ level: 'error', stack: name, reason: 'DrillFailed', message: ctx.deps.redact(fault.message) });
    }
  }
}
