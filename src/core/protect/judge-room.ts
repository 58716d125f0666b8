// Compares the free space of the main store with what the proposed backups will add to it.
import type { PlaceReport, StackReport, StoreRoom } from './report.ts';

export const isBackedUp = ({ action }: Pick<PlaceReport, 'action'>): boolean =>
  action === 'back-up' || action === 'dump';

/** `countStored` returns how many complete archives of a stack the store has. */
export function judgeRoom(
  stacks: readonly StackReport[],
  countStored: (stack: string) => number,
  freeBytes: number | null,
): StoreRoom {
  const sum = (measure: (stack: StackReport) => number): number =>
    stacks.reduce((total, stack) => total + measure(stack), 0);
  const expectedBytes = sum(({ forecast }) => forecast.space.remainingBytes);
  const unmeasuredPlaces = sum(
    ({ places }) => places.filter((row) => isBackedUp(row) && row.sizeBytes === null).length,
  );
  const room = {
    freeBytes,
    backupBytes: sum(({ sizeBytes }) => sizeBytes),
    // Retention runs after a backup, so one more archive must fit.
    retainedBytes: sum(
      ({ stack, sizeBytes, forecast }) => sizeBytes * (1 + Math.max(0, forecast.archives - countStored(stack))),
    ),
    expectedBytes,
    unmeasuredPlaces,
  };
  if (freeBytes !== null && freeBytes < expectedBytes)
    return { ...room, verdict: freeBytes < sum(({ forecast }) => forecast.space.nextBytes) ? 'too-small' : 'tight' };
  return { ...room, verdict: freeBytes === null || unmeasuredPlaces > 0 ? 'unknown' : 'enough' };
}
