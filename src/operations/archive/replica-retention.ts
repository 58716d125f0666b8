// The rules of a replica that has its own `keep` in windlass.yaml: which archives are worth copying to it, and what
// protects its archives from a prune beyond the rules of the main store.

import { canonicalText } from '../../core/archive/canonical-json.ts';
import { type FormerRetention, listKeptBeforeUpdates, type RetentionPolicy } from '../../core/archive/retention.ts';
import { changeRetention, GRACE_PERIOD_MS } from '../../core/archive/retention-change.ts';
import type { BackupConfig } from '../../core/spec/kinds/backup.ts';
import { formatInstant } from '../../core/spec/kinds/request.ts';
import type { LoadedFleet } from '../../core/spec/loaded.ts';
import { toZonedSchedule } from '../../core/status/schedule.ts';
import type { ArchiveBackend, Replica } from '../../ports/archive-backend.ts';
import type { ArchiveStoreEntry } from '../../ports/archive-store.ts';
import { getHighestOrderMs } from '../../state/archive-order.ts';
import { createReasonFinder } from '../../state/archive-reasons.ts';
import { publishEvent } from '../../state/event-bus.ts';
import type { State } from '../../state/state.ts';
import { findDamage, toCopyId } from '../../state/store-memory.ts';
import { isDeclared } from '../../state/undeclared-stacks.ts';
import { readEarliestNowMs } from '../../state/watched-clock.ts';
import type { Dependencies } from '../dependencies.ts';
import { isUnrestoredHold } from '../reconcile/request-holds.ts';
import { findArchivesInUse } from './archives-in-use.ts';
import { decideArchives, type StackArchive } from './decide-archives.ts';

export type RetainingReplica = Replica & { readonly keep: RetentionPolicy };

export const hasOwnRetention = (replica: Replica | undefined): replica is RetainingReplica =>
  replica?.keep !== undefined;

/** What the main store and one replica hold. */
export interface Listings {
  readonly main: readonly ArchiveStoreEntry[];
  readonly copies: readonly ArchiveStoreEntry[];
}

/**
 * Stands for a missing backup schedule. It runs once a year, so adding a real schedule counts as making backups more
 * frequent, which starts the grace period in which existing archives stay.
 */
const NO_SCHEDULE = '0 0 1 1 *';
/** Stands for the backup schedule until the first prune fills it in, because replication does not read git. */
const UNKNOWN_SCHEDULE = '';

const selectStack = (entries: readonly ArchiveStoreEntry[], stack: string): readonly StackArchive[] =>
  entries.flatMap((entry) => (entry.kind === 'archive' && entry.stack === stack ? entry : []));

/**
 * Returns the IDs of the stack's archives that the replica would keep if it had those of the main store too. Copying
 * and pruning both follow this set, so no archive is copied and pruned again and again.
 */
export async function findWantedCopies(
  deps: Dependencies,
  archives: ArchiveBackend,
  replica: RetainingReplica,
  stack: string,
  { main, copies }: Listings,
): Promise<ReadonlySet<string>> {
  const inMain = selectStack(main, stack).filter(({ id }) => findDamage(deps.state, id) === null);
  const intactIds = new Set(inMain.map(({ id }) => id));
  const onlyCopies = selectStack(copies, stack).filter(({ id }) => !intactIds.has(id));
  const stored = [
    ...inMain.map((archive) => ({ archive, store: archives.own ?? archives.store, replica: undefined })),
    ...onlyCopies.map((archive) => ({ archive, store: replica.store, replica: replica.name })),
  ];
  const rules = { keep: replica.keep, pins: findArchivesInUse(deps), nowMs: deps.clock.nowMs(), sparesOthers: true };
  const decisions = await decideArchives(deps, archives, stored, rules);
  // An archive that is damaged in the main store is always wanted: the replica's copy may be all that is left, and a
  // failure to copy the archive must be reported.
  const damaged = selectStack(main, stack).filter(({ id }) => !intactIds.has(id));
  return new Set([...decisions.filter(({ isKept }) => isKept), ...damaged].map(({ id }) => id));
}

/** Lists the main store's archives that were left out of the replica under its current `keep`. */
export function listSkippedCopies(state: State, { name, keep }: Replica): ReadonlySet<string> {
  const record = state.archive.replicaSkips.get(name);
  return new Set(keep && record && canonicalText(record.keep) === canonicalText(keep) ? record.ids : []);
}

/** Lists the backups before updates that any `keep` retains. An earlier release may have left them out of a replica. */
function listKeptUpdates(deps: Dependencies, entries: readonly StackArchive[]): readonly string[] {
  const findReason = createReasonFinder(deps);
  const archives = entries.map((entry) => ({ ...entry, reason: findReason(entry) }));
  return listKeptBeforeUpdates(archives, { nowMs: deps.clock.nowMs() }).map(([id]) => id);
}

