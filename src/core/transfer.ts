// Describes the progress of a data transfer: its bytes, its rate and the time left.
import { formatSize } from './size.ts';
import { formatDuration } from './spec/duration.ts';

export interface TransferProgress {
  /** For example `reading volume data`. */
  readonly activity: string;
  readonly doneBytes: number;
  /** Null if the total is unknown, or if its estimate has been exceeded. */
  readonly totalBytes: number | null;
  readonly bytesPerSecond: number;
  readonly remainingMs: number | null;
}

export function measureTransfer(
  activity: string,
  doneBytes: number,
  expectedBytes: number | null,
  elapsedMs: number,
): TransferProgress {
  const totalBytes = expectedBytes !== null && doneBytes <= expectedBytes ? expectedBytes : null;
  const bytesPerSecond = elapsedMs > 0 ? Math.round((doneBytes * 1000) / elapsedMs) : 0;
  const remainingMs =
    totalBytes === null || bytesPerSecond === 0 ? null : Math.ceil((totalBytes - doneBytes) / bytesPerSecond) * 1000;
  return { activity, doneBytes, totalBytes, bytesPerSecond, remainingMs };
}

/** For example `1.0 GiB of 4.0 GiB, 128.0 MiB/s, 24s left`. */
export function formatTransfer({ doneBytes, totalBytes, bytesPerSecond, remainingMs }: TransferProgress): string {
  return [
    `${formatSize(doneBytes)}${totalBytes === null ? '' : ` of ${formatSize(totalBytes)}`}`,
    `${formatSize(bytesPerSecond)}/s`,
    ...(remainingMs === null ? [] : [`${formatDuration(remainingMs)} left`]),
  ].join(', ');
}
