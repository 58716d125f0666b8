// Stores how far a recovery has got with each stack, so that an interrupted one resumes there.
import type { RecoverOutcome, RecoverRecord, RecoverStep } from '../../../state/records/recover.ts';
import type { Dependencies } from '../../dependencies.ts';
import type { RestoreOptions } from '../restore.ts';
import type { TransferHookOptions } from '../transfer-hooks.ts';

export type RecoverOptions = RestoreOptions & { readonly id: string };

export class RecoveryJournal {
  record: RecoverRecord;
  readonly #deps: Dependencies;
  readonly #steps: readonly RecoverStep[];
  readonly #options: RecoverOptions;

  constructor(deps: Dependencies, record: RecoverRecord, steps: readonly RecoverStep[], options: RecoverOptions) {
    this.record = record;
    this.#deps = deps;
    this.#steps = steps;
    this.#options = options;
  }

  save(change: Partial<RecoverRecord>): void {
    this.record = { ...this.record, ...change };
    this.#deps.state.request.recoveries.put(this.#options.id, this.record);
  }

  getOutcome(target: string): RecoverOutcome {
    return this.record.outcomes[target] ?? { state: 'waits', message: '', phases: [] };
  }

  updateOutcome(target: string, change: Partial<RecoverOutcome>): void {
    this.save({ outcomes: { ...this.record.outcomes, [target]: { ...this.getOutcome(target), ...change } } });
    if (change.state !== undefined)
      this.#options.note?.(`${target}: ${change.state}${change.message ? `: ${change.message}` : ''}`);
  }

  /** With these options, a stack's hooks record each completed phase here, and do not repeat it. */
  toHookOptions(target: string): TransferHookOptions {
    const skipsHooks = this.#steps.some((step) => step.target === target && step.restore.skipsHooks);
    return {
      ...this.#options,
      startedAtMs: this.record.startedAtMs,
      completedPhases: {
        has: (phase) => skipsHooks || this.getOutcome(target).phases.includes(phase),
        add: (phase) => this.updateOutcome(target, { phases: [...this.getOutcome(target).phases, phase] }),
      },
    };
  }
}
