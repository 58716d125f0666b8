// Gives the services access to the controller that runs in their own process.
import type { Controller } from '../../controller/controller.ts';
import type { OperationContext } from '../../operations/context.ts';

export interface RunningController {
  readonly controller: Controller;
  /** False until startup recovery and the first fetch and resync have ended, whether or not they succeeded. */
  isReady: boolean;
}

/** The key is the context of the `App` whose `runController` is running. */
export const runningControllers = new WeakMap<OperationContext, RunningController>();

export const isControllerReady = (ctx: OperationContext): boolean => runningControllers.get(ctx)?.isReady ?? false;
