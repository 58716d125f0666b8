// Ties asynchronous work to the leases that it runs under, so that losing one stops all of that work.
import { AsyncLocalStorage } from 'node:async_hooks';
import { Fault } from '../core/fault.ts';

export interface LeaseGuard {
  /** The stacks that an operation has leased together. */
  readonly stacks?: readonly string[];
  /** Aborts with a LOCK_HELD fault when the lease is lost. A lost lease is never regained. */
  readonly lost: AbortSignal;
  /** Reads the store, and throws if the lease is lost or cannot be read. */
  assertHeld(): void;
  /** Whether the store still names this process, which proves that no other has held the lease since. */
  isLastOwner(): boolean;
}

const scope = new AsyncLocalStorage<readonly LeaseGuard[]>();

/** Lists the leases of the running operation and of the operations that enclose it. */
export const listCurrentLeases = (): readonly LeaseGuard[] => scope.getStore() ?? [];

export const runUnderLeases = <T>(leases: readonly LeaseGuard[], work: () => T): T =>
  scope.run([...new Set([...listCurrentLeases(), ...leases])], work);

/** Starts independent work, which must not inherit the leases of the operation that happened to trigger it. */
export const runUnderOnly = <T>(lease: LeaseGuard, work: () => T): T => scope.run([lease], work);

/** Lets an operation report its own end after losing a lease. `work` must change nothing that the next holder uses. */
export const runUnfenced = <T>(work: () => T): T => scope.run([], work);

/** A listener runs in the scope of the code that fires it. This keeps it under the current leases instead. */
export function bindToCurrentLeases(listener: () => void): () => void {
  const leases = listCurrentLeases();
  return () => scope.run(leases, listener);
}

export function assertLeasesHeld(): void {
  for (const lease of listCurrentLeases()) lease.assertHeld();
}

/** Creates the error for a lost lease. Its code is that of any lock conflict, because callers retry both later. */
export const createLeaseLostFault = (lease: string, message: string, help: string): Fault =>
  new Fault('LOCK_HELD', message, { data: { lostLease: lease, cure: help } });

export const isLeaseLost = (error: unknown): boolean => error instanceof Fault && 'lostLease' in error.data;
