// Advances a request through its lifecycle. This file loads XState, so only code that changes requests imports it.
import { createMachine, transition } from 'xstate';
import type { RequestEvaluation } from '../trust/request/request-evaluation.ts';
import {
  isReachable,
  REQUEST_CHART,
  REQUEST_STATES,
  type RequestEvent,
  type RequestSnapshot,
  type RequestState,
} from './lifecycle.ts';

const machine = createMachine(REQUEST_CHART);

/** Returns the state after an event. Throws if the state does not allow the event. */
export function nextRequestState(state: RequestState, event: RequestEvent): RequestState {
  if (!REQUEST_STATES.includes(state)) throw new Error(`unknown request state: ${state}`);
  const current = machine.resolveState({ value: state, context: {} });
  // XState silently ignores an unhandled event, which would hide a bug such as claiming a request twice.
  if (!current.can({ type: event })) throw new Error(`event ${event} is not allowed in request state ${state}`);
  const [next] = transition(machine, current, { type: event });
  return next.value as RequestState;
}

const MAX_HISTORY_ENTRIES = 100;

export function createRequestSnapshot(id: string, subject: string | null, atMs: number): RequestSnapshot {
  const state = REQUEST_CHART.initial;
  return {
    chart: 1,
    id,
    subject,
    state,
    reason: '',
    detail: '',
    sinceMs: atMs,
    history: [{ state, atMs, reason: '' }],
  };
}

/** Applies the events in order and records only the resulting state. Throws if an event is not allowed. */
export function advanceRequest(
  snapshot: RequestSnapshot,
  events: readonly RequestEvent[],
  change: { readonly atMs: number; readonly reason: string; readonly detail?: string },
): RequestSnapshot {
  const state = events.reduce<RequestState>(nextRequestState, snapshot.state);
  const { atMs, reason, detail = '' } = change;
  // `removedAtCommit` and `waitCode` are dropped, because they describe the request's previous reason.
  const { removedAtCommit: _commit, waitCode: _code, ...base } = snapshot;
  if (state === snapshot.state) return { ...base, reason, detail };
  const history = [...snapshot.history, { state, atMs, reason }].slice(-MAX_HISTORY_ENTRIES);
  return { ...base, state, reason, detail, sinceMs: atMs, history };
}

/** Maps an evaluation to events for an unclaimed request. `ready` stops at `scheduled`; the runner sends CLAIM. */
export function evaluationToEvents(evaluation: Pick<RequestEvaluation, 'state' | 'isFinal'>): readonly RequestEvent[] {
  switch (evaluation.state) {
    case 'awaitingApprovals':
      return ['VERIFY', 'AWAIT'];
    case 'scheduled':
    case 'ready':
      return ['VERIFY', 'SCHEDULE'];
    case 'rejected':
      return ['VERIFY', 'REJECT'];
    case 'expired':
      return ['VERIFY', 'EXPIRE'];
    case 'withdrawn':
      return ['VERIFY', 'WITHDRAW'];
    case 'unknown':
      return ['VERIFY'];
    case 'refused':
      // A refusal that can still be fixed leaves the request open.
      return evaluation.isFinal ? ['VERIFY', 'REFUSE'] : ['VERIFY'];
  }
}

/** Applies an evaluation to a snapshot. Claimed and finished requests are unaffected; a changed file starts over. */
export function applyEvaluation(
  snapshot: RequestSnapshot,
  evaluation: RequestEvaluation,
  atMs: number,
): RequestSnapshot {
  if (!isReachable(snapshot.state, 'scheduled')) return snapshot;
  const change = { atMs, reason: evaluation.reason, detail: evaluation.detail };
  if (evaluation.subject !== null && snapshot.subject !== null && evaluation.subject !== snapshot.subject) {
    const amended = advanceRequest(snapshot, ['AMEND'], { ...change, reason: 'amended' });
    return advanceRequest({ ...amended, subject: evaluation.subject }, evaluationToEvents(evaluation), change);
  }
  return advanceRequest(
    { ...snapshot, subject: evaluation.subject ?? snapshot.subject },
    evaluationToEvents(evaluation),
    change,
  );
}
