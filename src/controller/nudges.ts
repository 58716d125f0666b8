// Reconcile triggers: other processes store them to ask the running controller to reconcile now.
import type { Store } from '../ports/store.ts';

export interface Nudge {
  readonly id: string;
  /** The stack to reconcile, or '' for all stacks. */
  readonly stack: string;
  readonly fetch: boolean;
  readonly atMs: number;
}

export class Nudges {
  readonly #store: Store;
  #lastChangeCounter = -1;

  constructor(store: Store) {
    this.#store = store;
  }

  add(trigger: Nudge): void {
    this.#store.putValue(`nudge/${trigger.id}`, trigger);
  }

  /** Returns the pending triggers. It reads nothing unless another process has written since the last call. */
  take(): readonly Nudge[] {
    const counter = this.#store.changeCounter();
    if (counter === this.#lastChangeCounter) return [];
    this.#lastChangeCounter = counter;
    return [...this.#store.values('nudge/').values()] as Nudge[];
  }

  /** Deletes the trigger, which tells the waiting process that the controller received it. */
  done(trigger: Nudge, atMs: number): void {
    this.#store.deleteValue(`nudge/${trigger.id}`);
    this.#store.putValue(`nudged/${trigger.stack}`, { id: trigger.id, atMs });
  }

  heard(trigger: Nudge): boolean {
    return this.#store.value(`nudge/${trigger.id}`) === undefined;
  }
}
