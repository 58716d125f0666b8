// Finds the newest backup of a lost controller in its stores, and makes sure that the controller is really gone.
import { asFault, Fault, ignoreFault } from '../../core/fault.ts';
import type { ControllerBackup } from '../../core/self-backup/contents.ts';
import { type BackupEntry, compareRanks } from '../../core/self-backup/entry.ts';
import { formatAge } from '../../core/status/format-condition.ts';
import type { Clock } from '../../ports/clock.ts';
import type { BackupStore } from '../archive/own-backup-store.ts';
import { REFRESH_MS } from './self-backup.ts';

/**
 * The time that a running controller gets to write a backup, once it has seen the probe that asks for a sign of life.
 */
const ANSWER_MS = 15_000;
const POLL_MS = 2_000;

export interface FoundBackup {
  readonly backup: ControllerBackup;
  readonly entry: BackupEntry;
  readonly store: string;
  /**
   * The highest generation in any store, perhaps that of an unreadable backup. Each bootstrap starts a new generation.
   */
  readonly generation: number;
  /** What stood in the way of a possibly newer backup. */
  readonly problems: readonly string[];
}

export interface SearchOptions {
  readonly clock: Clock;
  readonly signal: AbortSignal;
  readonly note: (line: string) => void;
  /** Tells whether a process runs, if it is one of this host since its last boot. Otherwise it returns null. */
  readonly isRunningHere: (owner: string) => boolean | null;
}

/** Throws ARCHIVE_MISSING if no store has a readable backup, and ARCHIVE_TOO_NEW. */
export async function findNewestBackup(stores: readonly BackupStore[], signal: AbortSignal): Promise<FoundBackup> {
  const problems: string[] = [];
  const listings = await Promise.all(
    stores.map(async (store) => {
      const entries = await store.list().catch((error: unknown) => {
        problems.push(`cannot list ${store.name}: ${asFault(error, 'ARCHIVE_FAILED').message}`);
        return [];
      });
      return entries.flatMap((entry) => (entry.blob === null ? [] : { store, entry }));
    }),
  );
  const candidates = listings.flat().sort((a, b) => compareRanks(b.entry, a.entry));
  const generation = candidates[0]?.entry.generation ?? 0;
  for (const { store, entry } of candidates)
    try {
      return { backup: await store.read(entry, signal), entry, store: store.name, generation, problems };
    } catch (error) {
      const fault = asFault(error, 'ARCHIVE_FAILED');
      if (signal.aborted || fault.code === 'ARCHIVE_TOO_NEW') throw fault;
      problems.push(
        `cannot read the backup of ${new Date(entry.madeAtMs).toISOString()} in ${store.name}: ${fault.message}`,
      );
    }
  const names = stores.map(({ name }) => name).join(' or ');
  throw new Fault('ARCHIVE_MISSING', [`found no backup of the controller in ${names}`, ...problems].join('; '), {
    data: {
      cure: 'mount the disk of a folder store, or put current credentials where windlass.yaml names them; for a store that was added after the kit was written, name it in a windlass.yaml on this host and pass --keep-settings',
    },
  });
}

/**
 * Throws CONTROLLER_ALIVE unless the controller has stopped, or gives no sign of life. Returns the backup to restore,
 * which is a newer one if the controller stopped meanwhile.
 */
export async function assertControllerGone(
  stores: readonly BackupStore[],
  found: FoundBackup,
  options: SearchOptions,
): Promise<FoundBackup> {
  const { clock, signal, note } = options;
  const { running } = found.backup;
  if (running === null) return found;
  const alive = (owner: string, sign: string): Fault =>
    new Fault('CONTROLLER_ALIVE', `the controller still runs on ${owner.split(':')[0]}: ${sign}`, { data: { owner } });
  const isRunningHere = options.isRunningHere(running.owner);
  if (isRunningHere) throw alive(running.owner, `it is process ${running.owner.split(':')[1]} of this host`);
  if (isRunningHere === false || clock.nowMs() - found.entry.madeAtMs > 2 * REFRESH_MS) return found;

  const waitMs = running.checkMs + ANSWER_MS;
  note(`the controller was running when it was last backed up; waiting ${formatAge(waitMs)} for a sign of life`);
  if (!(await probe(stores, found, waitMs, options))) return found;
  const newest = await findNewestBackup(stores, signal);
  if (newest.backup.running !== null) throw alive(newest.backup.running.owner, 'it has just backed itself up');
  return newest;
}

/** Stores a probe, an empty entry to which a running controller responds with a backup. Returns whether one arrives. */
async function probe(
  stores: readonly BackupStore[],
  found: FoundBackup,
  waitMs: number,
  { clock, signal }: SearchOptions,
): Promise<boolean> {
  const asked: { readonly store: BackupStore; readonly known: readonly string[]; readonly id: string }[] = [];
  const ask = async (store: BackupStore): Promise<void> => {
    const entries = await store.list();
    // An empty store is one that was lost with the host, or a disk that is not mounted.
    if (entries.length === 0) return;
    const rank = { generation: found.generation, madeAtMs: Math.floor(clock.nowMs()) };
    asked.push({ store, known: entries.map(({ id }) => id), id: (await store.put(rank, null, signal)).id });
  };
  await Promise.all(stores.map((store) => ask(store).catch(ignoreFault)));
  try {
    if (asked.length === 0)
      throw new Fault('CONTROLLER_ALIVE', 'cannot tell whether the controller still runs: no store accepts a write');
    for (const endMs = clock.nowMs() + waitMs; clock.nowMs() < endMs;) {
      await clock.sleep(POLL_MS, signal);
      for (const { store, known } of asked) {
        const entries = await store.list().catch(ignoreFault);
        if (entries?.some(({ id, blob }) => blob !== null && !known.includes(id))) return true;
      }
    }
    return false;
  } finally {
    for (const { store, id } of asked) await store.place.store.remove(id).catch(ignoreFault);
  }
}
