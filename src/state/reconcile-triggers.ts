// Reconcile triggers: commands and the API store them to ask the running controller to reconcile now.
import type { Store } from '../ports/store.ts';
import type { ReconcileTrigger } from './records/reconcile-trigger.ts';
import type { ControllerScope } from './scopes/controller.ts';

/** Marks that this process has added a trigger itself, because the store's change counter ignores its own writes. */
const withOwnTriggers = new WeakSet<ControllerScope>();

export class ReconcileTriggers {
  readonly #store: Store;
  readonly #scope: ControllerScope;
  #lastChangeCounter = -1;

  constructor(store: Store, scope: ControllerScope) {
    this.#store = store;
    this.#scope = scope;
  }

  add(trigger: ReconcileTrigger): void {
    this.#scope.pendingTriggers.put(trigger.id, trigger);
    withOwnTriggers.add(this.#scope);
  }

  /** Returns the pending triggers. It reads nothing unless a trigger may have been added since the last call. */
  listPending(): readonly ReconcileTrigger[] {
    const counter = this.#store.changeCounter();
    const hasOwn = withOwnTriggers.delete(this.#scope);
    if (!hasOwn && counter === this.#lastChangeCounter) return [];
    this.#lastChangeCounter = counter;
    return this.#scope.pendingTriggers.list();
  }

  /** Deletes the trigger, which tells the waiting process that the controller received it. */
  acknowledge(trigger: ReconcileTrigger, atMs: number): void {
    this.#scope.pendingTriggers.delete(trigger.id);
    this.#scope.acknowledgedTriggers.put(trigger.stack, { id: trigger.id, atMs });
  }

  isAcknowledged(trigger: ReconcileTrigger): boolean {
    return this.#scope.pendingTriggers.get(trigger.id) === null;
  }
}
