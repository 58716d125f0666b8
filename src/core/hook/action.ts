// Answers questions about hook actions from their definitions, and searches and filters sequences of actions.
import { replaceTokens } from '../render/secrets/token.ts';
import type { ActionDefinition } from './actions/definition.ts';
import { ACTION_DEFINITIONS, type ActionBody, type HookAction } from './actions/registry.ts';
import type { ContainerJob, Program } from './job.ts';

export type { HookAction };

export type ActionKind = HookAction['kind'];
export type ActionOf<Kind extends ActionKind> = Extract<HookAction, { readonly kind: Kind }>;

export const ACTION_KINDS = Object.keys(ACTION_DEFINITIONS) as readonly ActionKind[];

/** The methods of the definition accept only actions of the given kind. */
export const getDefinition = ({ kind }: { readonly kind: ActionKind }): ActionDefinition<ActionBody> =>
  ACTION_DEFINITIONS[kind] as ActionDefinition<ActionBody>;

export const findProgram = (action: HookAction): Program | null => getDefinition(action).findProgram(action);

/** Returns the action's program if that runs in a container, whether its own or a service's. */
export function findCommand(action: HookAction): Exclude<Program, { context: 'http' }> | null {
  const program = findProgram(action);
  return program?.context === 'http' ? null : program;
}

export function findContainerJob(action: HookAction): ContainerJob | null {
  const program = findProgram(action);
  return program?.context === 'container' ? program : null;
}

export const isHttpAction = (action: HookAction): boolean => findProgram(action)?.context === 'http';

export const omitActions = (
  actions: readonly HookAction[],
  isOmitted: (action: HookAction) => boolean,
): readonly HookAction[] =>
  actions
    .filter((action) => !isOmitted(action))
    .map((action) =>
      action.kind === 'if'
        ? { ...action, yes: omitActions(action.yes, isOmitted), no: omitActions(action.no, isOmitted) }
        : action,
    );

/** Whether `action` may change data, and comes after a `backup` action among `actions`. */
export function followsBackup(actions: readonly HookAction[], action: HookAction): boolean {
  const all = flattenActions(actions);
  const earlier = all.slice(
    0,
    all.findIndex(({ id }) => id === action.id),
  );
  return getDefinition(action).changesData && earlier.some(({ kind }) => kind === 'backup');
}

/** Identifies an action within one revision of a stack. */
export interface ActionAddress {
  readonly phase: string;
  readonly id: string;
}

export const omitAddressed = (
  actions: readonly HookAction[],
  phase: string,
  omitted: readonly ActionAddress[] = [],
): readonly HookAction[] =>
  omitActions(actions, ({ id }) => omitted.some((address) => address.phase === phase && address.id === id));

export const withoutHttpActions = (actions: readonly HookAction[]): readonly HookAction[] =>
  omitActions(actions, isHttpAction);

/** Lists all actions depth-first, including those in the branches of an `if`. */
export function flattenActions(actions: readonly HookAction[]): readonly HookAction[] {
  return actions.flatMap((action) =>
    action.kind === 'if' ? [action, ...flattenActions(action.yes), ...flattenActions(action.no)] : [action],
  );
}

/** Describes an action in one line, showing secrets as their refs. */
export const describeAction = (action: HookAction): string =>
  replaceTokens(getDefinition(action).describe(action), (ref) => ref);
