// Makes the marks of a store's archives agree with what the store can return, and announces new damage once.

import { ignoreFault } from '../../../core/fault.ts';
import { plural } from '../../../core/plural.ts';
import { FLEET } from '../../../core/state/stack-id.ts';
import type { StackEvent } from '../../../core/status/event.ts';
import type { StoreInspection } from '../../../ports/store-health.ts';
import { publishEvent } from '../../../state/event-bus.ts';
import type { StoreDamage } from '../../../state/records/store-check.ts';
import type { State } from '../../../state/state.ts';
import { findDamage, listKnownCopies, toCopyId } from '../../../state/store-memory.ts';
import { describeStore } from '../../../state/store-places.ts';
import type { Dependencies } from '../../dependencies.ts';
import { clearDamage, markDamaged } from '../verification-records.ts';
import {
  type CheckedStore,
  getStoreDamage,
  listCheckedStores,
  NOTHING_UNANNOUNCED,
  updateStoreDamage,
} from './checked-stores.ts';

const MAX_NAMES = 3;

export async function reviewStore(
  { state, clock }: Dependencies,
  { replica, health }: CheckedStore,
  signal: AbortSignal,
): Promise<StoreInspection> {
  const knownCopies = replica === undefined ? [] : listKnownCopies(state, replica);
  const inspection = await health.inspect(signal);
  const { listed, damaged, vanished, newFiles } = inspection;
  const before = getStoreDamage(state, replica);
  // Another host may prune a replica, so an archive that has vanished there is only left to the next replication.
  const ids = new Set([...damaged.map(({ id }) => id), ...(replica === undefined ? vanished : [])]);
  const newIds = [...ids].filter((id) => !before.archives.includes(id) || findDamage(state, id, replica) === null);
  for (const id of before.archives.filter((id) => !ids.has(id))) {
    clearDamage(state, id, replica);
    if (replica !== undefined && listed.has(id)) state.archive.replicaCopies.put(toCopyId(replica, id), clock.nowMs());
  }
  // An archive that has been removed since it was marked must not be announced as repaired.
  const remaining = before.unannounced.archives.filter((id) => listed.has(id) || ids.has(id));
  updateStoreDamage(state, replica, { unannounced: { ...before.unannounced, archives: remaining } });
  if (replica === undefined) recordFoundByRead(state, ids, newIds);
  noteDamage(state, replica, { files: newFiles, archives: newIds });
  const stacks = damaged.flatMap(({ id, stack }) => (stack !== null && newIds.includes(id) ? stack : []));
  const awaitedStacks = ids.size === 0 ? [] : [...new Set([...before.awaitedStacks, ...stacks])];
  updateStoreDamage(state, replica, { archives: [...ids], awaitedStacks });
  for (const id of ids) if (findDamage(state, id, replica) === null) markDamaged(state, id, clock.nowMs(), replica);
  if (replica !== undefined)
    for (const id of knownCopies) if (!listed.has(id)) state.archive.replicaCopies.delete(toCopyId(replica, id));
  await inspection.acknowledge();
  return inspection;
}

/** Call this before the new archives are marked, because a mark that exists already comes from a failed read. */
function recordFoundByRead(state: State, ids: ReadonlySet<string>, newIds: readonly string[]): void {
  const foundByRead = (getStoreDamage(state, undefined).foundByRead ?? []).filter(
    (id) => ids.has(id) && !newIds.includes(id),
  );
  if (hasMarkedLastBackup(state, newIds)) foundByRead.push(...newIds);
  if (ids.size > 0) updateStoreDamage(state, undefined, { foundByRead });
}

const hasMarkedLastBackup = (state: State, ids: readonly string[]): boolean =>
  state.stack.lastBackups.list().some(({ archive }) => ids.includes(archive) && findDamage(state, archive) !== null);

/**
 * Marks the older archives that need data which the backup has found lost, and clears the marks of those whose data it
 * has stored again. The backup has succeeded even if this fails, and the next check catches up.
 */
export async function reviewAfterBackup(deps: Dependencies, stack: string, signal: AbortSignal): Promise<void> {
  const main = listCheckedStores(deps).find(({ replica }) => replica === undefined);
  const listAwaited = (): readonly string[] => getStoreDamage(deps.state, undefined).awaitedStacks;
  if (!main || !(listAwaited().includes(stack) || (await main.health.hasNewDamage().catch(() => false)))) return;
  if (await reviewStore(deps, main, signal).catch(() => null))
    updateStoreDamage(deps.state, undefined, { awaitedStacks: listAwaited().filter((other) => other !== stack) });
}

/** After a verification has failed, this marks the other archives that need the same data. */
export async function reviewAfterVerify(
  deps: Dependencies,
  replica: string | undefined,
  signal: AbortSignal,
): Promise<void> {
  const checked = listCheckedStores(deps).find((candidate) => candidate.replica === replica);
  if (checked) await reviewStore(deps, checked, signal).catch(ignoreFault);
}

/** Adds to what the next alert about the store says. */
export function noteDamage(state: State, replica: string | undefined, found: StoreDamage['unannounced']): void {
  const before = getStoreDamage(state, replica).unannounced;
  const files = [...new Set([...before.files, ...found.files])];
  const archives = [...new Set([...before.archives, ...found.archives])];
  updateStoreDamage(state, replica, { unannounced: { files, archives } });
}

/** Publishes one event for all damage since the last one. It follows the repair, so that it can tell the outcome. */
export function announceDamage(deps: Dependencies, replica: string | undefined): StackEvent | null {
  const { files, archives } = getStoreDamage(deps.state, replica).unannounced;
  if (files.length + archives.length === 0) return null;
  const left = archives.filter((id) => findDamage(deps.state, id, replica) !== null);
  const parts = [`${describeStore(replica)} has lost or damaged data`];
  if (files.length > 0) parts.push(`${plural(files.length, 'file')}: ${formatSome(files)}`);
  if (archives.length > left.length) parts.push(`${plural(archives.length - left.length, 'archive')} repaired`);
  const leftIds = formatSome(left.map((id) => id.slice(0, 12)));
  if (left.length === 0) parts.push('no archive is lost through it, but check the disk or the provider');
  else
    parts.push(`${plural(left.length, 'archive')} cannot be restored from there: ${leftIds}`, 'run `windlass doctor`');
  const level = left.length === 0 ? 'warning' : 'error';
  const message = parts.join('; ');
  const event = publishEvent(deps, { stack: FLEET, level, reason: 'StoreDamaged', message, revision: '' });
  updateStoreDamage(deps.state, replica, { unannounced: NOTHING_UNANNOUNCED });
  const { foundByRead = [] } = getStoreDamage(deps.state, replica);
  if (left.every((id) => foundByRead.includes(id)) && hasMarkedLastBackup(deps.state, left))
    updateStoreDamage(deps.state, replica, { replacedEventSeq: event.seq });
  return event;
}

function formatSome(names: readonly string[]): string {
  const more = names.length > MAX_NAMES ? ` and ${names.length - MAX_NAMES} more` : '';
  return names.slice(0, MAX_NAMES).join(', ') + more;
}