/** Decides and stores which of the main store's archives the replica lacks and would not keep. */
export async function updateSkippedCopies(
  deps: Dependencies,
  archives: ArchiveBackend,
  replica: Replica,
  listings: Listings,
): Promise<ReadonlySet<string>> {
  const { state } = deps;
  const skipped = new Set<string>();
  if (!hasOwnRetention(replica)) {
    // Forget the replica's former `keep` settings, so that one that is added later starts with a new grace period.
    for (const id of state.archive.replicaRetention.entries(toCopyId(replica.name, '')).keys())
      state.archive.replicaRetention.delete(id);
    return skipped;
  }
  const known = listSkippedCopies(state, replica);
  const inUse = findArchivesInUse(deps);
  const copied = new Set(listings.copies.map(({ id }) => id));
  const lacking = listings.main.flatMap((entry) => (entry.kind === 'archive' && !copied.has(entry.id) ? entry : []));
  for (const [stack, entries] of Map.groupBy(lacking, (entry) => entry.stack)) {
    if (selectStack(listings.copies, stack).length === 0) startHistory(deps, replica, stack);
    // Deciding reads manifests from the replica, so it is repeated only for a stack that has a new backup.
    const backups = entries.filter(({ id, purpose }) => purpose === 'backup' && !inUse.has(id));
    const due = backups.length > 0 ? listKeptUpdates(deps, selectStack(listings.main, stack)) : [];
    const isDecided = backups.every(({ id }) => known.has(id) && !due.includes(id));
    const wanted = isDecided ? null : await findWantedCopies(deps, archives, replica, stack, listings);
    for (const { id } of backups) if (!wanted?.has(id)) skipped.add(id);
  }
  state.archive.replicaSkips.put(replica.name, { keep: replica.keep, ids: [...skipped] });
  return skipped;
}

/**
 * Records that a prune has removed archives from the replica. Otherwise the status would still list those copies, and
 * the controller would see the replica as behind.
 */
export function recordPrunedCopies(state: State, replica: RetainingReplica, ids: readonly string[]): void {
  const { replicaSkips, replicaCopies, replicaOnlyIds } = state.archive;
  replicaSkips.put(replica.name, { keep: replica.keep, ids: [...listSkippedCopies(state, replica), ...ids] });
  for (const id of ids) replicaCopies.delete(toCopyId(replica.name, id));
  const onlyIds = replicaOnlyIds.get(replica.name);
  if (onlyIds) replicaOnlyIds.put(replica.name, [...new Set(onlyIds).difference(new Set(ids))]);
}

/**
 * Records the replica's `keep` for a stack without a grace period, since the replica has no archive of it to protect.
 */
function startHistory({ state }: Dependencies, { name, keep }: RetainingReplica, stack: string): void {
  const id = toCopyId(name, stack);
  if (state.archive.replicaRetention.get(id) === null)
    state.archive.replicaRetention.put(id, { current: { schedule: UNKNOWN_SCHEDULE, keep }, former: [] });
}

/**
 * Records the replica's `keep` together with the stack's schedule, and returns the former settings that still apply.
 * The schedule matters because a commit that makes backups more frequent would push older ones out of `keep.last`.
 */
export function recordReplicaRetention(
  deps: Dependencies,
  { name, keep }: RetainingReplica,
  stack: string,
  { schedule }: BackupConfig,
): readonly FormerRetention[] {
  const { state, clock } = deps;
  const id = toCopyId(name, stack);
  const history = state.archive.replicaRetention.get(id);
  const next = { schedule: schedule === undefined ? NO_SCHEDULE : toZonedSchedule(schedule).cron, keep };
  if (history !== null && canonicalText(history.current) === canonicalText(next)) return history.former;
  const started = history?.current?.schedule === UNKNOWN_SCHEDULE ? history.current : null;
  const previous = started ? { current: { ...started, schedule: next.schedule }, former: [] } : history;
  const { isTighter, ...changed } = changeRetention(previous, next, clock.nowMs(), {
    earliestNowMs: readEarliestNowMs(deps),
    highestOrderMs: getHighestOrderMs(state),
  });
  // A change of the schedule alone is announced for the main store. The event comes first, so that no crash loses it.
  if (isTighter && canonicalText(history?.current?.keep ?? null) !== canonicalText(keep)) {
    const until = formatInstant(Math.floor((clock.nowMs() + GRACE_PERIOD_MS) / 1000) * 1000);
    const message = `replica ${name} now keeps fewer archives, but the existing ones stay until ${until}; see which will go with \`windlass backups prune ${stack} --store ${name}\`, and raise its \`keep\` in windlass.yaml to keep them`;
    publishEvent(deps, { stack, level: 'warning', reason: 'RetentionTightened', message, revision: '' });
  }
  state.archive.replicaRetention.put(id, changed);
  return changed.former;
}

/**
 * Describes what a bootstrap, which rebuilds a lost controller, has left to recover, or returns null. Until the
 * recovery has finished, a replica may hold the only data and must not be pruned.
 */
export function findUnfinishedRecovery({ state, store }: Dependencies, fleet: LoadedFleet): string | null {
  const record = state.controller.bootstrap.get();
  if (record === null) return null;
  if (record.uncheckedNodes?.length !== 0) return 'the unfinished bootstrap';
  for (const [stack, holds] of store.allHolds())
    if (holds.some(isUnrestoredHold) && (isDeclared(fleet, stack) || record.requestStacks.includes(stack)))
      return `the unfinished recovery of ${stack}`;
  return null;
}
