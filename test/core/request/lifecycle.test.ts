// Tests the request lifecycle: terminal states are final, and only a claimed request can run.
import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import {
  isReachable,
  isTerminal,
  REQUEST_CHART,
  REQUEST_EVENTS,
  REQUEST_STATES,
  type RequestEvent,
  type RequestState,
} from '../../../src/core/request/lifecycle.ts';
import {
  advanceRequest,
  applyEvaluation,
  createRequestSnapshot,
  evaluationToEvents,
  nextRequestState,
} from '../../../src/core/request/transitions.ts';
import type { RequestEvaluation } from '../../../src/core/trust/request/request-evaluation.ts';

const evaluation = (more: Partial<RequestEvaluation>): RequestEvaluation => ({
  state: 'refused',
  reason: 'request-unsigned',
  detail: '',
  isFinal: false,
  untilMs: null,
  id: 'orders',
  subject: 'a'.repeat(64),
  request: null,
  diagnostics: [],
  requester: null,
  approvals: [],
  mayStillSign: [],
  missing: 0,
  rules: [],
  ignored: [],
  nonces: [],
  ...more,
});

const next = (state: RequestState, event: RequestEvent): RequestState | null => {
  try {
    return nextRequestState(state, event);
  } catch {
    return null;
  }
};

describe('the chart', () => {
  it('is plain JSON and defines every state', () => {
    expect(JSON.parse(JSON.stringify(REQUEST_CHART))).toEqual(REQUEST_CHART);
    expect(Object.keys(REQUEST_CHART.states).sort()).toEqual([...REQUEST_STATES].sort());
  });

  it('reaches every state and uses every event', () => {
    expect(REQUEST_STATES.filter((state) => !isReachable('observed', state))).toEqual([]);
    expect(REQUEST_EVENTS.filter((event) => REQUEST_STATES.every((state) => next(state, event) === null))).toEqual([]);
  });

  it('allows exactly the declared transitions', () => {
    for (const state of REQUEST_STATES) {
      const { on = {} }: { on?: Partial<Record<RequestEvent, { target: RequestState }>> } = REQUEST_CHART.states[state];
      for (const event of REQUEST_EVENTS)
        expect(next(state, event), `${state} ${event}`).toBe(on[event]?.target ?? null);
    }
  });

  it('takes an approved request to success', () => {
    const events: RequestEvent[] = ['VERIFY', 'AWAIT', 'VERIFY', 'SCHEDULE', 'CLAIM', 'EXECUTE', 'SUCCEED'];
    const states: RequestState[] = ['observed'];
    for (const event of events) states.push(nextRequestState(states.at(-1)!, event));
    expect(states.join(' ')).toBe(
      'observed verifying awaitingApprovals verifying scheduled claimed executing succeeded',
    );
  });

  it('never leaves a terminal state', () => {
    const terminal = REQUEST_STATES.filter(isTerminal);
    expect(terminal).toEqual(['succeeded', 'failed', 'rejected', 'expired', 'withdrawn', 'refused', 'indeterminate']);
    for (const state of terminal)
      for (const event of REQUEST_EVENTS)
        expect(() => nextRequestState(state, event)).toThrow(new RegExp(`${event} .* ${state}`));
  });

  it('executes nothing that was not claimed, and claims nothing that is not scheduled', () => {
    const into = (target: RequestState) =>
      REQUEST_STATES.filter((state) => REQUEST_EVENTS.some((event) => next(state, event) === target));
    expect(into('executing')).toEqual(['claimed']);
    expect(into('claimed')).toEqual(['scheduled']);
    expect(into('succeeded')).toEqual(['executing']);
  });

  it('never returns to an unclaimed state', () => {
    for (const state of ['claimed', 'executing'] as const)
      for (const before of [
        'observed',
        'verifying',
        'awaitingApprovals',
        'scheduled',
        'expired',
        'withdrawn',
        'rejected',
      ] as const)
        expect(isReachable(state, before)).toBe(false);
    expect(isReachable('executing', 'claimed')).toBe(false);
  });

  it('throws for an impossible event or an unknown state', () => {
    for (const event of ['CLAIM', 'toString', '__proto__', '', '*', 'xstate.stop'] as RequestEvent[])
      expect(() => nextRequestState('observed', event)).toThrow(/not allowed .* observed/);
    expect(() => nextRequestState('constructor' as RequestState, 'VERIFY')).toThrow(/unknown .* constructor/);
  });

  it('is claimed at most once for any event sequence', async () => {
    await fc.assert(
      fc.property(fc.array(fc.constantFrom(...REQUEST_EVENTS), { maxLength: 40 }), (events) => {
        let state: RequestState = 'observed';
        let claims = 0;
        let runs = 0;
        for (const event of events) {
          const to = next(state, event);
          if (to === null) continue;
          if (event === 'CLAIM') claims += 1;
          if (event === 'EXECUTE') runs += 1;
          state = to;
        }
        expect(claims).toBeLessThanOrEqual(1);
        expect(runs).toBeLessThanOrEqual(claims);
      }),
    );
  });
});

