// Defines a compiled hook sequence: a JSON statechart in the format that XState's `createMachine` accepts.

export const ENDINGS = ['succeeded', 'halted', 'failed', 'cancelled', 'superseded'] as const;
export type Ending = (typeof ENDINGS)[number];
/** The overall outcomes of a run. `restoreFailed` overrides the sequence's own ending. */
export const OUTCOMES = [...ENDINGS, 'restoreFailed'] as const;
export type HookOutcome = (typeof OUTCOMES)[number];

export interface ChartTransition {
  readonly target?: string;
  readonly guard?: { readonly type: string; readonly params?: Readonly<Record<string, string>> };
  readonly actions?: readonly { readonly type: string; readonly params?: Readonly<Record<string, string>> }[];
}

export interface ChartState {
  readonly description: string;
  readonly type?: 'final';
  readonly invoke?: {
    readonly src: string;
    readonly id: string;
    readonly input: Readonly<Record<string, string>>;
    readonly onDone: readonly ChartTransition[];
    readonly onError: readonly ChartTransition[];
  };
}

export interface Statechart {
  readonly id: string;
  readonly description: string;
  readonly initial: string;
  /**
   * `ending` says how the actions ended. It is set on entering the state `restoring`, which scales services back to
   * their original replica counts. `stop` asks the sequence to end after its current action.
   */
  readonly context: { readonly ending: Ending; readonly stop: '' | 'cancelled' | 'superseded' };
  readonly on: Readonly<Record<string, readonly ChartTransition[]>>;
  readonly states: Readonly<Record<string, ChartState>>;
}

/** The names that the interpreter implements. They are checked because XState silently ignores unknown actions. */
export interface ChartNames {
  readonly actors: readonly string[];
  readonly guards: readonly string[];
  readonly actions: readonly string[];
}
