// Asks the stacks of a node for their pages after a restore or a rollback, and again until those work.
import { hasElapsed } from '../../core/status/stored-times.ts';
import { canCheckPages, checkPages } from '../../operations/reconcile/check-pages.ts';
import type { NodeScope } from '../scope.ts';
import type { DueWork } from './due-loop.ts';

/** Each question starts a helper container. */
const REPEAT_MS = 60_000;

export function schedulePageChecks(scope: NodeScope, isAvailable: (stack: string) => boolean): DueWork {
  const { deps, ctx, queue, revision, stop, owns } = scope;
  const { pageChecks } = deps.state.stack;
  const lastAsked = new Map<string, { readonly id: string; readonly atMs: number }>();
  const isDue = (stack: string, id: string): boolean => {
    const last = lastAsked.get(stack);
    return last?.id !== id || hasElapsed(last.atMs, REPEAT_MS, deps.clock.nowMs());
  };
  return {
    listMs: 5_000,
    listDue: async () =>
      [...pageChecks.entries()]
        .filter(([stack]) => owns(stack))
        .map(([stack, { id, failure }]) => ({
          id: `asking ${stack} for its page`,
          lane: `page of ${stack}`,
          mayStart: () => isDue(stack, id) && isAvailable(stack) && canCheckPages(deps, stack),
          async run() {
            await checkPages(ctx, stack, { signal: stop });
            lastAsked.set(stack, { id, atMs: deps.clock.nowMs() });
            // Only a reconcile updates the Ready condition.
            if (pageChecks.get(stack)?.failure !== failure && revision.isManaged(stack)) queue.hint(stack, 'health');
          },
        })),
  };
}
