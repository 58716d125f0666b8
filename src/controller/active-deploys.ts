// Tracks the running deploys, and cancels those that a newer commit supersedes.
import type { LoadedStack } from '../core/spec/loaded.ts';
import type { EvaluatedStack } from '../operations/resolve/evaluated-stack.ts';
import type { ControllerScope } from './scope.ts';

/** A new commit supersedes running deploys once no further push has arrived for this long. */
const SUPERSEDE_DEBOUNCE_MS = 1_000;

export class ActiveDeploys {
  readonly #scope: ControllerScope;
  /** Cancels the pending timer of `supersedeSoon`. */
  #supersedeTimer: AbortController | null = null;
  readonly #deploying = new Map<string, { readonly sourceDigest: string; readonly superseded: AbortController }>();

  constructor(scope: ControllerScope) {
    this.#scope = scope;
  }

  has(stack: string): boolean {
    return this.#deploying.has(stack);
  }

  /** Whether the stack is being deployed from another declaration than this one. */
  isOutdated({ name, sourceDigest }: LoadedStack): boolean {
    const running = this.#deploying.get(name);
    return running !== undefined && running.sourceDigest !== sourceDigest;
  }

  /** Runs `work` as the stack's deploy. Its signal is aborted when the declaration changes. */
  async track<T>(evaluated: EvaluatedStack, work: (superseded: AbortSignal) => Promise<T>): Promise<T> {
    const superseded = new AbortController();
    // Track the declared revision, even when a rollback deploys an older one.
    this.#deploying.set(evaluated.name, {
      sourceDigest: evaluated.rolledBackFrom?.sourceDigest ?? evaluated.stack.sourceDigest,
      superseded,
    });
    try {
      return await work(superseded.signal);
    } finally {
      this.#deploying.delete(evaluated.name);
    }
  }

  /** Cancels the deploys whose declaration changed. It is debounced, so that a burst of pushes cancels them once. */
  supersedeSoon(): void {
    this.#supersedeTimer?.abort();
    const waiting = new AbortController();
    this.#supersedeTimer = waiting;
    this.#scope.deps.clock.sleep(SUPERSEDE_DEBOUNCE_MS, waiting.signal, true).then(
      () => {
        const fleet = this.#scope.revision.snapshot?.fleet;
        for (const [name, { sourceDigest, superseded }] of this.#deploying)
          if (fleet && !fleet.broken.has(name) && fleet.stacks.get(name)?.sourceDigest !== sourceDigest)
            if (!this.#scope.revision.isRequestStack(name)) superseded.abort();
      },
      () => {},
    );
  }

  close(): void {
    this.#supersedeTimer?.abort();
  }
}
