// Tracks which hook phases an operation has completed, so that a retry skips them.
import type { State } from '../../state/state.ts';

/** The phases that an earlier attempt at the same operation completed. */
export interface CompletedPhases {
  has(phase: string): boolean;
  add(phase: string): void;
}

/** Tracks the completed phases of an uninstall, so that a retry after a crash does not repeat them. */
export function trackUninstallPhases(state: State, stack: string): CompletedPhases & { clear(): void } {
  const { uninstallPhases } = state.stack;
  const readCompleted = () => uninstallPhases.get(stack) ?? [];
  return {
    has: (phase) => readCompleted().includes(phase),
    add: (phase) => uninstallPhases.put(stack, [...new Set([...readCompleted(), phase])]),
    clear: () => uninstallPhases.delete(stack),
  };
}
