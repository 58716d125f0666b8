// Admits one of this host's processes at a time to change a restic repository.
import { setTimeout as sleep } from 'node:timers/promises';
import { Fault } from '../../core/fault.ts';
import { asArchiveFault } from '../archive/archive-fault.ts';
import { type HeldLock, tryLock } from '../archive/store-lock.ts';
import type { CleanupRecords } from './cleanup-records.ts';
import { resticCancelledFault } from './output.ts';

export const WRITE_LOCK_TIMEOUT_MS = 6 * 3600_000;
/** Garbage collection gives up sooner, because it runs again later. */
export const COLLECT_LOCK_TIMEOUT_MS = 60_000;
const POLL_MS = 200;

export async function acquireWriterLock(
  records: CleanupRecords,
  signal: AbortSignal,
  timeoutMs: number,
): Promise<HeldLock> {
  const endMs = performance.now() + timeoutMs;
  try {
    for (;;) {
      if (signal.aborted) throw resticCancelledFault(signal);
      const lock = await tryLock(await records.lockPath());
      if (lock !== null) return lock;
      if (performance.now() > endMs)
        throw new Fault(
          'LOCK_HELD',
          `timed out after ${timeoutMs / 1000} s waiting for another writer to unlock the restic repository`,
        );
      await sleep(POLL_MS * (0.5 + Math.random()));
    }
  } catch (error) {
    throw asArchiveFault(error, 'cannot lock the restic repository');
  }
}
