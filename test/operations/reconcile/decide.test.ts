// The reconcile decision and conclusion under both policies.
import { describe, expect, it } from 'vitest';
import { Fault } from '../../../src/core/fault.ts';
import type { Hold } from '../../../src/core/state/applied.ts';
import { backoffMs } from '../../../src/core/status/backoff.ts';
import { type Conclusion, conclude } from '../../../src/operations/reconcile/conclude.ts';
import { type Decision, decide } from '../../../src/operations/reconcile/decide.ts';
import { CONTROLLER_POLICY, MANUAL_POLICY } from '../../../src/operations/reconcile/policy.ts';
import type { StackFacts } from '../../../src/operations/reconcile/stack-facts.ts';

const HOUR = 3_600_000;
const NOON = Date.UTC(2026, 0, 5, 12);
const CHANGED: StackFacts = {
  nowMs: NOON,
  hold: null,
  needsWork: true,
  isDrift: false,
  changes: 2,
  hasAttempt: false,
  drift: 'heal',
  onFailure: 'rollback',
  healTimes: [],
  oneShotAttempts: 3,
  oneShotFailures: 0,
  oneShotFault: null,
  unreadyDependency: null,
  windows: [],
};
const windows = [{ allow: '0 22 * * *', durationMs: HOUR, timezone: 'UTC' }];
const SUSPENDED = { kind: 'suspended', reason: 'maintenance', untilMs: 0 } as const;
const hold: Hold = { ...SUSPENDED, sinceMs: 0, service: '' };

describe('decide', () => {
  const DEPLOY: Decision = { kind: 'deploy' };
  const HEAL: Decision = { kind: 'heal' };
  const rows: readonly [string, Partial<StackFacts>, controller: Decision, manual: Decision | 'same'][] = [
    ['a change', {}, DEPLOY, 'same'],
    ['no change', { needsWork: false, changes: 0, windows }, { kind: 'skip', outcome: { kind: 'in-sync' } }, 'same'],
    [
      'a hold, before all other gates',
      { hold, windows, unreadyDependency: { provider: 'db' } },
      { kind: 'skip', outcome: SUSPENDED },
      'same',
    ],
    [
      'a hold on an unfinished heal',
      { hold, isDrift: true, hasAttempt: true },
      { kind: 'skip', outcome: SUSPENDED },
      'same',
    ],
    [
      'drift, regardless of windows and dependencies',
      { isDrift: true, windows, unreadyDependency: { provider: 'db' } },
      HEAL,
      'same',
    ],
    [
      'drift: warn',
      { isDrift: true, drift: 'warn' },
      { kind: 'skip', outcome: { kind: 'drift-found', policy: 'warn', changes: 2 } },
      HEAL,
    ],
    [
      'drift: off',
      { isDrift: true, drift: 'off' },
      { kind: 'skip', outcome: { kind: 'drift-found', policy: 'off', changes: 2 } },
      HEAL,
    ],
    ['a change under drift: off', { drift: 'off' }, DEPLOY, 'same'],
    [
      'drift right after a heal',
      { isDrift: true, healTimes: [NOON] },
      {
        kind: 'skip',
        outcome: { kind: 'drift-found', policy: 'heal', changes: 2, healAtMs: NOON + backoffMs(1, 0.5) },
      },
      HEAL,
    ],
    ['drift after the backoff', { isDrift: true, healTimes: [NOON - backoffMs(1, 0.5)] }, HEAL, 'same'],
    ['an unfinished heal', { isDrift: true, hasAttempt: true, drift: 'off', healTimes: [NOON] }, HEAL, 'same'],
    [
      'an unready dependency, before windows',
      { unreadyDependency: { provider: 'db' }, windows },
      { kind: 'wait', outcome: { kind: 'waiting', provider: 'db' } },
      DEPLOY,
    ],
    [
      'a closed window',
      { windows },
      { kind: 'wait', outcome: { kind: 'outside-window', nextOpenMs: NOON + 10 * HOUR } },
      DEPLOY,
    ],
    ['an open window', { windows, nowMs: NOON + 10.5 * HOUR }, DEPLOY, 'same'],
  ];
  it.each(rows)('%s', (_title, facts, controller, manual) => {
    expect(decide({ ...CHANGED, ...facts }, CONTROLLER_POLICY)).toEqual(controller);
    expect(decide({ ...CHANGED, ...facts }, MANUAL_POLICY)).toEqual(manual === 'same' ? controller : manual);
  });
});

describe('conclude', () => {
  const fault = new Fault('HOOK_FAILED', 'failed');
  const locked = new Fault('LOCK_HELD', 'locked');
  const superseded = new Fault('CANCELLED', 'superseded', { data: { outcome: 'superseded' } });
  const outcome = { kind: 'failed', fault } as const;
  const rows: readonly [
    string,
    Partial<StackFacts>,
    Fault | null,
    both: Partial<Conclusion>,
    controller: Partial<Conclusion>,
  ][] = [
    ['a deploy', {}, null, { outcome: { kind: 'deployed' } }, {}],
    ['a heal that changed nothing', { isDrift: true, changes: 0 }, null, { outcome: { kind: 'deployed' } }, {}],
    [
      'a repeated heal',
      { isDrift: true, healTimes: [NOON - 2 * HOUR, NOON - 1] },
      null,
      { outcome: { kind: 'healed', healsInARow: 1, changes: 2 } },
      { outcome: { kind: 'healed', healsInARow: 2, changes: 2 }, healTimes: [NOON - 1, NOON] },
    ],
    ['a failure under onFailure: rollback', {}, fault, { outcome, rollBack: true }, { healApplied: true }],
    ['a failure under onFailure: hold', { onFailure: 'hold' }, fault, { outcome }, { healApplied: true }],
    ['a failed heal', { isDrift: true }, fault, { outcome }, {}],
    ['a locked stack', {}, locked, { outcome: { kind: 'failed', fault: locked } }, { healApplied: true }],
    ['a cancellation', {}, new Fault('CANCELLED', 'cancelled'), { outcome: null }, {}],
    ['a deploy superseded by a commit', {}, superseded, { outcome: { kind: 'superseded' } }, {}],
    ['a deploy superseded by a hold', { hold }, superseded, { outcome: SUSPENDED }, {}],
  ];
  it.each(rows)('%s', (_title, facts, result, both, controller) => {
    const expected = { rollBack: false, healApplied: false, healTimes: null, ...both };
    expect(conclude({ ...CHANGED, ...facts }, result, MANUAL_POLICY)).toEqual(expected);
    expect(conclude({ ...CHANGED, ...facts }, result, CONTROLLER_POLICY)).toEqual({ ...expected, ...controller });
  });
});
