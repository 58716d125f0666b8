// Reconcile triggers: other processes store them to ask the running controller to reconcile now.
import type { Store } from '../ports/store.ts';

export interface ReconcileTrigger {
  readonly id: string;
  /** The stack to reconcile, or '' for all stacks. */
  readonly stack: string;
  readonly fetch: boolean;
  readonly atMs: number;
}

export class ReconcileTriggers {
  readonly #store: Store;
  #lastChangeCounter = -1;

  constructor(store: Store) {
    this.#store = store;
  }

  add(trigger: ReconcileTrigger): void {
    this.#store.putValue(`nudge/${trigger.id}`, trigger);
  }

  /** Returns the pending triggers. It reads nothing unless another process has written since the last call. */
  listPending(): readonly ReconcileTrigger[] {
    const counter = this.#store.changeCounter();
    if (counter === this.#lastChangeCounter) return [];
    this.#lastChangeCounter = counter;
    return [...this.#store.values('nudge/').values()] as ReconcileTrigger[];
  }

  /** Deletes the trigger, which tells the waiting process that the controller received it. */
  acknowledge(trigger: ReconcileTrigger, atMs: number): void {
    this.#store.deleteValue(`nudge/${trigger.id}`);
    this.#store.putValue(`nudged/${trigger.stack}`, { id: trigger.id, atMs });
  }

  isAcknowledged(trigger: ReconcileTrigger): boolean {
    return this.#store.value(`nudge/${trigger.id}`) === undefined;
  }
}
