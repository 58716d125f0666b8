// Decides what to do with a post hook, such as `post_backup`, after its operation has failed: which actions with
// `always` must still run, and which actions are skipped.
import type { ALWAYS_OPERATIONS } from '../spec/kinds/hooks.ts';
import { type ActionAddress, flattenActions, getDefinition, type HookAction, omitActions } from './action.ts';
import type { HookState } from './run-state.ts';

/**
 * The record of a post hook, such as `post_backup`, that is due because its operation has begun. It is stored until the
 * hook has succeeded or its `always` actions have run.
 */
export interface OpenPhase {
  readonly stack: string;
  readonly operation: (typeof ALWAYS_OPERATIONS)[number];
  /** The request that runs the operation, and that resumes it after an interruption. */
  readonly request?: string;
  /** The actions that a partial restore skips, even if they have `always`. */
  readonly omittedActions?: readonly ActionAddress[];
  /** Whether each action that has started has also succeeded. */
  readonly results: Readonly<Record<string, boolean>>;
  readonly outputs: Readonly<Record<string, string>>;
  /** How often the `always` actions have been tried since the operation failed. */
  readonly attempts: number;
  readonly retryAtMs: number;
}

/** The name is part of the key, because another commit may have another action at the same position. */
const toResultKey = ({ id, name }: Pick<HookAction, 'id' | 'name'>): string => `${id} ${name}`;

export type PhaseProgress = Pick<OpenPhase, 'results' | 'outputs'>;

export function withResults<Open extends PhaseProgress>(open: Open, { records, outputs }: HookState): Open {
  const results = records.map((record) => [toResultKey(record), !['failed', 'cancelled'].includes(record.result)]);
  return { ...open, results: { ...open.results, ...Object.fromEntries(results) }, outputs };
}

/**
 * Selects the `always` actions that have yet to succeed, with each `if` around them. If one fails, the others still
 * run.
 */
export function selectAlwaysActions(actions: readonly HookAction[], open: OpenPhase): readonly HookAction[] {
  return actions.flatMap((action): HookAction[] => {
    if (action.kind !== 'if')
      return action.always && !open.results[toResultKey(action)] ? [{ ...action, onFailure: 'continue' }] : [];
    const yes = selectAlwaysActions(action.yes, open);
    const no = selectAlwaysActions(action.no, open);
    return yes.length + no.length === 0 ? [] : [{ ...action, onFailure: 'continue', yes, no }];
  });
}

export const listSkippedActions = (actions: readonly HookAction[], open: OpenPhase): readonly HookAction[] =>
  flattenActions(actions).filter(
    (action) => action.kind !== 'if' && !action.always && !(toResultKey(action) in open.results),
  );

/** Leaves out the work that a cancelled run has done. Scaling, waits and conditions stay, as the rest relies on them. */
export const omitFinishedWork = (actions: readonly HookAction[], { results }: PhaseProgress): readonly HookAction[] =>
  omitActions(actions, (action) => !getDefinition(action).isRepeatable && results[toResultKey(action)] === true);
