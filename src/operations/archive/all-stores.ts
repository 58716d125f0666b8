// Lists the archives of the main store together with those that only a replica has. It contacts no replica, and takes
// their archives from what the state remembers of them.

import { compareNewestFirst, type Ordered } from '../../core/archive/order.ts';
import { mergeMarks } from '../../core/archive/wholeness.ts';
import type { ArchiveStoreEntry } from '../../ports/archive-store.ts';
import { type ArchiveOrigin, createOriginFinder } from '../../state/archive-reasons.ts';
import { markFailedDrill } from '../../state/failed-drills.ts';
import { findDamage, toCopyId } from '../../state/store-memory.ts';
import type { Dependencies } from '../dependencies.ts';
import { ArchiveCatalog, type ListedArchive } from './catalog.ts';

export interface LocatedArchive extends ListedArchive {
  /** The replica to read the archive from. Present only if the main store lacks the archive. */
  readonly store?: string;
  /** Set if retention or `backups remove` took the archive out of the main store. */
  readonly removed?: true;
}

interface Copy {
  readonly replica: string;
  readonly listed: ArchiveStoreEntry;
}

export const listRememberedCopies = ({ archives, state }: Dependencies): readonly Copy[] =>
  (archives?.replicas ?? []).flatMap(({ name }) =>
    state.archive.replicaEntries.list(toCopyId(name, '')).map((listed) => ({ replica: name, listed })),
  );

const toOrdered = ({ listed }: ListedArchive): Ordered => (listed.kind === 'damaged' ? { madeAtMs: 0 } : listed);

/** The newest archive comes first. */
export async function listInAllStores(deps: Dependencies, stack?: string): Promise<readonly LocatedArchive[]> {
  const inMain = await new ArchiveCatalog(deps).list(stack);
  const mainIds = new Set(inMain.map(({ listed }) => listed.id));
  const elsewhere = listRememberedCopies(deps).filter(
    ({ listed }) =>
      !mainIds.has(listed.id) && (stack === undefined || (listed.kind === 'archive' && listed.stack === stack)),
  );
  const copies = [...Map.groupBy(elsewhere, ({ listed }) => listed.id).values()];
  const findOrigin = createOriginFinder(deps);
  const described = copies.map((ofArchive) => describeCopies(deps, ofArchive));
  return [...inMain, ...described.map((archive) => ({ ...archive, ...findOrigin(archive.listed) }))].sort((a, b) =>
    compareNewestFirst(toOrdered(a), toOrdered(b)),
  );
}

/** The archive counts as damaged only if all of its copies are. */
function describeCopies({ state }: Dependencies, copies: readonly Copy[]): Omit<LocatedArchive, keyof ArchiveOrigin> {
  const { replicaEntries, verifiedAtMs, drilledAtMs, backupDurationMs, removedAtMs } = state.archive;
  const intact = copies.filter((copy) => findDamage(state, copy.listed.id, copy.replica) === null);
  const { replica, listed } = intact[0] ?? copies[0]!;
  const members =
    listed.kind === 'group'
      ? listed.members.map(({ archive }) => replicaEntries.get(toCopyId(replica, archive)))
      : [listed];
  const marks = mergeMarks(members.filter((member) => member?.kind === 'archive'));
  return {
    listed,
    store: replica,
    ...(removedAtMs.get(listed.id) !== null && { removed: true }),
    ...marks,
    readAtMs: verifiedAtMs.get(listed.id),
    verifiedAtMs: marks.partial ? null : drilledAtMs.get(listed.id),
    ...markFailedDrill(state, listed),
    damagedAtMs: findDamage(state, listed.id, replica),
    durationMs: backupDurationMs.get(listed.id),
    replicas: intact.map((copy) => copy.replica),
    wasOf: null,
  };
}
