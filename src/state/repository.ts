// Typed views of the store's JSON values: a family of keys with one prefix, or a single key.
import type { Durability, StateStore } from '../ports/store.ts';

export type ValueStore = Pick<StateStore, 'value' | 'values' | 'valueKeys' | 'putValue' | 'deleteValue'>;

/** Stores each value under `prefix + id + suffix`. Keys and JSON are a stored format, so they must never change. */
export class Repository<T> {
  readonly prefix: string;
  readonly #suffix: string;
  readonly #store: ValueStore;

  constructor(store: ValueStore, prefix: `${string}/`, suffix = '') {
    this.prefix = prefix;
    this.#suffix = suffix;
    this.#store = store;
  }

  get(id: string): T | null {
    return (this.#store.value(this.toKey(id)) as T | undefined) ?? null;
  }

  put(id: string, value: T, durability?: Durability): void {
    this.#store.putValue(this.toKey(id), value, durability);
  }

  delete(id: string, durability?: Durability): void {
    this.#store.deleteValue(this.toKey(id), durability);
  }

  /** Returns a snapshot of the values whose ID starts with `idPrefix`, by ID. Callers may delete while they iterate. */
  entries(idPrefix = ''): ReadonlyMap<string, T> {
    const entries = new Map<string, T>();
    for (const [key, value] of this.#store.values(this.prefix + idPrefix))
      if (key.endsWith(this.#suffix))
        entries.set(key.slice(this.prefix.length, key.length - this.#suffix.length), value as T);
    return entries;
  }

  ids(): readonly string[] {
    return this.#store
      .valueKeys(this.prefix)
      .filter((key) => key.endsWith(this.#suffix))
      .map((key) => key.slice(this.prefix.length, key.length - this.#suffix.length));
  }

  list(idPrefix = ''): readonly T[] {
    return [...this.entries(idPrefix).values()];
  }

  /** Returns the same records as a transaction of `State.updateValues` sees them. */
  within(transaction: ValueStore): Repository<T> {
    return new Repository(transaction, this.prefix as `${string}/`, this.#suffix);
  }

  protected toKey(id: string): string {
    return this.prefix + id + this.#suffix;
  }
}

/** A value that exists once per state directory. */
export class SingleValue<T> {
  readonly key: string;
  readonly #store: ValueStore;

  constructor(store: ValueStore, key: string) {
    this.key = key;
    this.#store = store;
  }

  get(): T | null {
    return (this.#store.value(this.key) as T | undefined) ?? null;
  }

  put(value: T, durability?: Durability): void {
    this.#store.putValue(this.key, value, durability);
  }

  delete(): void {
    this.#store.deleteValue(this.key);
  }
}

/** Returns value methods that read through to `store` and keep their writes in `written`, a deletion as undefined. */
export function bufferValues(
  store: ValueStore,
  written = new Map<string, unknown>(),
  write = (key: string, value: unknown): void => void written.set(key, value),
): ValueStore {
  const values = (prefix: string): ReadonlyMap<string, unknown> => {
    const all = new Map([...store.values(prefix), ...[...written].filter(([key]) => key.startsWith(prefix))]);
    return new Map([...all].filter(([, value]) => value !== undefined));
  };
  return {
    value: (key) => (written.has(key) ? written.get(key) : store.value(key)),
    putValue: write,
    deleteValue: (key) => write(key, undefined),
    values,
    valueKeys: (prefix) => [...values(prefix).keys()],
  };
}
