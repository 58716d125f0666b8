// Stores hook runs, `once` markers and action logs. Each write is durable when it returns.
import type { HookJournal } from '../ports/hooks.ts';
import type { StackScope } from './scopes/stack.ts';

const toLogPrefix = (stack: string, phase: string): string => `${stack}/${phase}/`;

export function createHookJournal({ hookRuns, hookOnceMarkers, hookLogs }: StackScope): HookJournal {
  return {
    load: (key) => hookRuns.get(key),
    save: (key, state) => hookRuns.put(key, state),
    clear: (key) => hookRuns.delete(key),
    all: () => hookRuns.list(),
    ranOnce: (key) => hookOnceMarkers.get(key),
    saveRanOnce(key, marker) {
      hookOnceMarkers.put(key, marker);
      // The key ends with the action's digest. Delete the markers of earlier definitions of this action.
      const prefix = key.slice(0, key.lastIndexOf('/') + 1);
      for (const other of hookOnceMarkers.entries(prefix).keys())
        if (other !== key && other.lastIndexOf('/') === prefix.length - 1) hookOnceMarkers.delete(other);
    },
    saveLog: (run, log) => hookLogs.put(toLogPrefix(run.stack, run.phase) + log.id, log),
    clearLogs(run) {
      for (const id of hookLogs.entries(toLogPrefix(run.stack, run.phase)).keys()) hookLogs.delete(id);
    },
    logs: (stack, phase) =>
      hookLogs
        .list(toLogPrefix(stack, phase))
        .toSorted((left, right) => left.id.localeCompare(right.id, 'en', { numeric: true })),
  };
}
