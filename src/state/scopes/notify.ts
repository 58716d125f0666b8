// The values of notifications. Only the controller writes them.
import type { Problem } from '../../core/notify/problem.ts';
import type { NotifyCursor, OutboxEntry, ReceiverRecord } from '../records/notify.ts';
import { Repository, SingleValue, type ValueStore } from '../repository.ts';

export function defineNotifyScope(store: ValueStore) {
  return {
    cursor: new SingleValue<NotifyCursor>(store, 'notify-cursor'),
    /** By problem key. */
    problems: new Repository<Problem>(store, 'notify-problem/'),
    /** The requests whose end has been reported, or predates the first receiver. */
    finishedRequests: new Repository<true>(store, 'notify-request/'),
    /** By a random ID, which survives a change of the receiver's name. */
    receivers: new Repository<ReceiverRecord>(store, 'notify-receiver/'),
    /** The ID is `RECEIVER/POSITION`, and sorts in the order of delivery. */
    outbox: new Repository<OutboxEntry>(store, 'notify-outbox/'),
  } as const;
}

export type NotifyScope = ReturnType<typeof defineNotifyScope>;
