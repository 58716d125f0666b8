// The controller's durable state. Calls are synchronous, so a write is committed when it returns.
import type { Applied, Attempt, Hold } from '../core/state/applied.ts';
import type { Desired } from '../core/state/desired.ts';
import type { Condition } from '../core/status/condition.ts';
import type { RunRecord, StackEvent } from '../core/status/event.ts';
import type { Written } from './files.ts';

/** A `disk` write is fsynced before it returns. A `soon` write survives a process crash, but maybe not a power loss. */
export type Durability = 'disk' | 'soon';

export interface RunFilter {
  readonly stack?: string | undefined;
  readonly operations?: readonly string[];
  readonly exceptOperations?: readonly string[];
  readonly outcome?: RunRecord['outcome'];
  /** Includes the runs of `job` and `exec`, which say nothing about the stack itself. */
  readonly withJobs?: boolean;
  /** Counts only the runs that match. By default, all of them are returned. */
  readonly limit?: number;
}

/** A lock that expires unless its owner renews it. */
export interface Lease {
  readonly name: string;
  readonly owner: string;
  readonly acquiredAtMs: number;
  readonly expiresAtMs: number;
}

export interface WrittenStacks {
  readonly stacks: readonly string[];
  readonly position: number;
}

export interface Store {
  // Deployments
  applied(stack: string): Applied | null;
  allApplied(): readonly Applied[];
  /** Lists the stacks whose record any process has written after `position`, which is 0 or that of an earlier result. */
  appliedSince(position: number): WrittenStacks;
  putApplied(applied: Applied): void;
  deleteApplied(stack: string): void;
  attempt(stack: string): Attempt | null;
  /** Like `appliedSince`, with positions of its own. */
  attemptsSince(position: number): WrittenStacks;
  putAttempt(attempt: Attempt): void;
  deleteAttempt(stack: string): void;
  written(stack: string): Written;
  putWritten(stack: string, written: Written): void;

  /** Returns the stack's last resolved state, which avoids running Compose after a restart. */
  resolved(stack: string): Desired | null;
  putResolved(desired: Desired): void;

  // Holds
  holds(stack: string): readonly Hold[];
  allHolds(): ReadonlyMap<string, readonly Hold[]>;
  putHold(stack: string, hold: Hold): void;
  deleteHold(stack: string, kind: Hold['kind'], service: string): void;

  // Status, events and history
  conditions(stack: string): readonly Condition[];
  allConditions(): ReadonlyMap<string, readonly Condition[]>;
  putConditions(stack: string, conditions: readonly Condition[]): void;
  appendEvent(event: Omit<StackEvent, 'seq'>): StackEvent;
  events(filter: {
    readonly stack?: string;
    readonly afterSeq?: number;
    readonly beforeSeq?: number | undefined;
    readonly limit?: number;
  }): readonly StackEvent[];
  putRun(run: RunRecord): void;
  deleteRun(id: string): void;
  /** Returns the newest first. Without `stack` and `outcome`, it omits those of temporary stacks, such as a drill's. */
  runs(filter: RunFilter): readonly RunRecord[];

  // Leases. `renew` returns false if the lease was lost.
  acquire(name: string, owner: string, ttlMs: number, nowMs: number): Lease | null;
  renew(name: string, owner: string, ttlMs: number, nowMs: number): boolean;
  release(name: string, owner: string): void;
  leases(): readonly Lease[];
  /** The map is shared with the store, and only valid until the next call. */
  leasesByName(): ReadonlyMap<string, Lease>;
  breakLease(name: string): void;

  /**
   * Runs `work`, whose `disk` writes share one fsync at its end. A power loss before that keeps the writes up to some
   * point, as a crash would. `work` must be synchronous, and must change nothing outside the store.
   */
  flushOnce<T>(work: () => T): T;

  /** Returns a counter that increases whenever another process writes. It is cheap to poll. */
  changeCounter(): number;
  close(): void;
}

/** Selects one key, or every key that starts with `below` and a slash. */
export type KeySelection = { readonly key: string } | { readonly below: string };

/** Adds small untyped JSON values by key. Only `State` uses this interface; all other code gets a `Store`. */
export interface StateStore extends Store {
  value(key: string): unknown;
  /** The default is `disk`. */
  putValue(key: string, value: unknown, durability?: Durability): void;
  deleteValue(key: string, durability?: Durability): void;
  values(prefix: string): ReadonlyMap<string, unknown>;
  /** Lists the keys of `values`, without reading the values. */
  valueKeys(prefix: string): readonly string[];
  /** Writes several values in one transaction. A key that maps to undefined is deleted. */
  putValues(values: ReadonlyMap<string, unknown>): void;
  /** Deletes a stack's records and the selected values in one transaction. Its events and history stay. */
  deleteStack(stack: string, values: readonly KeySelection[]): void;
}
