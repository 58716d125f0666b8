// Lets a restore take the place of a rollback that cannot put the previous data back, as when someone has deleted the
// retained volume. That rollback rests meanwhile. It ends if the new restore succeeds, and otherwise blocks the stack
// again, because the data is then as incomplete as before.

import { describeLocation } from '../../ports/data-mover.ts';
import type { RestoreRecord } from '../../state/records/restore.ts';
import type { State } from '../../state/state.ts';
import { passClientsOn } from '../../state/stops.ts';
import { requireArchiveTools } from '../archive/read-archive.ts';
import { RestoreJournal } from './restore-journal.ts';
import { openRestoreContext } from './swarm/restore-context.ts';
import { listStagedCopies, retainUndoneData } from './switch/undone-data.ts';

export const findReplacedRollback = (state: State, { replaces }: RestoreRecord): RestoreRecord | null =>
  replaces ? state.request.restores.get(replaces.id) : null;

function listReplacedRollbacks(state: State, record: RestoreRecord): readonly RestoreRecord[] {
  const earlier = findReplacedRollback(state, record);
  return earlier ? [...listReplacedRollbacks(state, earlier), earlier] : [];
}

/** Takes over the lock on the data and the stopped clients. It can be repeated. */
export function takeOverRollback(journal: RestoreJournal): void {
  const { state } = journal.ctx.deps;
  const { id, replaces, clients } = journal.record;
  if (!replaces) return;
  const inherited = findReplacedRollback(state, journal.record)?.clients;
  if (inherited && !clients) journal.save({ clients: inherited });
  const { switchLocks } = state.request;
  if (replaces.lock && switchLocks.get(replaces.id)) {
    switchLocks.put(id, { ...replaces.lock, restore: id });
    switchLocks.delete(replaces.id);
  }
  passClientsOn(journal.ctx.deps, replaces.id, id);
}

/** Gives the earlier rollback all that is still locked and stopped. It can be repeated. */
export function returnToRollback({ ctx, record }: RestoreJournal, earlier: RestoreRecord): void {
  const { restores, switchLocks } = ctx.deps.state.request;
  const known = earlier.switch?.users ?? [];
  const added = (record.switch?.users ?? []).filter(({ id }) => !known.some((user) => user.id === id));
  restores.put(earlier.id, {
    ...earlier,
    ...(earlier.switch && { switch: { ...earlier.switch, users: [...known, ...added] } }),
    ...(record.clients && { clients: record.clients }),
  });
  if (record.replaces?.lock) switchLocks.put(earlier.id, record.replaces.lock);
  switchLocks.delete(record.id);
  passClientsOn(ctx.deps, record.id, earlier.id);
}

/**
 * Ends the rollbacks that a successful restore has replaced, and names the data that they had set aside. No approver has
 * agreed to discard that data, so it does not expire. It can be repeated.
 */
export async function endReplacedRollbacks(journal: RestoreJournal, signal: AbortSignal): Promise<void> {
  const { state } = journal.ctx.deps;
  const remarks: string[] = [];
  // The oldest comes first, because a rollback is resumed once the restore that has replaced it has ended.
  for (const record of listReplacedRollbacks(state, journal.record)) {
    const earlier = new RestoreJournal(openRestoreContext(journal.ctx.unrouted, record.plan), record);
    const places = await listKeptPlaces(earlier, signal);
    const kept = places.length > 0 ? `, and its data is kept in ${places.join(', ')} until you remove it` : '';
    remarks.push(`the rollback of ${record.id} has ended${kept}`, ...retainUndoneData(earlier));
    earlier.report('going back', `replaced by restore ${journal.record.id}${kept}`);
    earlier.endRollback();
  }
  const { replaces } = journal.record;
  if (replaces) journal.save({ replaces: { ...replaces, remarks } });
}

async function listKeptPlaces(journal: RestoreJournal, signal: AbortSignal): Promise<readonly string[]> {
  const { payloads } = requireArchiveTools(journal.ctx.deps);
  const retained = journal.record.switch?.targets.map(({ retained }) => retained) ?? [];
  const places: string[] = [];
  for (const place of [...retained, ...listStagedCopies(journal).map(({ from }) => from)]) {
    if (place.kind === 'volume' && (await payloads.inspectVolume(place.name, signal)) === null) continue;
    if (!['missing', 'empty'].includes(await payloads.findContents(place, signal)))
      places.push(describeLocation(place));
  }
  return places;
}
