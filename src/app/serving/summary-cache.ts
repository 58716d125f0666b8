// Keeps the redacted JSON of every stack's summary, so that many clients share one computation and get only the changes.
import { setImmediate } from 'node:timers/promises';
import { shareNext } from '../../core/async/concurrency.ts';
import { redactJson } from '../../core/redact-json.ts';
import type { OperationContext } from '../../operations/context.ts';
import { listCurrentSteps } from '../../state/current-steps.ts';
import { getLatestEventSeq } from '../../state/event-bus.ts';
import { leaseName } from '../../state/stack-lease.ts';
import { listStackRequests } from '../requests/activity.ts';
import { listManagedStackIds, listShownStackIds, type StackFilter, summarizeStacks } from '../stacks/status.ts';

/**
 * A cached summary expires after this time, because some changes, such as a backup becoming overdue, write nothing to
 * the state.
 */
const MAX_AGE_MS = 10_000;
/**
 * After computing this many summaries, a refresh yields to the event loop, so that it does not hold up the controller.
 */
const BATCH_SIZE = 50;
const MAX_EVENTS = 1_000;

export interface SummaryChanges {
  /** The JSON text of each new or changed `StackSummary`. */
  readonly changed: readonly string[];
  readonly removed: readonly string[];
  /** Like `changed`, for the removed stacks whose data is kept, by ID. They are in neither of the other lists. */
  readonly kept: ReadonlyMap<string, string>;
}

interface Entry {
  readonly json: string;
  /**
   * The stored records from which the summary was computed. The store returns the same objects until they change, so
   * comparing their identity is enough.
   */
  readonly records: readonly unknown[];
  readonly atMs: number;
  expiresAtMs: number;
}

export class SummaryCache {
  readonly #ctx: OperationContext;
  readonly #entries = new Map<string, Entry>();
  readonly #listeners = new Set<(changes: SummaryChanges) => void>();
  #eventSeq = 0;
  #changeCounter = -1;
  readonly refresh = shareNext(() => this.#update());

  constructor(ctx: OperationContext) {
    this.#ctx = ctx;
  }

  /** Returns what `stacks.list` returns, as JSON text. */
  async listAsJson(filter: StackFilter = {}): Promise<string> {
    // A script that runs a command and then lists the stacks must see every effect of that command.
    const counter = this.#ctx.deps.store.changeCounter();
    if (counter !== this.#changeCounter) for (const entry of this.#entries.values()) entry.expiresAtMs = 0;
    this.#changeCounter = counter;
    await this.refresh();
    return `[${listShownStackIds(this.#ctx, filter)
      .flatMap((name) => this.#entries.get(name)?.json ?? [])
      .join(',')}]`;
  }

  /** The listener receives the changes that any refresh finds. Returns a function that removes it. */
  subscribe(listener: (changes: SummaryChanges) => void): () => void {
    this.#listeners.add(listener);
    return () => void this.#listeners.delete(listener);
  }

  async #update(): Promise<void> {
    const { store, state, clock, redact } = this.#ctx.deps;
    const names = listShownStackIds(this.#ctx, { removed: true });
    const managed = new Set(listManagedStackIds(this.#ctx));
    const listed = new Set(names);
    const hasEvent = this.#readEvents();
    const conditions = store.allConditions();
    const holds = store.allHolds();
    const applied = new Map(store.allApplied().map((record) => [record.stack, record]));
    const leased = new Set(store.leases().map(({ name }) => name.split('/', 2).join('/')));
    const nowMs = clock.nowMs();
    const isFull = this.#ctx.deps.disks?.isStateFull();
    // A summary can change at any time while the stack or one of its jobs or backups has a lease, and once more when
    // that lease ends.
    const isLeased = (name: string): boolean => state.heldLeases.has(name) || leased.has(leaseName(name));
    const requests = listStackRequests(this.#ctx.deps);
    const steps = listCurrentSteps(this.#ctx.deps);
    const listRecords = (name: string) => [
      conditions.get(name),
      holds.get(name),
      applied.get(name),
      isLeased(name),
      isFull,
      JSON.stringify([requests.get(name), steps.get(name)]),
    ];
    const outdated = names.filter((name) => {
      const entry = this.#entries.get(name);
      if (!entry || nowMs < entry.atMs || nowMs >= entry.expiresAtMs) return true;
      if (hasEvent(name) || isLeased(name)) return true;
      return listRecords(name).some((record, index) => record !== entry.records[index]);
    });

    const changed: string[] = [];
    const kept = new Map<string, string>();
    const noteChange = (name: string, json: string) => (managed.has(name) ? changed.push(json) : kept.set(name, json));
    const removed = [...this.#entries.keys()].filter((name) => !listed.has(name));
    for (const name of removed) this.#entries.delete(name);
    try {
      for (let start = 0; start < outdated.length; start += BATCH_SIZE) {
        if (start > 0) await setImmediate();
        const summaries = summarizeStacks(this.#ctx, outdated.slice(start, start + BATCH_SIZE));
        for (const [index, summary] of summaries.entries()) {
          const json = JSON.stringify(redactJson(summary, redact));
          if (json !== this.#entries.get(summary.name)?.json) noteChange(summary.name, json);
          // Different lifetimes spread the work over many refreshes, so that none delays a reconcile much.
          const lifetimeMs = MAX_AGE_MS * (1 - index / BATCH_SIZE / 2);
          const expiresAtMs = Math.min(nowMs + lifetimeMs, ...summary.holds.flatMap(({ untilMs }) => untilMs || []));
          this.#entries.set(summary.name, { json, records: listRecords(summary.name), atMs: nowMs, expiresAtMs });
        }
      }
    } finally {
      // Listeners are told even after a failure, because the entries that were updated will not count as changed again.
      if (changed.length + removed.length + kept.size > 0)
        for (const listener of this.#listeners) listener({ changed, removed, kept });
    }
  }

  /** Returns whether a stack may have had an event since the last call. */
  #readEvents(): (stack: string) => boolean {
    const { store } = this.#ctx.deps;
    const afterSeq = this.#eventSeq;
    this.#eventSeq = getLatestEventSeq(store);
    if (this.#eventSeq - afterSeq > MAX_EVENTS) return () => true;
    const stacks = new Set(store.events({ afterSeq, limit: MAX_EVENTS }).map(({ stack }) => stack));
    return (stack) => stacks.has(stack);
  }
}
