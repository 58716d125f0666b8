// Measures the disks for notifications and metrics. The results stay in memory, because the state's disk may be the
// full one.
import { raceAbort, waitAtMost } from '../core/async/race.ts';
import { describeSpace, judgeDisk } from '../core/disk-space.ts';
import { type DiskReading, describeDiskUse } from '../operations/nodes/disk-readings.ts';
import type { WatchedDisk } from '../ports/disks.ts';
import type { ControllerScope } from './scope.ts';

const LOCAL_INTERVAL_MS = 10_000;
/** Another host's disk is measured less often, because that needs a helper container or a connection. */
const REMOTE_INTERVAL_MS = 5 * 60_000;
const RETRY_MS = 60_000;
const SINGLE_PASS_MS = 15_000;

export class DiskWatch {
  readonly #scope: ControllerScope;
  readonly #disks: readonly WatchedDisk[];
  readonly #readings = new Map<WatchedDisk, DiskReading>();

  constructor(scope: ControllerScope) {
    this.#scope = scope;
    this.#disks = scope.deps.disks?.all ?? [];
  }

  /** The latest reading of each disk. A disk whose last measurement failed is left out. */
  get readings(): readonly DiskReading[] {
    return this.#disks.flatMap((disk) => this.#readings.get(disk) ?? []);
  }

  /** Runs until the controller stops. No disk waits for another. */
  async watch(): Promise<void> {
    const { clock } = this.#scope.deps;
    await Promise.all(
      this.#disks.map(async (disk) => {
        // Each disk gets its own signal, because adding a listener to a signal searches all of its existing listeners.
        const stop = AbortSignal.any([this.#scope.stop]);
        while (!stop.aborted) await clock.sleep(await this.#measure(disk, stop), stop).catch(() => {});
      }),
    );
  }

  async measureOnce(): Promise<void> {
    const { deps, stop } = this.#scope;
    const measuring = this.#disks.map((disk) => this.#measure(disk, AbortSignal.any([stop])));
    if (measuring.length > 0) await waitAtMost(deps.clock, SINGLE_PASS_MS, Promise.all(measuring));
  }

  /** Returns the time until the next measurement. */
  async #measure(disk: WatchedDisk, stop: AbortSignal): Promise<number> {
    const { nodes, reporter } = this.#scope;
    const { kind, name } = disk;
    if (stop.aborted || (kind === 'docker' && !nodes.isReachable(name))) {
      this.#readings.delete(disk);
      return LOCAL_INTERVAL_MS;
    }
    // Outages have their own reports, and `windlass doctor` says why a disk cannot be measured.
    const space = await raceAbort(disk.measure(), stop).catch(() => null);
    if (space === null) {
      this.#readings.delete(disk);
      return kind === 'docker' ? RETRY_MS : REMOTE_INTERVAL_MS;
    }
    const before = this.#readings.get(disk);
    this.#readings.set(disk, { kind, name, ...space });
    if (judgeDisk(space) !== 'ok' && (!before || judgeDisk(before) === 'ok'))
      reporter.log(`the disk of ${describeDiskUse(disk)} has ${describeSpace(space)}`, { level: 'warning' });
    return space.device === undefined ? REMOTE_INTERVAL_MS : LOCAL_INTERVAL_MS;
  }
}
