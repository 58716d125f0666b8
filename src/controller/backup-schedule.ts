// Runs scheduled backups, one at a time on each node, and applies the `keep` policy after each.

import { asFault, type Fault } from '../core/fault.ts';
import { listInDeployOrder } from '../core/spec/fleet-index.ts';
import { getNodeName } from '../core/state/stack-id.ts';
import type { EventReason } from '../core/status/event.ts';
import type { Log } from '../core/status/log-entry.ts';
import { ArchiveCatalog } from '../operations/archive/catalog.ts';
import { backup } from '../operations/backup/backup.ts';
import { clearBackupFailures, isBackupDue, recordBackupFailure } from '../operations/backup/backup-schedule.ts';
import type { OperationContext } from '../operations/context.ts';
import { listRunningJobs } from '../operations/guards/blocking-states.ts';
import { listReplacements } from '../operations/lifecycle/replaced-copies.ts';
import type { FleetSnapshot } from '../operations/source/fleet-reader.ts';

export interface BackupScheduleOptions {
  readonly ctx: OperationContext;
  /** Requests a reconcile of the stack. */
  readonly hint: (stack: string) => void;
  readonly emit: (stack: string, level: 'info' | 'error', reason: EventReason, message: string) => void;
  readonly log: Log;
  /** An unreachable stack stays due. By default every stack counts as reachable. */
  readonly isStackReachable?: (stack: string) => boolean;
  readonly signal: AbortSignal;
}

export class BackupSchedule {
  readonly #options: BackupScheduleOptions;
  /** A backup that stalls on one node must not hold up those of the others. */
  readonly #busyNodes = new Set<string>();
  /** The stacks whose due backup has met a running job. */
  readonly #behindJobs = new Set<string>();

  constructor(options: BackupScheduleOptions) {
    this.#options = options;
  }

  /** Queues a reconcile for each stack whose backup is due, on one node or on all. */
  async queueDue(snapshot: FleetSnapshot | null, node?: string): Promise<void> {
    const { ctx, hint, signal } = this.#options;
    if (!snapshot) return;
    const { fleet } = snapshot;
    const valid = node === undefined ? fleet.layers.flat() : listInDeployOrder(fleet, node);
    const others = [...fleet.broken.keys(), ...listReplacements(ctx.deps).values()].filter(
      (name) => node === undefined || getNodeName(name) === node,
    );
    for (const name of new Set([...valid, ...others]))
      if (!signal.aborted && (await isBackupDue(ctx, snapshot, name)) && this.#isAvailable(name)) hint(name);
  }

  /** Returns whether a backup goes before the stack's next job. One that only waits for other backups does not. */
  async takeTurn(snapshot: FleetSnapshot, name: string): Promise<boolean> {
    if (!(await isBackupDue(this.#options.ctx, snapshot, name))) return false;
    if (!this.#isAvailable(name)) return this.#behindJobs.has(name);
    if (listRunningJobs(this.#options.ctx.deps, name).length === 0) this.#options.hint(name);
    return true;
  }

  #isAvailable(stack: string): boolean {
    return !this.#busyNodes.has(getNodeName(stack)) && (this.#options.isStackReachable?.(stack) ?? true);
  }

  /**
   * Backs the stack up if it is due and its node runs no other backup. The stack's own reconcile calls this, so that no
   * deploy has to wait for the lease. A failed backup is retried with its own backoff. Never throws.
   */
  async runIfDue(snapshot: FleetSnapshot, name: string): Promise<void> {
    const { ctx, log, signal } = this.#options;
    const node = getNodeName(name);
    if (signal.aborted || !this.#isAvailable(name)) return;
    this.#busyNodes.add(node);
    try {
      if (!(await isBackupDue(ctx, snapshot, name))) return;
      if (listRunningJobs(ctx.deps, name).length > 0) return void this.#behindJobs.add(name);
      this.#behindJobs.delete(name);
      const note = (line: string): void => log({ level: 'info', stack: name, message: line });
      const result = await backup(ctx, name, { signal, note, trigger: 'schedule' });
      clearBackupFailures(ctx, name);
      log({ level: 'info', stack: name, reason: 'BackedUp', message: `archive ${result.archive.slice(0, 12)}` });
      await this.#applyRetention(snapshot, name);
    } catch (error) {
      const fault = asFault(error, 'ARCHIVE_FAILED');
      // A cancelled or locked-out backup is not a failure: it stays due.
      if (signal.aborted || fault.code === 'CANCELLED' || fault.code === 'LOCK_HELD') return;
      this.#reportFailure(name, fault);
    } finally {
      this.#busyNodes.delete(node);
    }
    await this.queueDue(snapshot, node);
  }

  #reportFailure(name: string, fault: Fault): void {
    const { ctx, log, emit } = this.#options;
    const message = ctx.deps.redact(fault.message);
    if (recordBackupFailure(ctx, name, fault)) emit(name, 'error', 'BackupFailed', message);
    else log({ level: 'error', stack: name, reason: 'BackupFailed', message });
  }

  /** Only logs errors, because a surplus archive does not make the backup a failure. */
  async #applyRetention(snapshot: FleetSnapshot, name: string): Promise<void> {
    const { ctx, log } = this.#options;
    if (!snapshot.fleet.stacks.has(name)) return;
    try {
      const removed = (await new ArchiveCatalog(ctx.deps).prune(snapshot, name, true, { isScheduled: true })).filter(
        (archive) => !archive.isKept,
      );
      for (const { id, why } of removed)
        log({ level: 'info', stack: name, message: `removed archive ${id.slice(0, 12)}: ${why.join(', ')}` });
    } catch (error) {
      const { message } = asFault(error, 'ARCHIVE_FAILED');
      log({
        level: 'error',
        stack: name,
        message: `cannot remove the archives that exceed \`keep\`: ${ctx.deps.redact(message)}`,
      });
    }
  }
}
