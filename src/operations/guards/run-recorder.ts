// Writes the history record of one run, from its start to its result.

import type { HookRecord, KeptLog, RunRecord } from '../../core/status/event.ts';
import type { Dependencies } from '../dependencies.ts';

export type RunStart = Pick<RunRecord, 'operation' | 'trigger' | 'revision' | 'digest'> &
  Partial<Pick<RunRecord, 'id' | 'changes' | 'hooks'>> & { readonly causes?: RunRecord['causes'] | undefined };

export class RunRecorder {
  readonly #deps: Dependencies;
  readonly #stack: string;
  #record: RunRecord | null = null;

  constructor(deps: Dependencies, stack: string) {
    this.#deps = deps;
    this.#stack = stack;
  }

  get record(): RunRecord {
    if (!this.#record) throw new Error(`the run of ${this.#stack} has not started`);
    return this.#record;
  }

  get isOpen(): boolean {
    return this.#record?.outcome === 'running';
  }

  /** Stores the run as `running`. Call this before the operation changes anything. */
  start({ id, changes = [], hooks, causes, ...subject }: RunStart): RunRecord {
    const { store, clock, isCopy } = this.#deps;
    this.#record = {
      id: id ?? clock.id(),
      stack: this.#stack,
      ...subject,
      ...(causes && { causes }),
      startedAtMs: clock.nowMs(),
      endedAtMs: 0,
      outcome: 'running',
      message: '',
      changes,
      ...(hooks && { hooks }),
      ...(isCopy && { isCopy }),
    };
    store.putRun(this.#record);
    return this.#record;
  }

  /** The change is stored with the next hook or with the result. */
  update(
    change: Partial<
      Pick<
        RunRecord,
        'digest' | 'changes' | 'hooks' | 'healthCheck' | 'output' | 'log' | 'rehearsal' | 'hasChangedNothing'
      >
    >,
  ): void {
    this.#record = { ...this.record, ...change };
  }

  readonly addHook = (hook: HookRecord): void => {
    this.update({ hooks: [...(this.record.hooks ?? []), hook] });
    this.#deps.store.putRun(this.record);
  };

  /**
   * Stores a container's log with the run at once, even if the run has ended, because the container is about to be
   * removed.
   */
  keepLog(log: KeptLog): void {
    this.#record = { ...this.record, log };
    this.#deps.store.putRun(this.#record);
  }

  /** If the result cannot be stored, this throws, and the next holder of the lease in this process stores it. */
  finish(outcome: RunRecord['outcome'], message = ''): RunRecord {
    const { state, clock, redact } = this.#deps;
    this.#record = { ...this.record, endedAtMs: clock.nowMs(), outcome, message: redact(message) };
    state.runResults.save(this.#record);
    return this.#record;
  }
}
