// The causes of a run, and the trigger that is stored with them.
import { expect, it } from 'vitest';
import { correctTrigger, listCauses } from '../../../src/core/status/run-cause.ts';

it('lists the inputs that differ, but none that only one side has', () => {
  const before = { 'host-file': { '/a': '1', '/b': '1', '/gone': '1' }, secret: { token: '1' } };
  const after = { 'host-file': { '/a': '2', '/b': '1', '/new': '1' }, secret: { token: '2' } };
  expect(listCauses({ before, after, images: ['web:1', 'web:1'], isChangedInGit: true })).toEqual([
    { kind: 'commit' },
    { kind: 'host-file', name: '/a' },
    { kind: 'secret', name: 'token' },
    { kind: 'image', name: 'web:1' },
  ]);
});

it.each([
  ['image load', 'host-file', 'host file changed'],
  ['engine, network disconnect, nudge', 'host-file', 'nudge'],
  ['cli', 'secret', 'cli'],
  ['engine', 'commit', 'new revision'],
  ['network disconnect', 'drift', 'network disconnect'],
] as const)('stores the trigger `%s` of a run that a %s has caused as `%s`', (trigger, kind, stored) => {
  expect(correctTrigger(trigger, [{ kind }])).toBe(stored);
});

it('does not blame a push for a later try that an engine event has started', () => {
  expect(correctTrigger('container die', [{ kind: 'commit' }], false)).toBe('container die');
  expect(correctTrigger('container die, retry', [{ kind: 'commit' }], false)).toBe('retry');
});
