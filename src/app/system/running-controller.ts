// Gives the application's functions, such as the one for metrics, access to a controller in the same process.
import type { WorkTiming } from '../../controller/activity.ts';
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

const timingListeners = new WeakMap<OperationContext, (timing: WorkTiming) => void>();

/** Sets the one listener for the durations of reconciles and resyncs. It may be set before the controller starts. */
export function watchTimings(ctx: OperationContext, listener: (timing: WorkTiming) => void): void {
  timingListeners.set(ctx, listener);
}

/** Passes a duration to the listener. A negative one, from a clock that was set back, is reported as 0. */
export function reportTiming(ctx: OperationContext, timing: WorkTiming): void {
  timingListeners.get(ctx)?.({ ...timing, durationMs: Math.max(0, timing.durationMs) });
}
