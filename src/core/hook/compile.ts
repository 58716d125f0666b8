// Compiles hook actions into a statechart with one state per action. Every exit goes through the state `restoring`,
// which scales services back to their original replica counts.
import { ENDINGS, type Ending, type HookChart, type HookTransition } from './chart.ts';
import { type ActionOutline, flattenOutline } from './outline.ts';
import type { HookPhase } from './phase.ts';

export interface CompileInput {
  readonly stack: string;
  readonly phase: HookPhase;
  readonly actions: readonly ActionOutline[];
}

export const toStateName = (id: string): string => `a${id.replaceAll('/', '_')}`;

export function compileHookChart(input: CompileInput): HookChart {
  const states: Record<string, HookChart['states'][string]> = {};
  addActionStates(states, input.actions, enterRestoring('succeeded'));
  states['restoring'] = {
    description: 'restore the original replica counts',
    invoke: {
      src: 'restore',
      id: 'restoring',
      input: {},
      onDone: [
        { target: 'restoreFailed', guard: { type: 'restoreFailed' } },
        ...ENDINGS.map((ending) => ({ target: ending, guard: { type: 'ending', params: { is: ending } } }) as const),
      ],
      onError: [{ target: 'restoreFailed' }],
    },
  };
  for (const ending of ENDINGS) states[ending] = { description: ending, type: 'final' };
  states['restoreFailed'] = { description: 'a replica count could not be restored', type: 'final' };
  const [first] = input.actions;
  const chart: HookChart = {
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
  return chart;
}

/** Builds the transition into `restoring`, which records how the sequence ended. */
function enterRestoring(ending: Ending): HookTransition {
  return { target: 'restoring', actions: [{ type: 'setEnding', params: { as: ending } }] };
}

const exitOnOutcome = (outcome: string, ending: Ending): HookTransition => ({
  ...enterRestoring(ending),
  guard: { type: 'outcome', params: { is: outcome } },
});

function addActionStates(
  states: Record<string, HookChart['states'][string]>,
  actions: readonly ActionOutline[],
  after: HookTransition,
): void {
  actions.forEach((action, index) => {
    const following = actions[index + 1];
    const next: HookTransition = following ? { target: toStateName(following.id) } : after;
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

function exitOnStop(as: 'cancelled' | 'superseded'): HookTransition {
  return { ...enterRestoring(as), guard: { type: 'stopped', params: { as } } };
}

function buildBranchTransitions(action: ActionOutline, next: HookTransition): readonly HookTransition[] {
  if (action.kind !== 'if') return [];
  return (['yes', 'no'] as const).map((branch) => {
    const [first] = action[branch] ?? [];
    return {
      ...(first ? { target: toStateName(first.id) } : next),
      guard: { type: 'branch', params: { is: branch } },
    };
  });
}
