// Turns the byte counts of a backup or restore into progress reports, at a pace that suits each reader.

import { AsyncLocalStorage } from 'node:async_hooks';
import { formatTransfer, measureTransfer, type TransferProgress } from '../core/transfer.ts';
import type { Clock } from '../ports/clock.ts';

const LIVE_INTERVAL_MS = 200;
const STORE_INTERVAL_MS = 1_000;
/** Log lines come after 2, 6 and 14 seconds and so on, up to this interval, so that a long transfer floods no log. */
const FIRST_LINE_MS = 2_000;
const MAX_LINE_INTERVAL_MS = 60_000;

export interface TransferListeners {
  readonly note?: ((line: string) => void) | undefined;
  /** Receives the routine steps in place of `note`. */
  readonly onStep?: ((line: string) => void) | undefined;
  /** Receives frequent updates for a terminal, and null at the end. Without it, `note` gets occasional lines. */
  readonly onTransfer?: ((progress: TransferProgress | null) => void) | undefined;
}

/** Reports the bytes transferred so far. A change of `activity` starts a new measurement of the rate. */
export type ReportBytes = (activity: string, doneBytes: number, totalBytes: number | null) => void;

type StoreProgress = (progress: TransferProgress | null) => void;

const watchers = new AsyncLocalStorage<StoreProgress>();

/** Passes the progress of every transfer within `work` to `store`, however deeply the transfer is nested. */
export const watchTransfers = <T>(store: StoreProgress, work: () => Promise<T>): Promise<T> =>
  watchers.run(store, work);

/** `store` saves the progress for other processes, and gets null at the end if it has saved any. */
export async function withTransferMeter<T>(
  clock: Pick<Clock, 'nowMs'>,
  { note, onTransfer, store }: TransferListeners & { readonly store?: StoreProgress },
  work: (report: ReportBytes) => Promise<T>,
): Promise<T> {
  const stores = [store, watchers.getStore()].filter((save) => save !== undefined);
  let current = { activity: '', startedAtMs: 0 };
  let [shownAtMs, storedAtMs, loggedAtMs] = [clock.nowMs(), clock.nowMs(), clock.nowMs()];
  let lineIntervalMs = FIRST_LINE_MS;
  let hasStored = false;
  const report: ReportBytes = (activity, doneBytes, totalBytes) => {
    const nowMs = clock.nowMs();
    if (activity !== current.activity) current = { activity, startedAtMs: nowMs };
    // A rate over a shorter time is noise.
    if (nowMs - Math.max(shownAtMs, current.startedAtMs) < LIVE_INTERVAL_MS) return;
    shownAtMs = nowMs;
    const progress = measureTransfer(activity, doneBytes, totalBytes, nowMs - current.startedAtMs);
    if (onTransfer) onTransfer(progress);
    else if (nowMs - loggedAtMs >= lineIntervalMs) {
      loggedAtMs = nowMs;
      lineIntervalMs = Math.min(2 * lineIntervalMs, MAX_LINE_INTERVAL_MS);
      note?.(`${activity}: ${formatTransfer(progress)}`);
    }
    if (nowMs - storedAtMs < STORE_INTERVAL_MS) return;
    storedAtMs = nowMs;
    hasStored = true;
    for (const save of stores) save(progress);
  };
  try {
    return await work(report);
  } finally {
    onTransfer?.(null);
    if (hasStored) for (const save of stores) save(null);
  }
}
