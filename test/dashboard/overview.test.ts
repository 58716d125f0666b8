// How the overview groups, sorts and filters stacks.
import { describe, expect, it } from 'vitest';
import { createRows, filterRows, NO_FILTER, parseFilter } from '../../dashboard/src/pages/overview/filter.ts';
import { describeStack } from '../../dashboard/src/status/stack-status.ts';
import { withoutIdleRetry } from '../../src/core/status/compute-status.ts';
import { COMMIT, failing, ready, summarize, unreachable } from './summaries.ts';

const unhealthy = summarize('a', { kind: 'in-sync' }, { health: { state: 'failed', detail: 'web is unhealthy' } });
const restoring = { id: 'back', isRunning: true, step: 'restoring the data' };
const overdue = { state: 'overdue', warnings: [{ kind: 'overdue', message: '', help: '', sinceMs: 5 }] } as const;

describe('describeStack', () => {
  it.each([
    ['ready', ready('a'), 'ready', 'healthy', 'synced'],
    ['a failed deploy', failing('a'), 'failing', 'unknown', 'pending'],
    ['unhealthy', unhealthy, 'failing', 'unhealthy', 'synced'],
    ['invalid', summarize('a', { kind: 'invalid', diagnostics: [] }), 'failing', 'unknown', 'pending'],
    ['unreachable', unreachable('a'), 'warning', 'unknown', 'unknown'],
    ['waiting', summarize('a', { kind: 'waiting', provider: 'db' }), 'warning', 'unknown', 'pending'],
    ['drifted', summarize('a', { kind: 'drift-found', policy: 'warn', changes: 1 }), 'warning', 'healthy', 'drifted'],
    [
      'ignored drift',
      summarize('a', { kind: 'drift-found', policy: 'off', changes: 1 }),
      'ready',
      'healthy',
      'drifted',
    ],
    ['a running request', { ...ready('a'), request: restoring }, 'progressing', 'healthy', 'synced'],
    ['down during a request', { ...unhealthy, request: restoring }, 'failing', 'unhealthy', 'synced'],
    ['an overdue backup', { ...ready('a'), protection: overdue }, 'warning', 'healthy', 'synced'],
    ['deploying', summarize('a', { kind: 'progressing' }), 'progressing', 'unknown', 'unknown'],
    [
      'new',
      { conditions: [], summary: { running: null, holds: [], sync: 'pending' as const, problem: null } },
      'progressing',
      'unknown',
      'pending',
    ],
    ['suspended', summarize('a', { kind: 'suspended', reason: '' }), 'paused', 'unknown', 'unknown'],
    [
      'suspended and down',
      summarize('a', { kind: 'suspended', reason: '' }, { health: { state: 'failed', detail: 'web is unhealthy' } }),
      'failing',
      'unhealthy',
      'unknown',
    ],
    [
      'rolled back',
      summarize('a', { kind: 'in-sync' }, { rolledBack: 'manual rollback' }),
      'warning',
      'healthy',
      'pending',
    ],
    ['stopped', summarize('a', { kind: 'stopped', reason: '' }), 'paused', 'stopped', 'unknown'],
  ])('classifies %s', (_, stack, group, health, sync) => {
    expect(describeStack(stack)).toMatchObject({ group, health, sync });
  });
});

it('keeps the cause of a failing stack during its retry', () => {
  const { summary } = failing('a');
  const problem = summary.problem && { ...summary.problem, isRetrying: true };
  const { conditions } = summarize('a', { kind: 'progressing' });
  expect(describeStack({ conditions, summary: { ...summary, problem } })).toMatchObject({
    label: 'Image unavailable, retrying',
    message: 'no such image: shop:2.5',
  });
});

it('does not count a stack as failing that waits for its window after a rollback', () => {
  const { conditions: previous } = summarize('a', { kind: 'in-sync' }, { rolledBack: 'manual rollback' });
  const stack = summarize('a', { kind: 'outside-window', nextOpenMs: Date.UTC(2100, 0) }, { previous });
  const conditions = withoutIdleRetry(null, stack.conditions);
  expect(conditions.find(({ type }) => type === 'Reconciling')?.reason).toBe('OutsideWindow');
  expect(describeStack({ ...stack, conditions }).group).toBe('progressing');
});

it('counts a suspended stack with an invalid commit only as failing', () => {
  const suspension = { kind: 'suspended', reason: '', sinceMs: 0, untilMs: 0, service: '' } as const;
  const rows = createRows([summarize('a', { kind: 'invalid', diagnostics: [] }, {}, [suspension]), ready('b')]);
  expect(rows[0]?.label).toBe('Invalid configuration, suspended');
  expect(filterRows(rows, { ...NO_FILTER, status: 'failing' })).toEqual([rows[0]]);
  expect(filterRows(rows, { ...NO_FILTER, status: 'paused' })).toEqual([]);
});

it('does not label a stack that counts as a warning like one that counts as ready', () => {
  expect(describeStack({ ...ready('a'), protection: overdue }).label).toBe('Ready, with warning');
});

describe('the rows', () => {
  const rows = createRows([ready('web-10'), ready('@fleet'), unreachable('db@edge'), ready('web-9'), failing('shop')]);
  const find = (query: string): string[] =>
    filterRows(rows, parseFilter(new URLSearchParams(query))).map(({ stack }) => stack.name);

  it.each([
    ['', ['shop', 'db@edge', 'web-9', 'web-10']],
    ['q=WEB+10', ['web-10']],
    ['q=imagemissing', ['shop']],
    ['q=refused', ['db@edge']],
    ['q=date', []],
    [`q=${COMMIT.slice(0, 7)}&status=failing`, ['shop']],
    ['node=edge', ['db@edge']],
    ['node=local&health=unknown', ['shop']],
    ['sync=synced', ['web-9', 'web-10']],
  ])('for "%s" are %j', (query, names) => {
    expect(find(query)).toEqual(names);
  });

  it('ignores unknown filter values', () => {
    expect(parseFilter(new URLSearchParams('status=constructor&health=x&sync=y'))).toEqual(NO_FILTER);
  });
});
