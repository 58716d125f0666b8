// Keeps run results in memory when they cannot be stored, so that those runs are not later marked as interrupted.
import type { RunRecord } from '../core/status/event.ts';
import type { Store } from '../ports/store.ts';

export class RunResults {
  readonly #store: Store;
  readonly #unsaved = new Map<string, RunRecord>();

  constructor(store: Store) {
    this.#store = store;
  }

  /** Stores a finished run. If the store throws, the result stays in memory and the error is passed on. */
  save(run: RunRecord): void {
    this.#unsaved.set(run.id, run);
    this.#store.putRun(run);
    this.#unsaved.delete(run.id);
  }

  /** Returns the result that this process could not store, or null. */
  findUnsaved(id: string): RunRecord | null {
    return this.#unsaved.get(id) ?? null;
  }
}
