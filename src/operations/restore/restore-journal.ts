// Stores the progress of one restore, for the steps that run and resume it.

import { Semaphore } from '../../core/async/concurrency.ts';
import { formatItemName } from '../../core/request/item-name.ts';
import { formatRequestTrigger } from '../../core/request/run-trigger.ts';
import type { TransferProgress } from '../../core/transfer.ts';
import type { Durability } from '../../ports/store.ts';
import type { RestoreRecord } from '../../state/records/restore.ts';
import type { RestorePlan } from '../../state/records/restore-plan.ts';
import type { OperationContext } from '../context.ts';
import { describeEndedRollback } from '../guards/stuck-rollback.ts';
import { type ReportBytes, type TransferListeners, withTransferMeter } from '../transfer-meter.ts';

export class RestoreJournal {
  readonly ctx: OperationContext;
  readonly plan: RestorePlan;
  readonly note: (line: string) => void;
  /** The volumes that must pass through another node share one temporary volume there. */
  readonly temporaryVolumeLock = new Semaphore(1);
  readonly #onTransfer: TransferListeners['onTransfer'];
  #record: RestoreRecord;

  constructor(
    ctx: OperationContext,
    record: RestoreRecord,
    note: (line: string) => void = () => {},
    onTransfer?: TransferListeners['onTransfer'],
  ) {
    this.ctx = ctx;
    this.plan = record.plan;
    this.note = note;
    this.#onTransfer = onTransfer;
    this.#record = record;
  }

  get record(): RestoreRecord {
    return this.#record;
  }

  /** Whether an earlier restore of the same archive to the same stack has failed. */
  get isRepeated(): boolean {
    const { target, archive } = this.plan;
    const failed = this.ctx.deps.state.request.restores.list().filter(({ phase }) => phase === 'failed');
    return failed.some(({ plan }) => plan.target === target && plan.archive === archive);
  }

  /** A change that cannot be stored is not applied, so that a rollback acts only on what a crash would leave. */
  save(change: Partial<RestoreRecord>, durability?: Durability): void {
    const record = { ...this.#record, ...change };
    this.ctx.deps.state.request.restores.put(record.id, record, durability);
    this.#record = record;
  }

  /** Ends a rollback. If its request has failed meanwhile, the history no longer calls the rollback incomplete. */
  endRollback(): void {
    const { store, state, clock } = this.ctx.deps;
    this.save({ phase: 'failed', endedAtMs: clock.nowMs(), vaultBefore: null });
    const message = describeEndedRollback(this.#record);
    if (message === null) return;
    const trigger = formatRequestTrigger(this.#record.id);
    const run = store.runs({ stack: this.plan.target, outcome: 'failed' }).find((run) => run.trigger === trigger);
    if (run) state.runResults.save({ ...run, message });
  }

  /** Prints the progress of `work`, and stores it for `windlass requests ID`. */
  withProgress<T>(work: (report: ReportBytes) => Promise<T>): Promise<T> {
    const store = (transfer: TransferProgress | null): void => {
      try {
        this.save({ transfer }, 'soon');
      } catch {
        // Progress is only for display. The next step that must be stored reports the error.
      }
    };
    return withTransferMeter(this.ctx.deps.clock, { note: this.note, onTransfer: this.#onTransfer, store }, work);
  }

  /** Stores and prints the status of a step or resource. */
  report(item: string, state: string, change: Partial<RestoreRecord> = {}): void {
    this.save({ ...change, items: { ...this.#record.items, [item]: state } });
    this.note(`${formatItemName(item)}: ${state}`);
  }
}
