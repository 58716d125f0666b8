// Brings the stored receivers in line with the settings when a controller starts.
import { matchReceivers, toSignature } from '../../core/notify/match-receivers.ts';
import { isTerminal } from '../../core/request/lifecycle.ts';
import { getLatestEventSeq } from '../../state/event-bus.ts';
import type { ReceiverRecord } from '../../state/records/notify.ts';
import type { NotifyScope } from '../../state/scopes/notify.ts';
import type { Dependencies } from '../dependencies.ts';

const NEW_RECORD: Omit<ReceiverRecord, 'name' | 'signature'> = {
  delivered: 0,
  failedAttempts: 0,
  dropped: 0,
  unreported: 0,
  missed: [],
  failure: null,
  notBeforeMs: 0,
};

export interface Registration {
  /** The stored ID of each configured receiver, by name. */
  readonly ids: ReadonlyMap<string, string>;
  /** The receivers that the settings no longer have, and how many of their messages were dropped. */
  readonly removed: readonly { readonly name: string; readonly dropped: number }[];
}

/**
 * Stores the configured receivers and removes the others. Without any receiver it deletes all notification state, so
 * that a receiver that is added later does not get the events from the time in between.
 */
export function registerReceivers(deps: Dependencies): Registration {
  const { state, clock, receivers = [] } = deps;
  const configured = receivers.map((receiver) => ({ name: receiver.name, signature: toSignature(receiver) }));
  const stored = state.notify.receivers.entries();
  const ids = new Map(matchReceivers(configured, stored));
  return state.updateNotify((scope) => {
    for (const identity of configured) {
      const id = ids.get(identity.name) ?? clock.id();
      const record = stored.get(id) ?? NEW_RECORD;
      ids.set(identity.name, id);
      scope.receivers.put(id, { ...record, ...identity, missed: [] });
      for (const key of record.missed) {
        const problem = scope.problems.get(key);
        if (problem?.notified)
          scope.problems.put(key, { ...problem, notified: problem.notified.filter((other) => other !== id) });
      }
    }
    const kept = new Set(ids.values());
    const removed = [...stored]
      .filter(([id]) => !kept.has(id))
      .map(([id, { name }]) => {
        const keys = [...scope.outbox.entries(`${id}/`).keys()];
        for (const key of keys) scope.outbox.delete(key);
        scope.receivers.delete(id);
        return { name, dropped: keys.length };
      });
    if (receivers.length === 0) deleteProgress(scope);
    else if (scope.cursor.get() === null) skipHistory(deps, scope);
    return { ids, removed };
  });
}

function skipHistory({ store, trust }: Dependencies, scope: NotifyScope): void {
  scope.cursor.put({ seq: getLatestEventSeq(store) });
  try {
    for (const { id, state } of trust?.ledger?.snapshots() ?? [])
      if (isTerminal(state)) scope.finishedRequests.put(id, true);
  } catch {
    // The controller must start even if the ledger cannot be read. The code that collects notifications reports that,
    // and later sends at most a day of the ledger's history.
  }
}

function deleteProgress(scope: NotifyScope): void {
  scope.cursor.delete();
  for (const repository of [scope.problems, scope.finishedRequests])
    for (const id of repository.entries().keys()) repository.delete(id);
}
