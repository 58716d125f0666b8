// Tries again to free the space of removed archives, where a prune has failed, was killed or had to give way.
import { raceAbort } from '../../core/async/race.ts';
import { freeSpace, isFreeingDue } from '../../operations/archive/free-space.ts';
import { getMainStore } from '../../operations/archive/store-presence.ts';
import type { ArchiveStore } from '../../ports/archive-store.ts';
import type { ControllerScope } from '../scope.ts';
import type { DueRun, DueWork } from './due-loop.ts';

export function createFreeingWork({ deps, reporter, stop }: ControllerScope): DueWork {
  const listRuns = (store: ArchiveStore, replica?: string): readonly DueRun[] => {
    const id = `freeing space in ${replica ? `replica ${replica}` : 'the archive store'}`;
    const run: DueRun = {
      id,
      lane: id,
      mayStart: () => isFreeingDue(deps, replica),
      run: () => raceAbort(freeSpace(deps, store, replica), stop),
      fail: ({ message }) => reporter.log(`${id}: ${deps.redact(message)}`, { level: 'warning' }),
    };
    return run.mayStart() ? [run] : [];
  };
  return {
    listMs: 60_000,
    async listDue() {
      const { archives } = deps;
      if (!archives) return [];
      const inReplicas = (archives.replicas ?? []).flatMap(({ store, name }) => listRuns(store, name));
      return [...listRuns(getMainStore(archives)), ...inReplicas];
    },
  };
}
