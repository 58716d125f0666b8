// Reduces hook actions to the fields that determine their statechart, which is small enough to keep in the history.
import type { ActionKind, HookAction } from './action.ts';

export interface ActionOutline {
  readonly id: string;
  readonly name: string;
  readonly kind: ActionKind;
  readonly onFailure: 'abort' | 'continue';
  /** The branches of an `if`. */
  readonly yes?: readonly ActionOutline[];
  readonly no?: readonly ActionOutline[];
}

export const outlineActions = (actions: readonly HookAction[]): readonly ActionOutline[] =>
  actions.map((action) => ({
    id: action.id,
    name: action.name,
    kind: action.kind,
    onFailure: action.onFailure,
    ...(action.kind === 'if' ? { yes: outlineActions(action.yes), no: outlineActions(action.no) } : {}),
  }));

/** Lists all actions depth-first, including those in the branches of an `if`. */
export const flattenOutline = (actions: readonly ActionOutline[]): readonly ActionOutline[] =>
  actions.flatMap((action) => [action, ...flattenOutline(action.yes ?? []), ...flattenOutline(action.no ?? [])]);
