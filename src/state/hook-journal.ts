// Stores hook runs, `once` markers and action logs in the state store. Each write is durable when it returns.
import type { HookState } from '../core/hook/run-state.ts';
import type { HookJournal, OnceRecord, StoredActionLog } from '../ports/hooks.ts';
import type { Store } from '../ports/store.ts';

const RUN_PREFIX = 'hook-run/';
const ONCE_PREFIX = 'hook-once/';
const LOG_PREFIX = 'hook-log/';

const logPrefix = (stack: string, phase: string): string => `${LOG_PREFIX}${stack}/${phase}/`;

export function createHookJournal(store: Pick<Store, 'value' | 'putValue' | 'deleteValue' | 'values'>): HookJournal {
  return {
    load: (key) => (store.value(RUN_PREFIX + key) as HookState | undefined) ?? null,
    save: (key, state) => store.putValue(RUN_PREFIX + key, state),
    clear: (key) => store.deleteValue(RUN_PREFIX + key),
    all: () => [...store.values(RUN_PREFIX).values()] as HookState[],
    ranOnce: (key) => (store.value(ONCE_PREFIX + key) as OnceRecord | undefined) ?? null,
    saveRanOnce(key, marker) {
      store.putValue(ONCE_PREFIX + key, marker);
      // The key ends with the action's digest. Delete the markers of earlier definitions of this action.
      const prefix = ONCE_PREFIX + key.slice(0, key.lastIndexOf('/') + 1);
      for (const other of store.values(prefix).keys())
        if (other !== ONCE_PREFIX + key && other.lastIndexOf('/') === prefix.length - 1) store.deleteValue(other);
    },
    saveLog: (run, log) => store.putValue(logPrefix(run.stack, run.phase) + log.id, log),
    clearLogs(run) {
      for (const key of store.values(logPrefix(run.stack, run.phase)).keys()) store.deleteValue(key);
    },
    logs: (stack, phase) =>
      ([...store.values(logPrefix(stack, phase)).values()] as StoredActionLog[]).sort((left, right) =>
        left.id.localeCompare(right.id, 'en', { numeric: true }),
      ),
  };
}
