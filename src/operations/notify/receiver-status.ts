// Reports how delivery to each receiver is going, for `doctor` and the metrics.
import { matchReceivers, toSignature } from '../../core/notify/match-receivers.ts';
import type { ReceiverKind } from '../../core/notify/receiver-settings.ts';
import type { ReceiverRecord } from '../../state/records/notify.ts';
import type { Dependencies } from '../dependencies.ts';

export interface ReceiverStatus extends Pick<ReceiverRecord, 'delivered' | 'failedAttempts' | 'dropped' | 'failure'> {
  readonly name: string;
  readonly kind: ReceiverKind;
  /** The messages that wait for delivery. */
  readonly queued: number;
}

/** Reads only the stored state and contacts no receiver. */
export function listReceiverStatuses({
  receivers = [],
  state,
}: Pick<Dependencies, 'receivers' | 'state'>): readonly ReceiverStatus[] {
  if (receivers.length === 0) return [];
  const records = state.notify.receivers.entries();
  const ids = matchReceivers(
    receivers.map((receiver) => ({ name: receiver.name, signature: toSignature(receiver) })),
    records,
  );
  return receivers.map(({ name, kind }) => {
    const id = ids.get(name);
    const { delivered = 0, failedAttempts = 0, dropped = 0, failure = null } = records.get(id ?? '') ?? {};
    const queued = id === undefined ? 0 : state.notify.outbox.entries(`${id}/`).size;
    return { name, kind, queued, delivered, failedAttempts, dropped, failure };
  });
}
