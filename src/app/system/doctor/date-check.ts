// Warns of the archives that are dated in the future.
import { isInFuture } from '../../../core/status/stored-times.ts';
import type { ListedArchive } from '../../../operations/archive/catalog.ts';
import { type CheckResult, toWarning } from './check-result.ts';

export function checkArchiveDates(archives: readonly ListedArchive[], nowMs: number): readonly CheckResult[] {
  const ahead = archives.flatMap(({ listed }) =>
    listed.kind !== 'damaged' && isInFuture(listed.madeAtMs, nowMs) ? listed : [],
  );
  const [first] = ahead;
  if (!first) return [];
  const others = new Set(ahead.map(({ id }) => id)).size - 1;
  const says = `archive ${first.id.slice(0, 12)} is dated in the future, ${new Date(first.madeAtMs).toISOString()}${others > 0 ? `, like ${others} more` : ''}`;
  const help =
    "check the host's clock; if it is right now, nothing needs to be done, because later backups count as newer";
  return [toWarning('archive dates', says, help)];
}
