// Reports a request's progress per stack and item, from the stored restore, clone and recovery records.

import { formatTransfer, type TransferProgress } from '../../core/transfer.ts';
import type { RestoreRecord } from '../../state/records/restore.ts';
import type { Dependencies } from '../dependencies.ts';
import { describeEndedRollback } from '../guards/stuck-rollback.ts';

export interface RequestProgressItem {
  readonly item: string;
  /** A human-readable status. */
  readonly state: string;
  /** The figures behind `state`, while data is being transferred. */
  readonly transfer?: TransferProgress;
}

/**
 * The list is empty for a purge and for a request that has not started. `namesTables` adds the statements that failed in
 * a replay, which must not be published.
 */
export function listRequestProgress(
  deps: Pick<Dependencies, 'state'>,
  id: string,
  { namesTables = false } = {},
): readonly RequestProgressItem[] {
  const listItems = (record: RestoreRecord, prefix: string): readonly RequestProgressItem[] => [
    ...listRestoreItems(record, prefix),
    ...(namesTables ? listReplayOutput(record, prefix) : []),
  ];
  const recovered = deps.state.request.recoveries.get(id);
  if (recovered)
    return Object.entries(recovered.outcomes).flatMap(([target, { state, message }]) => {
      const attempts = listAttempts(deps, `${id}-${target}`);
      const outcome = (state === 'failed' && describeEndedRollback(attempts.at(-1))) || message;
      return [
        { item: target, state: outcome === '' ? state : `${state}: ${outcome}` },
        ...attempts.flatMap((attempt) => listItems(attempt, `${target}, `)),
      ];
    });
  const cloned = deps.state.request.clones.get(id);
  if (cloned)
    return [
      ...(cloned.archive === null ? [] : [{ item: 'archive', state: cloned.archive }]),
      ...(cloned.source ? [{ item: cloned.source.stack, state: cloned.source.state }] : []),
      ...(cloned.restore === null
        ? []
        : listAttempts(deps, `${id}-${cloned.restore.target}`).flatMap((attempt) => listItems(attempt, ''))),
    ];
  const restored = deps.state.request.restores.get(id);
  return restored ? listItems(restored, '') : [];
}

/** Lists all attempts. An aborted restore is retried under the same ID with a numeric suffix. */
export function listAttempts(deps: Pick<Dependencies, 'state'>, id: string): readonly RestoreRecord[] {
  const attempts: RestoreRecord[] = [];
  for (let count = 1; ; count++) {
    const record = deps.state.request.restores.get(count === 1 ? id : `${id}-${count}`);
    if (!record) return attempts;
    attempts.push(record);
  }
}

const listReplayOutput = ({ replayOutput = {} }: RestoreRecord, prefix: string): readonly RequestProgressItem[] =>
  Object.entries(replayOutput).flatMap(([service, lines]) =>
    lines.map((state) => ({ item: `${prefix}replay of ${service}`, state })),
  );

const listRestoreItems = (
  { items, fault, transfer, endedAtMs }: RestoreRecord,
  prefix: string,
): readonly RequestProgressItem[] => [
  ...Object.entries(items).map(([item, state]) => ({ item: prefix + item, state })),
  ...(transfer && endedAtMs === 0
    ? [{ item: prefix + transfer.activity, state: formatTransfer(transfer), transfer }]
    : []),
  ...(fault === null ? [] : [{ item: `${prefix}failed`, state: `${fault.code}: ${fault.message}` }]),
];
