// Keeps frequent jobs from starving other work. Work that waits for a stack's jobs reserves a turn, and then goes
// before their next scheduled runs.

import { isWaiting } from '../../core/status/stored-times.ts';
import { toJobId } from '../../state/records/job.ts';
import type { Dependencies } from '../dependencies.ts';
import { listRunningJobs } from '../guards/blocking-states.ts';

/**
 * How long a reserved turn lasts. It expires, because the waiting process may have been killed or the request
 * withdrawn.
 */
const TURN_MS = { command: 10_000, backup: 10_000, request: 5 * 60_000 } as const;

type Waiter = keyof typeof TURN_MS;

export function reserveTurn({ state, clock, store }: Dependencies, stack: string, waiter: Waiter): void {
  if (store.applied(stack)?.jobs?.some(({ schedule }) => schedule) || waiter === 'request')
    state.stack.jobWaiters.put(`${stack}/${waiter}`, clock.nowMs() + TURN_MS[waiter]);
}

export function endTurn({ state }: Dependencies, stack: string, waiter: Waiter): void {
  const id = `${stack}/${waiter}`;
  if (state.stack.jobWaiters.get(id) !== null) state.stack.jobWaiters.delete(id);
}

/**
 * Returns whether a request has waited for the stack's jobs since `sinceMs`. If so, its turn is renewed, because the
 * request is only tried again after the next git fetch.
 */
export function renewRequestTurn(deps: Dependencies, stack: string, sinceMs: number): boolean {
  const hasWaited = (deps.state.stack.jobWaiters.get(`${stack}/request`) ?? 0) - TURN_MS.request >= sinceMs;
  if (hasWaited) reserveTurn(deps, stack, 'request');
  return hasWaited;
}

export const isDeployWaiting = ({ store }: Dependencies, stack: string): boolean =>
  store.conditions(stack).some(({ reason }) => reason === 'WaitingForJob' || reason === 'WaitingForBackup');

/**
 * Whether the job's scheduled run must wait for other work. It need not while that work waits for a longer job anyway,
 * which is one that has already run for longer than this job took last time. The longest job therefore never starts
 * again, so the wait ends.
 */
export function mustYieldTurn(deps: Dependencies, stack: string, job: string): boolean {
  const { state, clock } = deps;
  const nowMs = clock.nowMs();
  const isReserved = state.stack.jobWaiters
    .list(`${stack}/`)
    .some((untilMs) => isWaiting(untilMs, TURN_MS.request, nowMs));
  if (!isReserved && !isDeployWaiting(deps, stack)) return false;
  const last = state.stack.jobs.get(toJobId(stack, job))?.last;
  const expectedMs = last ? last.endedAtMs - last.startedAtMs : 0;
  return !listRunningJobs(deps, stack).some(({ run }) => nowMs - run.startedAtMs > expectedMs);
}
