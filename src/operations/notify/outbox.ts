// One receiver's stored queue of messages, with its limits and its record of deliveries.
import type { Notification } from '../../core/notify/notification.ts';
import type { OutboxEntry, ReceiverRecord } from '../../state/records/notify.ts';
import type { NotifyScope } from '../../state/scopes/notify.ts';
import type { Dependencies } from '../dependencies.ts';

export const MAX_QUEUED = 2_000;
export const MAX_AGE_MS = 24 * 3600_000;
const POSITION_DIGITS = 12;

export interface QueuedEntry extends OutboxEntry {
  readonly key: string;
}

/** Methods that take a scope write to the caller's transaction. Reads are cached until the next write. */
export class Outbox {
  readonly id: string;
  readonly #state: Dependencies['state'];
  #entries: readonly QueuedEntry[] | null = null;

  constructor(state: Dependencies['state'], id: string) {
    this.#state = state;
    this.id = id;
  }

  /** The messages in the order of delivery. */
  get entries(): readonly QueuedEntry[] {
    this.#entries ??= [...this.#state.notify.outbox.entries(`${this.id}/`)]
      .map(([key, entry]) => ({ ...entry, key }))
      .sort((a, b) => (a.key < b.key ? -1 : 1));
    return this.#entries;
  }

  get record(): ReceiverRecord {
    const record = this.#state.notify.receivers.get(this.id);
    if (!record) throw new Error(`receiver ${this.id} is not registered`);
    return record;
  }

  /**
   * Queues messages, and may be called only once per transaction. If the queue overflows, it drops the oldest messages,
   * first those that report no problem. Returns how many it dropped.
   */
  append(scope: NotifyScope, added: readonly OutboxEntry[]): number {
    const first = Number(this.entries.at(-1)?.key.slice(-POSITION_DIGITS) ?? 0) + 1;
    const keyed = added.map((entry, index) => ({ ...entry, key: this.#toKey(first + index) }));
    for (const { key, ...entry } of keyed) scope.outbox.put(key, entry);
    // The first message may be on its way, and its key must not be used again meanwhile.
    const [, ...waiting] = [...this.entries, ...keyed];
    const dropped = waiting
      .sort((a, b) => Number(a.problem !== undefined) - Number(b.problem !== undefined))
      .slice(0, Math.max(0, waiting.length + 1 - MAX_QUEUED));
    if (dropped.length > 0) this.#writeDropped(scope, dropped, {});
    this.#entries = null;
    return dropped.length;
  }

  recordDelivery(entry: QueuedEntry): void {
    const { record } = this;
    this.#state.updateNotify((scope) => {
      scope.outbox.delete(entry.key);
      scope.receivers.put(this.id, { ...record, delivered: record.delivered + 1, failure: null, notBeforeMs: 0 });
    });
    this.#entries = this.#entries?.filter(({ key }) => key !== entry.key) ?? null;
  }

  recordFailure(message: string, nowMs: number, notBeforeMs: number): void {
    this.#state.notify.receivers.put(this.id, { ...this.record, ...this.#countFailure(message, nowMs), notBeforeMs });
  }

  recordRefusal(entry: QueuedEntry, message: string, nowMs: number): void {
    this.#update((scope) => this.#writeDropped(scope, [entry], this.#countFailure(message, nowMs)));
  }

  /** Returns the messages that were too old. */
  dropExpired(nowMs: number): readonly QueuedEntry[] {
    const expired = this.entries.filter(({ notification }) => nowMs - Date.parse(notification.time) > MAX_AGE_MS);
    if (expired.length > 0) this.#update((scope) => this.#writeDropped(scope, expired, {}));
    return expired;
  }

  replaceAll(notification: Notification): void {
    this.#update((scope) => {
      for (const { key } of this.entries) scope.outbox.delete(key);
      scope.outbox.put(this.#toKey(1), { notification });
    });
  }

  /** Queues the message that informs the receiver of its dropped messages. The queue must be empty. */
  appendDropReport(notification: Notification): void {
    this.#update((scope) => {
      scope.outbox.put(this.#toKey(1), { notification });
      scope.receivers.put(this.id, { ...this.record, unreported: 0 });
    });
  }

  #toKey(position: number): string {
    return `${this.id}/${String(position).padStart(POSITION_DIGITS, '0')}`;
  }

  #update(change: (scope: NotifyScope) => void): void {
    this.#state.updateNotify(change);
    this.#entries = null;
  }

  #countFailure(message: string, nowMs: number): Partial<ReceiverRecord> {
    const { failedAttempts, failure } = this.record;
    return { failedAttempts: failedAttempts + 1, failure: { sinceMs: failure?.sinceMs ?? nowMs, message } };
  }

  #writeDropped(scope: NotifyScope, entries: readonly QueuedEntry[], change: Partial<ReceiverRecord>): void {
    const { record } = this;
    for (const { key } of entries) scope.outbox.delete(key);
    const missed = entries.flatMap(({ problem, notification }) =>
      problem !== undefined && notification.status === 'firing' ? [problem] : [],
    );
    scope.receivers.put(this.id, {
      ...record,
      ...change,
      dropped: record.dropped + entries.length,
      unreported: record.unreported + entries.length,
      missed: [...new Set([...record.missed, ...missed])].slice(-MAX_QUEUED),
    });
  }
}
