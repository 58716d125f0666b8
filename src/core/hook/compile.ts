// Compiles hook actions into a statechart with one state per action. Every exit goes through the state `restoring`,
// which scales services back to their original replica counts.
import {
  type ChartNames,
  type ChartState,
  type ChartTransition,
  ENDINGS,
  type Ending,
  type Statechart,
} from './chart.ts';
import { type ActionOutline, flattenOutline } from './outline.ts';
import type { HookPhase } from './phase.ts';

/** The guards and actions that the interpreter must implement. */
export const CHART_GUARDS = ['outcome', 'stopped', 'branch', 'restoreFailed', 'ending'] as const;
export const CHART_ACTIONS = ['setEnding', 'setStop'] as const;
const RESTORE_ACTOR = 'restore';

export interface CompileInput {
  readonly stack: string;
  readonly phase: HookPhase;
  readonly actions: readonly ActionOutline[];
  /** Names of the registered actions. */
  readonly actors: readonly string[];
}

export const toStateName = (id: string): string => `a${id.replaceAll('/', '_')}`;

/** Throws if an action's kind is not registered. */
export function compileHookChart(input: CompileInput): Statechart {
  const states: Record<string, ChartState> = {};
  addActionStates(states, input.actions, enterRestoring('succeeded'));
  states['restoring'] = {
    description: 'restore the original replica counts',
    invoke: {
      src: RESTORE_ACTOR,
      id: 'restoring',
      input: {},
      onDone: [
        { target: 'restoreFailed', guard: { type: 'restoreFailed' } },
        ...ENDINGS.map((ending) => ({ target: ending, guard: { type: 'ending', params: { is: ending } } })),
      ],
      onError: [{ target: 'restoreFailed' }],
    },
  };
  for (const ending of ENDINGS) states[ending] = { description: ending, type: 'final' };
  states['restoreFailed'] = { description: 'a replica count could not be restored', type: 'final' };
  const [first] = input.actions;
  const chart: Statechart = {
    id: `${input.stack}:${input.phase}`,
    description: `${input.phase} of ${input.stack}`,
    initial: first ? toStateName(first.id) : 'restoring',
    context: { ending: 'succeeded', stop: '' },
    on: {
      CANCEL: [{ actions: [{ type: 'setStop', params: { as: 'cancelled' } }] }],
      SUPERSEDE: [{ actions: [{ type: 'setStop', params: { as: 'superseded' } }] }],
    },
    states,
  };
  const stateNames = new Set(flattenOutline(input.actions).map((action) => toStateName(action.id)));
  if (stateNames.size !== flattenOutline(input.actions).length) throw new Error('two hook actions have the same ID');
  checkChart(chart, { actors: [...input.actors, RESTORE_ACTOR], guards: CHART_GUARDS, actions: CHART_ACTIONS });
  return chart;
}

/** Builds the transition into `restoring`, which records how the sequence ended. */
function enterRestoring(ending: Ending): ChartTransition {
  return { target: 'restoring', actions: [{ type: 'setEnding', params: { as: ending } }] };
}

const exitOnOutcome = (outcome: string, ending: Ending): ChartTransition => ({
  ...enterRestoring(ending),
  guard: { type: 'outcome', params: { is: outcome } },
});

function addActionStates(
  states: Record<string, ChartState>,
  actions: readonly ActionOutline[],
  after: ChartTransition,
): void {
  actions.forEach((action, index) => {
    const following = actions[index + 1];
    const next: ChartTransition = following ? { target: toStateName(following.id) } : after;
    states[toStateName(action.id)] = {
      description: `${action.id} ${action.name}`,
      invoke: {
        src: action.kind,
        id: toStateName(action.id),
        input: { id: action.id },
        // The first matching transition wins: the action's own result, then a stop request, then the next action.
        onDone: [
          ...(action.onFailure === 'abort' ? [exitOnOutcome('failed', 'failed')] : []),
          exitOnOutcome('halted', 'halted'),
          exitOnStop('cancelled'),
          exitOnStop('superseded'),
          exitOnOutcome('cancelled', 'cancelled'),
          ...buildBranchTransitions(action, next),
          next,
        ],
        onError: [enterRestoring('failed')],
      },
    };
    if (action.kind === 'if') {
      addActionStates(states, action.yes ?? [], next);
      addActionStates(states, action.no ?? [], next);
    }
  });
}

function exitOnStop(as: 'cancelled' | 'superseded'): ChartTransition {
  return { ...enterRestoring(as), guard: { type: 'stopped', params: { as } } };
}

function buildBranchTransitions(action: ActionOutline, next: ChartTransition): readonly ChartTransition[] {
  if (action.kind !== 'if') return [];
  return (['yes', 'no'] as const).map((branch) => {
    const [first] = action[branch] ?? [];
    return {
      ...(first ? { target: toStateName(first.id) } : next),
      guard: { type: 'branch', params: { is: branch } },
    };
  });
}

/** Throws on the first unknown target, actor, guard or action, because XState would not report all of them. */
export function checkChart(chart: Statechart, names: ChartNames): void {
  const states = new Set(Object.keys(chart.states));
  const throwUnknown = (kind: string, name: string, location: string): never => {
    throw new Error(`unknown ${kind} ${name} at ${location} of ${chart.id}`);
  };
  const check = (transitions: readonly ChartTransition[], location: string): void => {
    for (const { target, guard, actions } of transitions) {
      if (target !== undefined && !states.has(target)) throwUnknown('state', target, location);
      if (guard && !names.guards.includes(guard.type)) throwUnknown('guard', guard.type, location);
      for (const { type } of actions ?? []) if (!names.actions.includes(type)) throwUnknown('action', type, location);
    }
  };
  if (!states.has(chart.initial)) throwUnknown('state', chart.initial, 'the start');
  for (const [event, transitions] of Object.entries(chart.on)) check(transitions, event);
  for (const [name, state] of Object.entries(chart.states)) {
    if (!state.invoke) continue;
    if (!names.actors.includes(state.invoke.src)) throwUnknown('actor', state.invoke.src, name);
    check(state.invoke.onDone, name);
    check(state.invoke.onError, name);
  }
}
