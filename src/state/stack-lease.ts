// One stack's lease while this process holds it: acquires it, renews it and detects its loss.

import { Fault } from '../core/fault.ts';
import { formatSince } from '../core/status/activity.ts';
import type { Clock } from '../ports/clock.ts';
import type { Lease, Store } from '../ports/store.ts';
import { createLeaseLostFault, type LeaseGuard } from './lease-scope.ts';

export const LEASE_MS = 30_000;
const HEARTBEAT_MS = LEASE_MS / 5;

export const leaseName = (stack: string): string => `stack/${stack}`;

export interface LeaseOwner {
  readonly store: Store;
  readonly clock: Clock;
  readonly settings: { readonly owner: string; readonly hasEnded: (owner: string) => boolean };
}

type LeasesByName = ReadonlyMap<string, Lease>;

export const findLease = (store: Store, stack: string): Lease | undefined => store.leasesByName().get(leaseName(stack));

/** Guards all leases of an operation with one signal, and with one read of the store for each check. */
export const combineLeases = (store: Store, leases: readonly StackLease[]): LeaseGuard => ({
  get stacks() {
    return leases.flatMap((lease) => (lease.isLent ? [] : lease.stack));
  },
  lost: AbortSignal.any(leases.map((lease) => lease.lost)),
  assertHeld() {
    this.lost.throwIfAborted();
    const stored = store.leasesByName();
    for (const lease of leases) lease.assertHeld(stored);
  },
  isLastOwner: () => leases.every((lease) => lease.isLastOwner()),
});

export class StackLease implements LeaseGuard {
  readonly stack: string;
  readonly isExclusive: boolean;
  /** Counts the operations that share the lease, because the store only distinguishes between processes. */
  holders = 0;
  readonly #name: string;
  readonly #deps: LeaseOwner;
  readonly #lost = new AbortController();
  readonly lost = this.#lost.signal;
  #heartbeat: NodeJS.Timeout | undefined;
  /**
   * The time of the last renewal. It is monotonic, so that a correction of the system time does not look like a pause.
   */
  #renewedAt = 0;
  #isReleased = false;
  #isLent = false;

  /** Throws LOCK_HELD with the owner's name. */
  constructor(deps: LeaseOwner, stack: string, isExclusive: boolean) {
    this.#deps = deps;
    this.stack = stack;
    this.#name = leaseName(stack);
    this.isExclusive = isExclusive;
    this.reclaim();
  }

  get isLent(): boolean {
    return this.#isLent;
  }

  /** Frees the stack until `reclaim`. The operation goes on, and must not change the stack meanwhile. */
  lend(): void {
    this.assertHeld();
    this.release();
    this.#isLent = true;
  }

  /** Throws LOCK_HELD with the owner's name. */
  reclaim(): void {
    acquireStoredLease(this.#deps, this.stack);
    this.#isReleased = false;
    this.#isLent = false;
    this.#renewedAt = performance.now();
    this.#heartbeat = setInterval(() => this.#renew(), HEARTBEAT_MS).unref();
  }

  /** Counts a lease that was lent and has not come back as lost. */
  giveUp(): void {
    this.#lose('other work has kept it');
  }

  assertHeld(leases?: LeasesByName): void {
    this.lost.throwIfAborted();
    if (this.#isReleased) return;
    const { store, clock, settings } = this.#deps;
    const stored = (leases ?? store.leasesByName()).get(this.#name);
    if (stored === undefined) this.#lose('it was released by another process');
    else if (stored.owner !== settings.owner) this.#lose(`it was taken over by ${stored.owner}`);
    else if (this.#isOverdue() || stored.expiresAtMs - clock.nowMs() < HEARTBEAT_MS) {
      if (!this.#renew() && stored.expiresAtMs <= clock.nowMs()) this.#lose('it expired and could not be renewed');
    }
    this.lost.throwIfAborted();
  }

  isLastOwner(): boolean {
    return !this.#isReleased && findLease(this.#deps.store, this.stack)?.owner === this.#deps.settings.owner;
  }

  release(): void {
    if (this.#isLent) return;
    this.#isReleased = true;
    clearInterval(this.#heartbeat);
    try {
      this.#deps.store.release(this.#name, this.#deps.settings.owner);
    } catch {
      // The lease expires by itself, and this error must not replace the result of the operation.
    }
  }

  #isOverdue(): boolean {
    return performance.now() - this.#renewedAt >= LEASE_MS;
  }

  #renew(): boolean {
    if (this.#isOverdue()) {
      this.#lose('it expired while the process was paused or could not write its state');
      return false;
    }
    const { store, clock, settings } = this.#deps;
    const startedAt = performance.now();
    try {
      const isRenewed = store.renew(this.#name, settings.owner, LEASE_MS, clock.nowMs());
      if (isRenewed) this.#renewedAt = startedAt;
      else this.#lose('it was released or taken over by another process');
      return isRenewed;
    } catch {
      // The database is busy or the disk is full. The heartbeat tries again until the lease expires.
      return false;
    }
  }

  #lose(cause: string): void {
    clearInterval(this.#heartbeat);
    this.#lost.abort(
      createLeaseLostFault(
        this.#name,
        `aborted after losing the lock of stack ${this.stack.replace(/\/@.*/, '')}: ${cause}`,
        'run the command again, or let the controller resume the interrupted work',
      ),
    );
  }
}

/** Says who holds the stack's lease, for which operation, and since when. */
export function describeLock(store: Store, stack: string, owner: string): string {
  const lease = findLease(store, stack);
  const run = store
    .runs({ stack, outcome: 'running' })
    .find(({ startedAtMs }) => startedAtMs >= (lease?.acquiredAtMs ?? 0));
  const since = lease ? ` ${formatSince(lease.acquiredAtMs)}` : '';
  return `stack ${stack} is locked by ${owner}${since}${run ? ` (${run.operation})` : ''}`;
}

function acquireStoredLease({ store, clock, settings }: LeaseOwner, stack: string): void {
  const acquire = () => store.acquire(leaseName(stack), settings.owner, LEASE_MS, clock.nowMs());
  if (acquire()) return;
  const blocking = findLease(store, stack);
  if (blocking && settings.hasEnded(blocking.owner)) {
    // The owner ran on this host and has exited, so there is no need to wait for the lease to expire.
    store.release(blocking.name, blocking.owner);
    if (acquire()) return;
  }
  const owner = findLease(store, stack)?.owner;
  throw new Fault('LOCK_HELD', describeLock(store, stack, owner ?? 'another process'), {
    data: { stack, owner: owner ?? '' },
  });
}
