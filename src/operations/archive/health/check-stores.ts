// Checks archive stores: reads a sample of each, marks the archives that need lost data, and repairs them.

import { Semaphore } from '../../../core/async/concurrency.ts';
import { raceAbort } from '../../../core/async/race.ts';
import { asFault, Fault, getErrorMessage, ignoreCodes } from '../../../core/fault.ts';
import type { StackEvent } from '../../../core/status/event.ts';
import { hasElapsed } from '../../../core/status/stored-times.ts';
import type { StoreInspection } from '../../../ports/store-health.ts';
import type { Dependencies } from '../../dependencies.ts';
import { BackupStore } from '../own-backup-store.ts';
import { type CheckedStore, hasUntreatedDamage, listCheckedStores, toStoreId } from './checked-stores.ts';
import { repairStore } from './repair-store.ts';
import { announceDamage, noteDamage, reviewStore } from './review-store.ts';

/** A check that has failed is repeated after this time, without a new sample. */
const RETRY_MS = 3600_000;
/** A check is due a little early, or a timer that runs at the same interval would miss every other one. */
const DUE_SHARE = 0.98;

/** Checks take turns, or one could announce damage as lasting while another is repairing it. */
const turns = new WeakMap<Dependencies['state'], Semaphore>();

export interface CheckOptions {
  readonly signal: AbortSignal;
  /** When a store's sample is read. */
  readonly sample: 'always' | 'if-due' | 'never';
  readonly onDamage: (event: StackEvent) => void;
}

/** Contacts no store. */
export async function isCheckDue(deps: Dependencies, checked: CheckedStore): Promise<boolean> {
  const { state, clock } = deps;
  const last = state.archive.storeChecks.get(toStoreId(checked.replica));
  if (last?.failure)
    return hasElapsed(last.endedAtMs, Math.min(RETRY_MS, checked.health.settings.intervalMs), clock.nowMs());
  const isInterrupted = (state.archive.storeSamples.get(toStoreId(checked.replica))?.check ?? 0) > (last?.count ?? 0);
  return isInterrupted || isSampleDue(deps, checked) || (await hasUntreatedDamage(state, checked));
}

function isSampleDue({ state, clock }: Dependencies, { replica, health }: CheckedStore): boolean {
  const sample = state.archive.storeSamples.get(toStoreId(replica));
  return sample === null || hasElapsed(sample.atMs, health.settings.intervalMs * DUE_SHARE, clock.nowMs());
}

/** Records the outcome for each store, and throws only when it is cancelled. */
export async function checkStores(
  deps: Dependencies,
  stores: readonly CheckedStore[],
  options: CheckOptions,
): Promise<void> {
  if (stores.length === 0) return;
  const turn = turns.get(deps.state) ?? new Semaphore(1);
  turns.set(deps.state, turn);
  // A store that hangs must not keep the controller from stopping.
  await raceAbort(
    turn.run(() => runCheck(deps, stores, options)),
    options.signal,
  );
}

async function runCheck(
  deps: Dependencies,
  stores: readonly CheckedStore[],
  { signal, sample, onDamage }: CheckOptions,
): Promise<void> {
  const startedAtMs = deps.clock.nowMs();
  const faults = new Map<CheckedStore, Fault>();
  /** A step that fails does not stop the next, because a store that cannot be repaired must still be judged. */
  const runStep = async (checked: CheckedStore, step: () => Promise<unknown>): Promise<void> => {
    signal.throwIfAborted();
    if (faults.get(checked)?.code === 'ARCHIVE_UNREACHABLE') return;
    try {
      await step();
    } catch (error) {
      signal.throwIfAborted();
      if (!faults.has(checked)) faults.set(checked, asFault(error, 'ARCHIVE_FAILED'));
    }
  };
  // All stores are judged before the first repair, so that each repair knows which copies are intact.
  const inspections = new Map<CheckedStore, StoreInspection>();
  for (const checked of stores) {
    await runStep(checked, () => repairKeys(deps, checked));
    if (sample === 'always' || (sample === 'if-due' && isSampleDue(deps, checked)))
      await runStep(checked, () => readSample(deps, checked, signal));
    await runStep(checked, async () => {
      // Listing every pack takes a thousand requests over SFTP, which is too many for a check that nothing has prompted.
      const isRoutine = sample === 'if-due' && !(await hasUntreatedDamage(deps.state, checked));
      await checked.health.mend(signal, isRoutine ? 'recent' : 'fresh');
    });
    await runStep(checked, async () => inspections.set(checked, await reviewStore(deps, checked, signal)));
    if (sample !== 'never' && inspections.has(checked))
      await runStep(checked, () => checkOwnBackup(deps, checked.replica, signal));
  }
  for (const checked of stores) {
    const inspection = inspections.get(checked);
    // The fault of a repair may be that of the other store, so its code must not be recorded as this store's.
    const repair = (found: StoreInspection): Promise<void> =>
      repairStore(deps, checked, found, signal).catch((cause: unknown) => {
        throw new Fault('ARCHIVE_FAILED', `a repair failed: ${getErrorMessage(cause)}`, { cause });
      });
    if (inspection) await runStep(checked, () => repair(inspection));
    await runStep(checked, async () => assertSampleReadable(deps, checked));
    const event = announceDamage(deps, checked.replica);
    if (event) onDamage(event);
    recordCheck(deps, checked, startedAtMs, faults.get(checked));
  }
}

