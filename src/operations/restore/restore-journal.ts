// Stores the progress of one restore, for the steps that run and resume it.
import type { RestoreRecord } from '../../state/records/restore.ts';
import type { RestorePlan } from '../../state/records/restore-plan.ts';
import type { OperationContext } from '../context.ts';

export class RestoreJournal {
  readonly ctx: OperationContext;
  readonly plan: RestorePlan;
  readonly note: (line: string) => void;
  #record: RestoreRecord;

  constructor(ctx: OperationContext, record: RestoreRecord, note: (line: string) => void = () => {}) {
    this.ctx = ctx;
    this.plan = record.plan;
    this.note = note;
    this.#record = record;
  }

  get record(): RestoreRecord {
    return this.#record;
  }

  /** A change that cannot be stored is not applied, so that a rollback acts only on what a crash would leave. */
  save(change: Partial<RestoreRecord>): void {
    const record = { ...this.#record, ...change };
    this.ctx.deps.state.request.restores.put(record.id, record);
    this.#record = record;
  }

  /** Stores and prints the status of a step or resource. */
  report(item: string, state: string, change: Partial<RestoreRecord> = {}): void {
    this.save({ ...change, items: { ...this.#record.items, [item]: state } });
    this.note(`${item}: ${state}`);
  }
}
