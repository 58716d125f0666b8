// Backs up the controller's own state after a command has changed it, if no controller is running that would do so.
import { asFault } from '../../core/fault.ts';
import type { Dependencies } from '../../operations/dependencies.ts';
import { canBackUp } from '../../operations/self-backup/collect-setup.ts';
import { findOtherSettings, SelfBackup } from '../../operations/self-backup/self-backup.ts';
import { listUnmarkedKeys } from '../../state/saved-keys.ts';
import { findController } from '../system/controller-link.ts';

const controlled = new WeakSet<Dependencies['state']>();

/**
 * Turns the backup after the command off for a process that runs the controller, which makes its last backup itself,
 * within a time limit.
 */
export const leaveBackupsToController = ({ state }: Dependencies): void => void controlled.add(state);

/**
 * Call this before a command, and call the returned function afterwards to back up what has changed. A failed backup is
 * only a warning.
 */
export function watchChanges(deps: Dependencies, warn: (line: string) => void): () => Promise<void> {
  const { selfBackup, backupCopies } = deps.state.controller;
  if (!canBackUp(deps)) return async () => {};
  const markState = (): string => (selfBackup.get() ? deps.installation.markState(listUnmarkedKeys(deps.state)) : '');
  // A check clears the mark of a backup that it has found damaged.
  const countIntact = (): number => backupCopies.list().filter(({ mark }) => mark !== '').length;
  const [before, intactBefore] = [markState(), countIntact()];
  return async () => {
    try {
      const record = controlled.has(deps.state) ? null : selfBackup.get();
      if (record === null || findController({ deps })) return;
      if (markState() === before && countIntact() >= intactBefore) return;
      const mismatch = findOtherSettings(deps, record);
      if (mismatch !== null) return warn(`warning: the controller's backup lacks this change: ${mismatch}`);
      const backup = new SelfBackup(deps, record.id, null);
      const mark = await backup.mark();
      const { signal } = new AbortController();
      const outcomes = await Promise.allSettled(
        backup.stores.map(async (store) => {
          const copy = backupCopies.get(store.name);
          if (copy?.mark === mark) return;
          // A store that has failed recently is skipped until its next retry is due. Each command would otherwise wait
          // for the same timeout.
          if (copy?.failing && copy.failing.nextMs > deps.clock.nowMs())
            return warn(`warning: the controller's backup in ${store.name} lacks this change: ${copy.failing.message}`);
          const { failure } = await backup.copyTo(store, signal);
          if (failure !== null) warn(`warning: ${failure}`);
        }),
      );
      for (const outcome of outcomes) if (outcome.status === 'rejected') throw outcome.reason;
    } catch (error) {
      warn(`warning: cannot back the controller up: ${asFault(error, 'FILES_FAILED').message}`);
    }
  };
}