/** Repairs what a backup, copy or verification has found in the main store or the replica. Without that, it is free. */
export async function repairNewDamage(
  deps: Dependencies,
  replica: string,
  { signal, note }: { readonly signal: AbortSignal; readonly note?: ((message: string) => void) | undefined },
): Promise<void> {
  const stores: CheckedStore[] = [];
  for (const checked of listCheckedStores(deps))
    if ((checked.replica ?? replica) === replica && (await hasUntreatedDamage(deps.state, checked)))
      stores.push(checked);
  await checkStores(deps, stores, {
    signal,
    sample: 'never',
    onDamage: ({ message }) => note?.(`warning: ${message}`),
  });
}

async function repairKeys({ state }: Dependencies, { replica, encryption }: CheckedStore): Promise<void> {
  if (encryption) noteDamage(state, replica, { files: await encryption.repairKeys(), archives: [] });
}

async function readSample(
  { state, clock, redact }: Dependencies,
  { replica, health }: CheckedStore,
  signal: AbortSignal,
): Promise<void> {
  const { storeSamples } = state.archive;
  const [id, atMs] = [toStoreId(replica), clock.nowMs()];
  const { fault, ...sample } = await health.readSample(storeSamples.get(id)?.position ?? null, signal);
  const readError = fault && fault.code !== 'ARCHIVE_UNREACHABLE' ? redact(fault.message) : null;
  storeSamples.put(id, { atMs, ...sample, readError, check: (state.archive.storeChecks.get(id)?.count ?? 0) + 1 });
  if (fault) throw fault;
}

/** A check that reads no sample has not seen that an unreadable file is readable again. */
function assertSampleReadable({ state }: Dependencies, { replica }: CheckedStore): void {
  const readError = state.archive.storeSamples.get(toStoreId(replica))?.readError;
  if (readError) throw new Fault('ARCHIVE_FAILED', readError);
}

function recordCheck(deps: Dependencies, { replica }: CheckedStore, startedAtMs: number, fault?: Fault): void {
  const { storeChecks } = deps.state.archive;
  const last = storeChecks.get(toStoreId(replica));
  const sinceMs = Math.min(startedAtMs, last?.failure?.sinceMs ?? startedAtMs);
  storeChecks.put(toStoreId(replica), {
    count: (last?.count ?? 0) + 1,
    startedAtMs,
    endedAtMs: deps.clock.nowMs(),
    failure: fault ? { code: fault.code, message: deps.redact(fault.message), sinceMs } : null,
  });
}

/**
 * Reads back the controller's newest backup of itself, which a recovery would use. A backup that is lost or reads wrong
 * stays as it is, and a new one becomes due.
 */
async function checkOwnBackup(
  { state, installation }: Dependencies,
  replica: string | undefined,
  signal: AbortSignal,
): Promise<void> {
  const { selfBackup, backupCopies } = state.controller;
  const controller = selfBackup.get()?.id;
  if (!installation || controller === undefined) return;
  const place = installation.openPlaces(controller).find((candidate) => candidate.replica === replica);
  if (!place) return;
  const store = new BackupStore(place, installation.seal, controller);
  const copy = backupCopies.get(store.name);
  if (!copy?.mark || copy.id === undefined) return;
  if (await store.isIntact(copy.id, signal).catch(ignoreCodes('ARCHIVE_MISSING', 'ARCHIVE_DAMAGED'))) return;
  noteDamage(state, replica, { files: [`the controller's own backup ${copy.id.slice(0, 12)}`], archives: [] });
  backupCopies.put(store.name, { ...(backupCopies.get(store.name) ?? copy), mark: '' });
}
