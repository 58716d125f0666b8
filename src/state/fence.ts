// Wraps ports so that every mutation first checks the caller's leases. After a loss, an operation can change as little
// as a crashed process: its cleanup is refused too, and the next holder recovers from the stored intent.
import type { StateStore, Store } from '../ports/store.ts';
import { assertLeasesHeld, listCurrentLeases } from './lease-scope.ts';

export interface FenceRules<Port> {
  /** The methods that need no lease. All others are fenced, so a method that is added to the port is safe by default. */
  readonly unfenced: readonly (keyof Port)[];
  /** The methods that stay allowed after a lease has expired, until it is broken or taken over. */
  readonly untilTakeover?: readonly (keyof Port)[];
}

type Method = (...args: unknown[]) => unknown;

/** Caches the lease-checking wrapper of each port, so that it is wrapped once however many contexts use it. */
const fences = new WeakMap<object, object>();

const UNFENCED_STORE_METHODS: readonly (keyof StateStore)[] = [
  'applied',
  'allApplied',
  'appliedSince',
  'attempt',
  'attemptsSince',
  'written',
  'resolved',
  'holds',
  'allHolds',
  'conditions',
  'allConditions',
  'events',
  'runs',
  'renew',
  'release',
  'leases',
  'leasesByName',
  'value',
  'values',
  'valueKeys',
  'flushOnce',
  'changeCounter',
  'close',
];

export const fenceStore = <Port extends Store>(store: Port): Port =>
  intercept(store, UNFENCED_STORE_METHODS, (method, args) => {
    assertLeasesHeld();
    return method(...args);
  });

/** Fences a port whose mutations are asynchronous. A loss also aborts the calls in flight, whatever signal they have. */
export const fencePort = <Port extends object>(port: Port, rules: FenceRules<Port>): Port =>
  intercept(port, rules.unfenced, async (method, args, name) => {
    const leases = listCurrentLeases();
    if (rules.untilTakeover?.includes(name) && leases.every((lease) => lease.isLastOwner())) return method(...args);
    assertLeasesHeld();
    const lost = leases.map((lease) => lease.lost);
    return method(...args.map((argument) => addAbortSignals(argument, lost)));
  });

/** Ports take their signal as an argument, or as the `signal` field of one. */
function addAbortSignals(argument: unknown, signals: readonly AbortSignal[]): unknown {
  if (argument instanceof AbortSignal) return AbortSignal.any([argument, ...signals]);
  if (typeof argument !== 'object' || argument === null || !('signal' in argument)) return argument;
  return { ...argument, signal: addAbortSignals(argument.signal, signals) };
}

function intercept<Port extends object>(
  port: Port,
  unfenced: readonly PropertyKey[],
  callFenced: (method: Method, args: unknown[], name: keyof Port) => unknown,
): Port {
  const existing = fences.get(port);
  if (existing) return existing as Port;
  const exempt = new Set(unfenced);
  const fenced = new Proxy(port, {
    get(target, name) {
      const member: unknown = Reflect.get(target, name);
      if (typeof member !== 'function') return member;
      const method: Method = member.bind(target);
      if (exempt.has(name)) return method;
      return (...args: unknown[]) =>
        listCurrentLeases().length === 0 ? method(...args) : callFenced(method, args, name as keyof Port);
    },
  });
  fences.set(port, fenced).set(fenced, fenced);
  return fenced;
}
