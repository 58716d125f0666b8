// Tells what a running hook phase may have done to the services of its stack.
import { flattenActions, getDefinition } from './action.ts';
import type { HookState } from './run-state.ts';

/** Whether the hook does something other than wait. Its job may have stopped a service in order to work on the data. */
export const isHookWorking = ({ actions, current }: HookState): boolean =>
  !flattenActions(actions).some((action) => action.id === current?.id && getDefinition(action).isWait);

export const listScaledServices = ({ actions }: Pick<HookState, 'actions'>): readonly string[] =>
  flattenActions(actions).flatMap((action) => (action.kind === 'scale' ? Object.keys(action.targets) : []));
