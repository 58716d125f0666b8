// What Windlass does to a restic repository, wherever that lies. Backups, copies and reads share the repository, while a
// prune or a repair needs it alone. One lock on this host enforces that, and ends with its process. A subclass only says
// how restic reaches the repository: through files that Windlass serves, or by its own means.
import { setTimeout as sleep } from 'node:timers/promises';
import { Fault } from '../../core/fault.ts';
import { asRecordFault } from '../archive/archive-fault.ts';
import { type HeldLock, tryLock } from '../archive/store-lock.ts';
import { RepositoryRecords } from './in-store/repository-records.ts';
import { resticCancelledFault } from './output.ts';
import type { Restic, ResticSnapshot } from './restic.ts';

/** A backup can wait this long for a prune, because it has stopped no service yet. */
const SHARE_TIMEOUT_MS = 6 * 3600_000;
const POLL_MS = 200;

export interface DriverSession {
  readonly restic: Restic;
  /** Runs restic without its local cache. */
  readonly uncached: Restic;
  /** Every command must get this signal. */
  readonly signal: AbortSignal;
}

export abstract class RepositoryDriver<Session extends DriverSession = DriverSession> {
  readonly records: RepositoryRecords;
  readonly url: string;

  /** `directory` is the local directory of the records and the lock. */
  constructor(url: string, directory: string) {
    this.url = url;
    this.records = new RepositoryRecords(directory);
  }

  abstract exists(): Promise<boolean>;
  abstract listSnapshots(signal?: AbortSignal): Promise<readonly ResticSnapshot[]>;
  /** Runs restic commands that need the repository alone. The caller must be inside `holdAlone`. */
  abstract runAlone(signal: AbortSignal | undefined, work: (session: Session) => Promise<void>): Promise<void>;

  /** Takes the shared lock. It waits for a running prune, and no prune can start until the lock is released. */
  async share(signal: AbortSignal | undefined): Promise<HeldLock> {
    const lock = await this.#lock('users', 'shared', SHARE_TIMEOUT_MS, signal);
    if (lock !== null) return lock;
    throw new Fault('LOCK_HELD', `timed out waiting for the prune of the restic repository ${this.url}`);
  }

  /**
   * Runs `work` under the exclusive lock. Returns false, without running `work`, if the repository stays in use for
   * `waitMs`.
   */
  async holdAlone(waitMs: number, signal: AbortSignal | undefined, work: () => Promise<void>): Promise<boolean> {
    const lock = await this.#lock('users', 'exclusive', waitMs, signal);
    if (lock === null) return false;
    await work().finally(() => lock.release());
    return true;
  }

  /** Removes snapshots, and checks that they are gone, because restic also succeeds if it could not delete them. */
  async forget({ uncached: restic, signal }: DriverSession, ids: readonly string[]): Promise<void> {
    if (ids.length === 0) return;
    await restic.runLocking(() => restic.forget(ids, signal), signal);
    const listed = new Set((await this.listSnapshots(signal)).map(({ id }) => id));
    const left = ids.filter((id) => listed.has(id));
    if (left.length === 0) return;
    const message = `restic forget reported success, but ${left.length} of the snapshots still exist`;
    throw new Fault('ARCHIVE_FAILED', message, { data: { snapshots: left.slice(0, 20) } });
  }

  /** Runs `create` while no other process of this host may create the repository. */
  protected async withCreatorLock<T>(signal: AbortSignal, create: () => Promise<T>): Promise<T> {
    const lock = await this.#lock('creator', 'exclusive', Number.POSITIVE_INFINITY, signal);
    return await create().finally(() => lock?.release());
  }

  async #lock(
    name: string,
    mode: 'shared' | 'exclusive',
    waitMs: number,
    signal: AbortSignal | undefined,
  ): Promise<HeldLock | null> {
    const endMs = performance.now() + waitMs;
    try {
      for (;;) {
        if (signal?.aborted) throw resticCancelledFault(signal);
        const lock = await tryLock(await this.records.preparePath(name), mode);
        if (lock !== null || performance.now() >= endMs) return lock;
        await sleep(POLL_MS * (0.5 + Math.random()));
      }
    } catch (error) {
      throw asRecordFault(error, 'cannot lock the restic repository', this.records.directory);
    }
  }
}
