// Keeps run results in memory when they cannot be stored, so that those runs are not later marked as interrupted.
import type { RunRecord } from '../core/status/event.ts';
import type { Store } from '../ports/store.ts';

const unsavedResults = new WeakMap<Pick<Store, 'putRun'>, Map<string, RunRecord>>();

/** Stores a finished run. If the store throws, the result stays in memory and the error is passed on. */
export function saveRunResult(store: Pick<Store, 'putRun'>, run: RunRecord): void {
  const unwritten = unsavedResults.get(store) ?? new Map<string, RunRecord>();
  unsavedResults.set(store, unwritten.set(run.id, run));
  store.putRun(run);
  unwritten.delete(run.id);
}

/** Returns the result that this process could not store, or null. */
export const findUnsavedRunResult = (store: Pick<Store, 'putRun'>, id: string): RunRecord | null =>
  unsavedResults.get(store)?.get(id) ?? null;
