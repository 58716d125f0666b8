// Queues a stack that waits for a backup or rehearsal as soon as that work moves on. No engine event tells of that.

import type { Dependencies } from '../operations/dependencies.ts';
import { ACTIVITY_POLL_MS } from '../operations/guards/with-activity.ts';
import { listActivities } from '../state/activities.ts';
import { toActivityId } from '../state/records/activity.ts';
import { type ControllerScope, RETRY_MS } from './scope.ts';

/**
 * Returns the delay before the next try for a stack's lease. It is short during a backup, which frees the lease soon.
 */
export const getLeaseRetryMs = (deps: Dependencies, stack: string): number =>
  listActivities(deps, stack).some(({ id }) => id === toActivityId(stack, 'backup')) ? ACTIVITY_POLL_MS : RETRY_MS;

export class ActivityWatch {
  readonly #scope: ControllerScope;
  /** For each watched stack, the result of `mark` that its last reconcile saw. */
  readonly #marks = new Map<string, string>();

  constructor(scope: ControllerScope) {
    this.#scope = scope;
  }

  /**
   * Returns a fingerprint of the backups and rehearsals that block the stack. It changes whenever one of them begins to
   * block the stack, stops or starts services, or ceases to block it.
   */
  mark(stack: string): string {
    const inTheWay = listActivities(this.#scope.deps, stack).filter(({ isInTheWay }) => isInTheWay);
    return inTheWay.map(({ instance, stopped = [] }) => [instance, ...stopped].join(' ')).join('\n');
  }

  queueOnChange(stack: string, mark: string): void {
    const isWatched = this.#marks.has(stack);
    this.#marks.set(stack, mark);
    // An error of the watch is ignored. The stack's next reconcile is scheduled anyway, so the stack is only delayed.
    if (!isWatched) this.#watch(stack).catch(() => {});
  }

  async #watch(stack: string): Promise<void> {
    const { deps, queue, stop } = this.#scope;
    try {
      while (this.#marks.get(stack) !== '' && this.mark(stack) === this.#marks.get(stack))
        await deps.clock.sleep(ACTIVITY_POLL_MS / 2, stop, true);
      if (this.mark(stack) !== this.#marks.get(stack)) queue.hint(stack, 'backup');
    } finally {
      this.#marks.delete(stack);
    }
  }
}
