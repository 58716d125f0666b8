// Finds the archives that a deployed stack or a running operation needs.
import { isTerminal } from '../../core/request/lifecycle.ts';
import type { Attempt } from '../../core/state/applied.ts';
import { formatArchivePin } from '../../state/codecs/archive-pin.ts';
import { GROUP_BACKUP_EXPIRY_MS } from '../../state/records/backup.ts';
import { listOperationArchives } from '../../state/request-subjects.ts';
import { listUnfinishedRestores } from '../../state/unfinished-restores.ts';
import { readEarliestNowMs } from '../../state/watched-clock.ts';
import type { Dependencies } from '../dependencies.ts';

const listUpdateBackups = (attempt: Attempt | null): readonly string[] =>
  [attempt?.backup, ...Object.values(attempt?.databaseBackups ?? {})].flatMap((archive) => archive ?? []);

/** Maps the ID of each archive that is in use to a description of that use. */
export function findArchivesInUse(deps: Dependencies): ReadonlyMap<string, string> {
  const { state } = deps;
  const needed = new Map(state.archive.pins.entries());
  // A pin, the record that protects an archive from removal, stores only one reason and is released when that reason
  // ends. So also check every other possible use of the archive.
  for (const { archive, stack } of state.archive.syntheticCommits.list())
    needed.set(archive, formatArchivePin({ kind: 'restored', stack }));
  for (const { plan } of listUnfinishedRestores(deps))
    if (!plan.upgrade) needed.set(plan.archive, formatArchivePin({ kind: 'restored', stack: plan.target }));
  for (const { stack, archives } of state.archive.activeDrills.list())
    for (const archive of archives) needed.set(archive, `the drill of ${stack}`);
  for (const { stack } of deps.store.allApplied()) {
    for (const backup of listUpdateBackups(deps.store.attempt(stack)))
      needed.set(backup, `the unfinished update of ${stack}`);
  }
  for (const [stack, { vanished }] of state.stack.watchedData.entries())
    for (const archive of vanished.flatMap(({ notice, unreadArchives }) => [notice.archive, ...unreadArchives]))
      if (archive) needed.set(archive, `the vanished data of ${stack}`);
  for (const { id, archive, endedAtMs } of state.request.clones.list())
    if (endedAtMs === 0 && archive !== null && !isRequestFinished(deps, id)) needed.set(archive, `the request ${id}`);
  for (const { group, sinceMs, archives } of state.archive.groupBackups.list())
    if (readEarliestNowMs(deps) - sinceMs < GROUP_BACKUP_EXPIRY_MS)
      for (const archive of archives) needed.set(archive, `the backup of the group ${group}`);
  // A running request needs its archives even if its file has left git. That includes stacks a recovery has yet to
  // start.
  for (const [id, work] of state.request.intents.entries()) {
    // The stored intent to run a request can outlive the request, if the request was never claimed in the ledger or a
    // full disk prevented the cleanup.
    if (isRequestFinished(deps, id)) continue;
    for (const archive of listOperationArchives(work)) needed.set(archive, `the request ${id}`);
  }
  return needed;
}

export function isRequestFinished(deps: Dependencies, id: string): boolean {
  const state = deps.trust?.ledger?.snapshot(id)?.state;
  return state !== undefined && isTerminal(state);
}
