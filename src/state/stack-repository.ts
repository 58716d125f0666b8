// A repository whose values belong to a stack, with the occasions on which they are deleted.
import type { KeySelection, StateStore } from '../ports/store.ts';
import { Repository } from './repository.ts';

export type ClearOccasion =
  /** The stack no longer counts as deployed, as after a failed restore to a new name. */
  | 'reset'
  /** Its containers are removed, and its data stays. */
  | 'uninstall'
  /** A stack that a request created was purged or moved away. */
  | 'purge'
  /** The temporary stack of a drill was removed with all its data. */
  | 'drill-end';

export interface StackRepositoryOptions {
  /** Default: `clearStack` never deletes the values. */
  readonly clearOn?: 'always' | readonly ClearOccasion[];
  /** Set if a stack has many values, whose IDs start with `STACK/`. Otherwise the ID is the stack's name. */
  readonly isNested?: boolean;
  readonly suffix?: string;
}

export class StackRepository<T> extends Repository<T> {
  readonly #options: StackRepositoryOptions;

  constructor(store: StateStore, prefix: `${string}/`, options: StackRepositoryOptions = {}) {
    super(store, prefix, options.suffix);
    this.#options = options;
  }

  deleteAllOf(stack: string): void {
    for (const id of this.#options.isNested ? this.entries(`${stack}/`).keys() : [stack]) this.delete(id);
  }

  selectKeysToClear(stack: string, occasion: ClearOccasion): readonly KeySelection[] {
    const { clearOn = [], isNested } = this.#options;
    if (clearOn !== 'always' && !clearOn.includes(occasion)) return [];
    return [isNested ? { below: this.prefix + stack } : { key: this.toKey(stack) }];
  }
}
