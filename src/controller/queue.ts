// A work queue of keys. Each key has at most one worker, and a key added during its work runs once more afterwards.
// The queue carries no payload: the worker reads the current state. Failed keys are retried with backoff.
import type { Clock } from '../ports/clock.ts';

export type ReconcileResult =
  /** Resets the key's failure count. */
  | { readonly kind: 'done' }
  /** Resets the failure count and requeues the key after `ms`. */
  | { readonly kind: 'after'; readonly ms: number }
  /** Counts a failure and requeues the key with backoff. */
  | { readonly kind: 'backoff' };

export interface QueueOptions {
  readonly clock: Clock;
  /** The most keys processed at once. */
  readonly concurrency: number;
  readonly delayMs: (failures: number, random: number) => number;
  readonly work: (key: string, triggers: ReadonlySet<string>) => Promise<ReconcileResult>;
  readonly onError: (key: string, error: unknown) => void;
  /** Called when a key's work has ended and no more of it is queued. */
  readonly onIdle?: (key: string) => void;
}

interface QueuedKey {
  readonly triggers: Set<string>;
  /** True if only `hint` queued the key. A hint does not shorten a backoff. */
  isHint: boolean;
}

export class Queue {
  readonly #options: QueueOptions;
  /** Keys are processed in insertion order. Their triggers are kept for the run history. */
  readonly #dirty = new Map<string, QueuedKey>();
  readonly #processing = new Set<string>();
  readonly #failures = new Map<string, number>();
  readonly #timers = new Map<string, AbortController>();
  #idleListeners: (() => void)[] = [];
  #closed = false;

  constructor(options: QueueOptions) {
    this.#options = options;
  }

  add(key: string, trigger: string): void {
    if (this.#closed) return;
    this.#timers.get(key)?.abort();
    this.#timers.delete(key);
    this.#enqueue(key, trigger, false);
  }

  /** Queues a key unless it is in backoff, because the failure itself may have caused the event. */
  hint(key: string, trigger: string): void {
    if (this.#closed || (this.failures(key) > 0 && !this.#processing.has(key))) return;
    this.#enqueue(key, trigger, true);
  }

  #enqueue(key: string, trigger: string, isHint: boolean): void {
    const queued = this.#dirty.get(key) ?? { triggers: new Set(), isHint: true };
    queued.triggers.add(trigger);
    queued.isHint &&= isHint;
    this.#dirty.set(key, queued);
    this.#startWorkers();
  }

  addAfter(key: string, ms: number, trigger: string): void {
    if (this.#closed) return;
    this.#timers.get(key)?.abort();
    const timer = new AbortController();
    this.#timers.set(key, timer);
    this.#options.clock.sleep(ms, timer.signal, true).then(
      () => {
        if (this.#timers.get(key) === timer) this.add(key, trigger);
      },
      () => {},
    );
  }

  /** Resets the backoff, so that a manual trigger or a new revision is processed immediately. */
  resetBackoff(key: string): void {
    this.#failures.delete(key);
  }

  failures(key: string): number {
    return this.#failures.get(key) ?? 0;
  }

  isBusy(key: string): boolean {
    return this.#processing.has(key) || this.#dirty.has(key);
  }

  /** Resolves when no key is running or queued. Delayed keys do not count. */
  idle(): Promise<void> {
    if (this.#processing.size === 0 && (this.#dirty.size === 0 || this.#closed)) return Promise.resolve();
    return new Promise((resolve) => this.#idleListeners.push(resolve));
  }

  /** Starts no new work, and resolves when the running work has ended. */
  close(): Promise<void> {
    this.#closed = true;
    for (const timer of this.#timers.values()) timer.abort();
    this.#timers.clear();
    this.#dirty.clear();
    return this.idle();
  }

  #startWorkers(): void {
    for (const [key, { triggers }] of this.#dirty) {
      if (this.#closed || this.#processing.size >= this.#options.concurrency) return;
      if (this.#processing.has(key)) continue;
      this.#dirty.delete(key);
      this.#processing.add(key);
      void this.#process(key, triggers);
    }
  }

  async #process(key: string, triggers: ReadonlySet<string>): Promise<void> {
    let result: ReconcileResult;
    try {
      result = await this.#options.work(key, triggers);
    } catch (error) {
      this.#options.onError(key, error);
      result = { kind: 'backoff' };
    }
    this.#processing.delete(key);
    if (result.kind === 'backoff') {
      const failures = this.failures(key) + 1;
      this.#failures.set(key, failures);
      if (this.#dirty.get(key)?.isHint) this.#dirty.delete(key);
      if (!this.#dirty.has(key))
        this.addAfter(key, this.#options.delayMs(failures, this.#options.clock.random()), 'retry');
    } else {
      this.#failures.delete(key);
      if (result.kind === 'after' && !this.#dirty.has(key)) this.addAfter(key, result.ms, 'schedule');
    }
    if (!this.isBusy(key)) this.#options.onIdle?.(key);
    this.#startWorkers();
    if (this.#processing.size === 0 && (this.#dirty.size === 0 || this.#closed)) {
      for (const resolve of this.#idleListeners) resolve();
      this.#idleListeners = [];
    }
  }
}
