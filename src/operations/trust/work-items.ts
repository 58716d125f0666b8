// Reports a request's progress per stack and item, from the stored restore, clone and recovery records.
import { cloneRecord } from '../archive/clone-record.ts';
import { recoverRecord } from '../archive/recover.ts';
import { type RestoreRecord, restoreRecord } from '../archive/restore-record.ts';
import type { House } from '../house.ts';

export interface WorkItem {
  readonly item: string;
  /** A human-readable status. */
  readonly state: string;
}

/** The list is empty for a purge and for a request that has not started. */
export function itemsOf(deps: Pick<House, 'store'>, id: string): readonly WorkItem[] {
  const recovered = recoverRecord(deps, id);
  if (recovered)
    return Object.entries(recovered.outcomes).flatMap(([target, { state, message }]) => [
      { item: target, state: message === '' ? state : `${state}: ${message}` },
      ...listAttempts(deps, `${id}-${target}`).flatMap((attempt) => listRestoreItems(attempt, `${target}, `)),
    ]);
  const cloned = cloneRecord(deps, id);
  if (cloned)
    return [
      ...(cloned.archive === null ? [] : [{ item: 'archive', state: cloned.archive }]),
      ...(cloned.source ? [{ item: cloned.source.stack, state: cloned.source.state }] : []),
      ...(cloned.restore === null
        ? []
        : listAttempts(deps, `${id}-${cloned.restore.target}`).flatMap((attempt) => listRestoreItems(attempt, ''))),
    ];
  const restored = restoreRecord(deps, id);
  return restored ? listRestoreItems(restored, '') : [];
}

/** Lists all attempts. An aborted restore is retried under the same ID with a numeric suffix. */
function listAttempts(deps: Pick<House, 'store'>, id: string): readonly RestoreRecord[] {
  const attempts: RestoreRecord[] = [];
  for (let count = 1; ; count++) {
    const record = restoreRecord(deps, count === 1 ? id : `${id}-${count}`);
    if (!record) return attempts;
    attempts.push(record);
  }
}

const listRestoreItems = ({ items, fault }: RestoreRecord, prefix: string): readonly WorkItem[] => [
  ...Object.entries(items).map(([item, state]) => ({ item: prefix + item, state })),
  ...(fault === null ? [] : [{ item: `${prefix}failed`, state: `${fault.code}: ${fault.message}` }]),
];
