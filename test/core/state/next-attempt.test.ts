// What a deploy attempt inherits from the unfinished one before it.
import { expect, it } from 'vitest';
import type { Attempt } from '../../../src/core/state/applied.ts';
import { type AttemptStart, nextAttempt } from '../../../src/core/state/next-attempt.ts';

const START: AttemptStart = {
  target: { stack: 'shop', digest: 'same', revision: 'c1' },
  operation: 'update',
  completedPhases: [],
  skipsRehearsal: false,
  nowMs: 50,
};
const FIRST: Attempt = {
  ...START.target,
  count: 1,
  startedAtMs: 50,
  operation: 'update',
  completedPhases: [],
  owedPhases: [],
  converged: false,
  lastFault: null,
};
const OTHER = { target: { ...START.target, digest: 'other' } };
const answer = { service: 'web' } as NonNullable<Attempt['answers']>['before'][number];
const answers = { before: [answer], ofCopy: [answer] };
const sentUpdates = { web: { id: 'id', version: 1, statusStartedAt: null } };
const omittedActions = [{ phase: 'post_restore', id: '1' }];
const paused = { code: 'UPDATE_PAUSED', message: '' };

it('begins without anything to inherit', () => {
  expect(nextAttempt(null, START)).toStrictEqual(FIRST);
});

it.each<[keyof Attempt, string, Partial<Attempt>, Partial<AttemptStart>, unknown]>([
  ['count', 'a retry', {}, {}, 2],
  ['count', 'another target', {}, OTHER, 1],
  ['startedAtMs', 'a retry', { startedAtMs: 0 }, {}, 0],
  ['startedAtMs', 'another target', { startedAtMs: 0 }, OTHER, 50],
  ['wasConverged', 'a retry', { converged: true }, {}, true],
  ['wasConverged', 'another target', { converged: true }, OTHER, undefined],
  [
    'phaseDigests',
    'a phase that stays completed',
    { phaseDigests: { a: '1', b: '2' } },
    { completedPhases: ['a'] },
    { a: '1' },
  ],
  ['owedPhases', 'another target', { owedPhases: ['post_update'] }, OTHER, ['post_update']],
  ['stopped', 'another target', { stopped: { web: 2 } }, OTHER, { web: 2 }],
  ['followsPartialDeploy', 'a retry after changes', { touched: true }, {}, undefined],
  ['followsPartialDeploy', 'another target after changes', { touched: true }, OTHER, true],
  ['backup', 'a retry', { backup: 'b' }, {}, 'b'],
  ['backup', 'another target', { backup: 'b' }, OTHER, undefined],
  ['backup', 'another target after changes', { backup: 'b', touched: true }, OTHER, 'b'],
  ['answers', 'a retry before any change', { answers }, {}, undefined],
  ['answers', 'a retry after changes', { answers, touched: true }, {}, answers],
  ['answers', 'another target after changes', { answers, touched: true }, OTHER, { ...answers, ofCopy: [] }],
  ['answers', 'a skipped rehearsal', { answers, touched: true }, { skipsRehearsal: true }, undefined],
  ['oneShotFailures', 'a retry', { oneShotFailures: 2 }, {}, 2],
  ['oneShotFailures', 'a retry at another commit', { oneShotFailures: 2, revision: 'c0' }, {}, undefined],
  ['sentUpdates', 'a retry', { sentUpdates }, {}, sentUpdates],
  ['sentUpdates', 'a retry of a halted update', { sentUpdates, lastFault: paused }, {}, undefined],
  ['omittedActions', 'a restore', { omittedActions }, { ...OTHER, operation: 'restore' }, omittedActions],
  ['omittedActions', 'an update', { omittedActions }, {}, undefined],
  ['lastFault', 'a retry', { lastFault: paused }, {}, null],
])('decides %s for %s', (field, _case, before, start, expected) => {
  const next = nextAttempt({ ...FIRST, ...before }, { ...START, ...start });
  expect(next[field]).toEqual(expected);
  expect(field in next).toBe(expected !== undefined);
});
