// Makes the progress of a deploy the current step of each of its stacks.
import type { Semaphore } from '../../core/async/concurrency.ts';
import { isRedundantProgress } from '../../core/status/compose-progress.ts';
import type { Observer } from '../../engine/observer.ts';
import { createStepReporter, type ReportStep } from '../../state/current-steps.ts';
import type { Dependencies } from '../dependencies.ts';

/**
 * Takes one of the slots that the controller's deploys share, and returns the function that frees it. A stack holds a
 * slot while it changes the engine but not while it settles, so that waiting never blocks another stack.
 */
export type AcquireWorker = (signal: AbortSignal, stack: string) => Promise<() => void>;

/** The returned `acquireWorker` reports a stack's place in the queue for one of the `slots`. */
export function reportDeploySteps(
  deps: Dependencies,
  slots: Semaphore | undefined,
): { readonly acquireWorker: AcquireWorker; readonly observer: Observer } {
  const reporters = new Map<string, ReportStep>();
  const report = (stack: string, text: string | null): void => reporters.get(stack)?.(text);
  return {
    async acquireWorker(signal, stack) {
      const release = await slots?.acquire(signal, (place) =>
        report(stack, `waiting for other deploys on its node, at place ${place} in the queue`),
      );
      report(stack, 'preparing');
      return () => release?.();
    },
    observer: {
      onTargetStart(_phase, stack) {
        // The steps of a temporary stack are shown by its drill or rehearsal.
        if (!deps.isCopy) reporters.set(stack, createStepReporter(deps, stack, 'deploy'));
      },
      onStepStart: (_phase, stack, step) => report(stack, `in step ${step}`),
      onNote(_phase, stack, step, _slot, line) {
        if (!isRedundantProgress(step, line)) report(stack, line);
      },
      onTargetEnd(_phase, stack) {
        report(stack, null);
        reporters.delete(stack);
      },
      onRunEnd() {
        for (const stack of reporters.keys()) report(stack, null);
      },
    },
  };
}
