// One stack's lease while this process holds it: acquires it, renews it and detects its loss.
import { Fault } from '../core/fault.ts';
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
  stacks: leases.map((lease) => lease.stack),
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
  readonly #heartbeat: NodeJS.Timeout;
  /** Monotonic, so that a correction of the system time does not look like a pause. */
  #renewedAt: number;
  #isReleased = false;

  /** Throws LOCK_HELD with the owner's name. */
  constructor(deps: LeaseOwner, stack: string, isExclusive: boolean) {
    acquireStoredLease(deps, stack);
    this.#deps = deps;
    this.stack = stack;
    this.#name = leaseName(stack);
    this.isExclusive = isExclusive;
    this.#renewedAt = performance.now();
    this.#heartbeat = setInterval(() => this.#renew(), HEARTBEAT_MS).unref();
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
        `aborted after losing the lock of stack ${this.stack}: ${cause}`,
        'run the command again, or let the controller resume the interrupted work',
      ),
    );
  }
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
  throw new Fault('LOCK_HELD', `stack ${stack} is locked by ${owner ?? 'another process'}`, {
    data: { stack, owner: owner ?? '' },
  });
}
