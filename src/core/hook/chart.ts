// Defines a compiled hook sequence: a JSON statechart in the format that XState's `createMachine` accepts.
import { ACTION_KINDS, type ActionKind } from './action.ts';

export const ENDINGS = ['succeeded', 'halted', 'failed', 'cancelled', 'superseded'] as const;
export type Ending = (typeof ENDINGS)[number];
/** The overall outcomes of a run. `restoreFailed` overrides the sequence's own ending. */
export const OUTCOMES = [...ENDINGS, 'restoreFailed'] as const;
export type HookOutcome = (typeof OUTCOMES)[number];

type NamedCall = { readonly type: string; readonly params?: Readonly<Record<string, string>> };

export interface ChartTransition<Guard = NamedCall, Action = NamedCall> {
  readonly target?: string;
  readonly guard?: Guard;
  readonly actions?: readonly Action[];
}

export interface ChartState<Transition = ChartTransition, Actor = string> {
  readonly description: string;
  readonly type?: 'final';
  readonly invoke?: {
    readonly src: Actor;
    readonly id: string;
    readonly input: Readonly<Record<string, string>>;
    readonly onDone: readonly Transition[];
    readonly onError: readonly Transition[];
  };
}

export interface Statechart<Transition = ChartTransition, Actor = string> {
  readonly id: string;
  readonly description: string;
  readonly initial: string;
  /**
   * `ending` says how the actions ended. It is set on entering the state `restoring`, which scales services back to
   * their original replica counts. `stop` asks the sequence to end after its current action.
   */
  readonly context: { readonly ending: Ending; readonly stop: '' | 'cancelled' | 'superseded' };
  readonly on: Readonly<Record<string, readonly Transition[]>>;
  readonly states: Readonly<Record<string, ChartState<Transition, Actor>>>;
}

type ChartGuard =
  | { readonly type: 'outcome' | 'branch' | 'ending'; readonly params: { readonly is: string } }
  | { readonly type: 'stopped'; readonly params: { readonly as: string } }
  | { readonly type: 'restoreFailed' };

type ChartAction =
  | { readonly type: 'setEnding'; readonly params: { readonly as: Ending } }
  | { readonly type: 'setStop'; readonly params: { readonly as: 'cancelled' | 'superseded' } };

export type HookTransition = ChartTransition<ChartGuard, ChartAction>;
/** A chart with only the names that the interpreter implements. The API promises no particular names. */
export type HookChart = Statechart<HookTransition, ActionKind | 'restore'>;

const GUARDS: readonly ChartGuard['type'][] = ['outcome', 'branch', 'ending', 'stopped', 'restoreFailed'];
const ACTIONS: readonly ChartAction['type'][] = ['setEnding', 'setStop'];

/** Finds what a stored chart refers to and this version lacks. XState would ignore an unknown action in silence. */
export function findUnknownName({ initial, on, states }: HookChart): string | undefined {
  const invokes = Object.values(states).flatMap(({ invoke }) => invoke ?? []);
  const transitions = [...Object.values(on), ...invokes.flatMap(({ onDone, onError }) => [onDone, onError])].flat();
  return (
    [initial, ...transitions.flatMap(({ target }) => target ?? [])].find((name) => !Object.hasOwn(states, name)) ??
    invokes.find(({ src }) => src !== 'restore' && !ACTION_KINDS.includes(src))?.src ??
    transitions.flatMap(({ guard }) => guard ?? []).find(({ type }) => !GUARDS.includes(type))?.type ??
    transitions.flatMap(({ actions }) => actions ?? []).find(({ type }) => !ACTIONS.includes(type))?.type
  );
}
