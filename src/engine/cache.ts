// Caches reads under typed keys for the probe and execution of one run, and closes the run's resources afterwards.
import { asError } from './thrown.ts';

/** A typed cache key. Keys from separate `planKey` calls never collide, even if their names are equal. */
export interface PlanKey<T> {
  readonly name: string;
  readonly id: string;
  /** Derives a key of the same type for one item, such as a target. */
  at(part: string): PlanKey<T>;
  /** Exists only so that the compiler tracks T. It is never set. */
  readonly holds?: (value: T) => T;
}

export type Closer = (() => unknown) | { close(): unknown };

let keyCount = 0;

export function planKey<T>(name: string): PlanKey<T> {
  return createKey(name, String(++keyCount));
}

function createKey<T>(name: string, id: string): PlanKey<T> {
  return { name, id, at: (part) => createKey(`${name}/${part}`, id + JSON.stringify(part)) };
}

export class PlanCache {
  readonly #values = new Map<string, unknown>();
  readonly #loading = new Map<string, Promise<unknown>>();
  readonly #closers: Closer[] = [];
  #closing: Promise<Error[]> | undefined;

  set<T>(key: PlanKey<T>, value: T): void {
    this.#loading.delete(key.id);
    this.#values.set(key.id, value);
  }

  get<T>(key: PlanKey<T>): T | undefined {
    return this.#values.get(key.id) as T | undefined;
  }

  /** Returns the cached boolean, or undefined if none is cached. */
  bool(key: PlanKey<boolean>): boolean | undefined {
    return this.get(key);
  }

  forget<T>(key: PlanKey<T>): void {
    this.#loading.delete(key.id);
    this.#values.delete(key.id);
  }

  /**
   * Returns the cached value or loads it. Concurrent callers share one load. A fresh context always reloads, and a
   * failed load is not cached.
   */
  async read<T>(key: PlanKey<T>, ctx: { readonly fresh: boolean }, load: () => T | Promise<T>): Promise<T> {
    if (ctx.fresh) this.forget(key);
    if (this.#values.has(key.id)) return this.#values.get(key.id) as T;
    const running = this.#loading.get(key.id);
    if (running) return running as Promise<T>;
    const loading = (async () => load())();
    this.#loading.set(key.id, loading);
    try {
      const value = await loading;
      if (this.#loading.get(key.id) === loading) this.set(key, value);
      return value;
    } finally {
      if (this.#loading.get(key.id) === loading) this.#loading.delete(key.id);
    }
  }

  /**
   * Registers a resource to close after the run. If the run has ended, it is closed immediately so that it cannot leak.
   */
  registerCloser(closer: Closer): void {
    if (this.#closing) void runCloser(closer);
    else this.#closers.push(closer);
  }

  /** Runs every closer once, in reverse order, even if some fail. Returns their errors and never rejects. */
  close(): Promise<Error[]> {
    this.#closing ??= this.#closeAll();
    return this.#closing;
  }

  async #closeAll(): Promise<Error[]> {
    const errors: Error[] = [];
    for (let closer = this.#closers.pop(); closer; closer = this.#closers.pop()) {
      const error = await runCloser(closer);
      if (error) errors.push(error);
    }
    return errors;
  }
}

async function runCloser(closer: Closer): Promise<Error | undefined> {
  try {
    await (typeof closer === 'function' ? closer() : closer.close());
    return undefined;
  } catch (thrown) {
    return asError(thrown);
  }
}
