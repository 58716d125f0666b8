// Runs scheduled restore drills, one at a time. They touch no live stack, so they run alongside the reconciles.
import { asFault } from '../core/fault.ts';
import { drill, sweepDrills } from '../operations/archive/drill.ts';
import { drillEnded, isDrillDue } from '../operations/archive/drill-due.ts';
import type { FleetAt } from '../operations/fleet-at.ts';
import type { BackupScheduleOptions } from './backup-schedule.ts';

export class DrillSchedule {
  readonly #options: Omit<BackupScheduleOptions, 'hint'>;

  constructor(options: Omit<BackupScheduleOptions, 'hint'>) {
    this.#options = options;
  }

  /** Runs the due drills in sequence. Never throws. */
  async look(snapshot: FleetAt | null): Promise<void> {
    const { bench: ctx, log, signal } = this.#options;
    if (!snapshot || !ctx.house.archives || !ctx.house.payloads) return;
    await this.sweep();
    try {
      for (const name of snapshot.fleet.layers.flat())
        if (!signal.aborted && isDrillDue(ctx, snapshot, name)) await this.#runDrill(name);
    } catch (error) {
      if (!signal.aborted) log(`error drills: ${ctx.house.redact(asFault(error, 'ENGINE_REFUSED').message)}`);
    }
  }

  /** Removes the resources of interrupted drills. Never throws. */
  async sweep(): Promise<void> {
    const { bench: ctx, log, signal } = this.#options;
    try {
      for (const name of await sweepDrills(ctx, signal)) log(`${name}: cleaned up after an interrupted drill`);
    } catch (error) {
      if (!signal.aborted) log(`error drills: ${ctx.house.redact(asFault(error, 'ENGINE_REFUSED').message)}`);
    }
  }

  async #runDrill(name: string): Promise<void> {
    const { bench: ctx, log, signal } = this.#options;
    try {
      const result = await drill(ctx, name, { signal, trigger: 'schedule', note: (line) => log(`${name}: ${line}`) });
      drillEnded(ctx, name, null);
      log(`${name}: Drilled: archive ${result.archive.slice(0, 12)}: ${result.message}`);
    } catch (error) {
      const fault = asFault(error, 'RESTORE_FAILED');
      // The drill was cancelled, or a manual drill is running. It stays due.
      if (signal.aborted || fault.code === 'CANCELLED' || fault.code === 'LOCK_HELD') return;
      drillEnded(ctx, name, fault);
      log(`error ${name}: DrillFailed: ${ctx.house.redact(fault.message)}`);
    }
  }
}
