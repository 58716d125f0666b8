import { describe, expect, it } from 'vitest';
import { findUnknownName, type HookChart } from '../../../src/core/hook/chart.ts';
import { compileHookChart } from '../../../src/core/hook/compile.ts';
import { renderMermaid } from '../../../src/core/hook/mermaid.ts';
import { planActions } from '../../../src/core/hook/plan-actions.ts';
import type { Action } from '../../../src/core/spec/kinds/hooks.ts';

const compileActions = (list: Action[]): HookChart =>
  compileHookChart({
    stack: 'sso',
    phase: 'post_install',
    actions: planActions({ phase: 'post_install', lists: [list], jobs: new Map() }),
  });
const targets = (chart: HookChart, state: string) => [
  ...new Set(chart.states[state]?.invoke?.onDone.map((transition) => transition.target)),
];

describe('a compiled sequence', () => {
  const list: Action[] = [
    { sleep: '1s' },
    {
      if: { value: 'x', equals: 'x' },
      // biome-ignore lint/suspicious/noThenProperty: `then` is a hook keyword
      then: [{ halt: true }, { sleep: '2s' }],
    },
    { scale: { app: 0 } },
  ];

  it('is plain JSON', () => {
    const chart = compileActions(list);
    expect(JSON.parse(JSON.stringify(chart))).toEqual(chart);
  });

  it('has one state per action, and every exit goes through `restoring`', () => {
    const chart = compileActions(list);
    expect(Object.keys(chart.states)).toEqual([
      'a1',
      'a2',
      'a2_then_1',
      'a2_then_2',
      'a3',
      'restoring',
      'succeeded',
      'halted',
      'failed',
      'cancelled',
      'superseded',
      'restoreFailed',
    ]);
    expect(targets(chart, 'a1')).toEqual(['restoring', 'a2']);
    expect(targets(chart, 'a2')).toEqual(['restoring', 'a2_then_1', 'a3']);
    expect(targets(chart, 'a2_then_2')).toEqual(['restoring', 'a3']);
    expect(targets(chart, 'a3')).toEqual(['restoring']);
    for (const [name, state] of Object.entries(chart.states)) {
      const finals = [...(state.invoke?.onDone ?? []), ...(state.invoke?.onError ?? [])].filter(
        (transition) => chart.states[transition.target ?? '']?.type === 'final',
      );
      expect(finals.length > 0).toBe(name === 'restoring');
    }
  });

  it('starts in `restoring` if it has no actions', () => expect(compileActions([]).initial).toBe('restoring'));

  it('refers only to known names', () => expect(findUnknownName(compileActions(list))).toBeUndefined());

  it.each<[string, (chart: HookChart) => unknown]>([
    ['nobody', (chart) => ({ ...chart.states['a1']?.invoke, src: 'nobody' })],
    ['nowhere', (chart) => ({ ...chart.states['a1']?.invoke, onDone: [{ target: 'nowhere' }] })],
    ['maybe', (chart) => ({ ...chart.states['a1']?.invoke, onDone: [{ guard: { type: 'maybe' } }] })],
    ['shout', (chart) => ({ ...chart.states['a1']?.invoke, onError: [{ actions: [{ type: 'shout' }] }] })],
  ])('is refused if it is stored with the unknown name %s', (name, buildInvoke) => {
    const chart = compileActions(list);
    const broken = { ...chart, states: { ...chart.states, a1: { description: '', invoke: buildInvoke(chart) } } };
    expect(findUnknownName(broken as HookChart)).toBe(name);
  });

  it('is drawn as a Mermaid diagram', () => {
    expect(
      renderMermaid(compileActions([{ sleep: '1s', name: 'a: b; c', on_failure: 'continue' }, { halt: true }])),
    ).toBe(
      `stateDiagram-v2
  [*] --> a1
  a1: 1 a#58; b#59; c
  a1 --> restoring: halted, cancelled, superseded
  a1 --> a2
  a2: 2 halt
  a2 --> restoring: failed, halted, cancelled, superseded, succeeded
  restoring: restore the original replica counts
  restoring --> restoreFailed
  restoring --> succeeded: succeeded
  restoring --> halted: halted
  restoring --> failed: failed
  restoring --> cancelled: cancelled
  restoring --> superseded: superseded
  succeeded --> [*]
  halted --> [*]
  failed --> [*]
  cancelled --> [*]
  superseded --> [*]
  restoreFailed: a replica count could not be restored
  restoreFailed --> [*]
`,
    );
  });
});
