// What another process stores to ask the running controller to reconcile now.

export interface ReconcileTrigger {
  readonly id: string;
  /** The stack to reconcile, '' for all stacks, or `@fleet` for only the fetch. */
  readonly stack: string;
  readonly fetch: boolean;
  readonly atMs: number;
  /** Who asked, as the history shows it, for example `api:alice`. */
  readonly by?: string;
  /** Set if a person has changed the vault. */
  readonly hasNewSecret?: true;
}