describe('a snapshot', () => {
  const fresh = createRequestSnapshot('orders', 'a'.repeat(64), 1);

  it('drops the fields of the previous reason', () => {
    const change = { atMs: 2, reason: 'authorised' };
    const annotated = { ...fresh, removedAtCommit: 'c'.repeat(40), waitCode: 'PAYLOAD_NO_SPACE' };
    for (const event of ['AMEND', 'VERIFY'] as const)
      expect(advanceRequest(annotated, [event], change)).toEqual(advanceRequest(fresh, [event], change));
  });

  it('records its state history', () => {
    const waiting = applyEvaluation(fresh, evaluation({ state: 'awaitingApprovals', reason: 'approvals-missing' }), 2);
    const scheduled = applyEvaluation(waiting, evaluation({ state: 'ready', reason: 'authorised' }), 3);
    const claimed = advanceRequest(scheduled, ['CLAIM'], { atMs: 4, reason: 'authorised' });
    expect(claimed).toMatchObject({ chart: 1, id: 'orders', state: 'claimed', sinceMs: 4 });
    expect(claimed.history.map(({ state, atMs }) => `${atMs} ${state}`)).toEqual([
      '1 observed',
      '2 awaitingApprovals',
      '3 scheduled',
      '4 claimed',
    ]);
  });

  it('does not grow while nothing changes', () => {
    const once = applyEvaluation(fresh, evaluation({}), 2);
    const again = applyEvaluation(once, evaluation({ reason: 'rule-absent', detail: 'shop' }), 3);
    expect(again).toEqual({ ...once, reason: 'rule-absent', detail: 'shop' });
    let many = fresh;
    for (let at = 2; at < 500; at += 1)
      many = applyEvaluation(many, evaluation({ state: at % 2 ? 'scheduled' : 'awaitingApprovals' }), at);
    expect(many.history).toHaveLength(100);
  });

  it('stays open after a fixable refusal and ends after a final one', () => {
    expect(applyEvaluation(fresh, evaluation({}), 2).state).toBe('verifying');
    expect(applyEvaluation(fresh, evaluation({ reason: 'request-replayed', isFinal: true }), 2).state).toBe('refused');
    for (const state of ['rejected', 'expired', 'withdrawn'] as const)
      expect(applyEvaluation(fresh, evaluation({ state, isFinal: true }), 2).state).toBe(state);
  });

  it('starts over when the file changes', () => {
    const scheduled = applyEvaluation(fresh, evaluation({ state: 'scheduled' }), 2);
    const amended = applyEvaluation(scheduled, evaluation({ state: 'awaitingApprovals', subject: 'b'.repeat(64) }), 3);
    expect(amended).toMatchObject({ state: 'awaitingApprovals', subject: 'b'.repeat(64) });
    expect(amended.history.map(({ state }) => state)).toEqual([
      'observed',
      'scheduled',
      'observed',
      'awaitingApprovals',
    ]);
  });

  it('ignores evaluations once it is claimed or terminal', () => {
    for (const state of REQUEST_STATES.filter((from) => !isReachable(from, 'scheduled')))
      for (const result of ['ready', 'refused', 'expired', 'withdrawn', 'rejected'] as const) {
        const kept = { ...fresh, state };
        expect(applyEvaluation(kept, evaluation({ state: result, isFinal: true, subject: 'b'.repeat(64) }), 9)).toBe(
          kept,
        );
      }
  });

  it('accepts every evaluation result in every open state', () => {
    for (const result of [
      'awaitingApprovals',
      'scheduled',
      'ready',
      'rejected',
      'expired',
      'withdrawn',
      'refused',
    ] as const)
      for (const isFinal of [true, false])
        for (const state of REQUEST_STATES.filter((from) => isReachable(from, 'scheduled')))
          expect(() =>
            evaluationToEvents({ state: result, isFinal }).reduce<RequestState>(nextRequestState, state),
          ).not.toThrow();
  });
});
