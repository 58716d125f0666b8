// Tests the wording of what a passed rehearsal or drill rests on.
import { expect, it } from 'vitest';
import type { ComparedAnswer, Evidence } from '../../../src/core/ask/evidence.ts';
import { nameChecks, summarizeEvidence } from '../../../src/core/ask/summary.ts';

const NONE: Evidence = { hasTests: false, healthchecks: [], answers: [] };

const compare = (
  service: string,
  verdict: ComparedAnswer['verdict'],
  before = 200,
  after = before,
): ComparedAnswer => ({
  service,
  path: '/',
  before: { port: 80, status: before, path: '/' },
  after: { port: 80, status: after, path: '/' },
  verdict,
});

it('names each kind of check', () => {
  const evidence = { hasTests: true, healthchecks: ['db'], answers: [compare('web', 'same')] };
  expect(summarizeEvidence(evidence)).toBe(
    'the `test` hooks passed; web:80 answered 200, as before; db passed its healthcheck',
  );
  expect(nameChecks(evidence)).toBe('checked by tests, answers, healthchecks');
});

it('says so if the containers only kept running', () => {
  expect(summarizeEvidence(NONE)).toBe('the containers only kept running');
  expect(nameChecks(NONE)).toBe('only kept running');
});

it('does not count an error that both versions give as a check', () => {
  const evidence = { ...NONE, answers: [compare('web', 'unproven', 502)] };
  expect(summarizeEvidence(evidence)).toBe(
    'the containers only kept running; web:80 answered 502, as before, which proves nothing',
  );
  expect(nameChecks(evidence)).toBe('only kept running');
});

it('counts the unchanged answers of a large stack, and still shows a changed one', () => {
  const answers = [
    ...['a', 'b', 'c', 'd', 'e'].map((name) => compare(name, 'same')),
    compare('f', 'changed', 200, 401),
  ];
  expect(
    summarizeEvidence({ ...NONE, answers })
      .split('; ')
      .slice(2),
  ).toEqual(['c:80 answered 200, as before', 'f:80 answered 401, but 200 before', '2 more requests got a good answer']);
});
