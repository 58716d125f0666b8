// A view of the store for work that must leave no trace. Values are written to memory, and other writes are refused.
import type { StateStore } from '../ports/store.ts';
import { bufferValues } from './repository.ts';

const READ_METHODS: readonly PropertyKey[] = [
  'applied',
  'allApplied',
  'appliedSince',
  'attempt',
  'attemptsSince',
  'written',
  'holds',
  'allHolds',
  'runs',
];

export function createScratchStore(store: StateStore): StateStore {
  const written = new Map<string, unknown>();
  const own: Partial<StateStore> = {
    // The stored desired state was resolved with secrets and host files, so this view neither reuses nor replaces it.
    resolved: () => null,
    putResolved: () => {},
    ...bufferValues(store, written),
    putValues(values) {
      for (const [key, value] of values) written.set(key, value);
    },
  };
  return new Proxy(own as StateStore, {
    get(target, name) {
      if (name in target) return Reflect.get(target, name);
      if (READ_METHODS.includes(name)) return Reflect.get(store, name).bind(store);
      return () => {
        throw new Error(`a scratch store does not support ${String(name)}`);
      };
    },
  });
}
