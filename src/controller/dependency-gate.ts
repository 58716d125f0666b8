// Holds a deploy back until the stacks that it depends on are deployed, and requeues it when they are.
import type { Dependency } from '../core/plan/dependencies.ts';

export interface DependencyGateOptions {
  isReady(stack: string): boolean;
  /** Whether the stack is queued or being reconciled; its Ready condition may then describe an older commit. */
  isBusy(stack: string): boolean;
  requeue(stack: string, provider: string): void;
}

export class DependencyGate {
  readonly #options: DependencyGateOptions;
  readonly #waiting = new Map<string, Dependency>();

  constructor(options: DependencyGateOptions) {
    this.#options = options;
  }

  /** Returns the first dependency that is not met yet, or null. */
  findBlocker(dependencies: readonly Dependency[]): Dependency | null {
    return (
      dependencies.find((dependency) => this.#options.isBusy(dependency.stack) || !this.#isMet(dependency)) ?? null
    );
  }

  /** Records which dependency the stack waits for, so that `release` requeues it. */
  setBlocker(stack: string, blocker: Dependency | null): void {
    if (blocker) this.#waiting.set(stack, blocker);
    else this.#waiting.delete(stack);
  }

  /** Call after each reconcile of `provider`. Even a failed deploy may have created the missing network or volume. */
  release(provider: string): void {
    for (const [stack, blocker] of this.#waiting) {
      if (blocker.stack !== provider || (blocker.kind === 'declared' && !this.#isMet(blocker))) continue;
      this.#waiting.delete(stack);
      this.#options.requeue(stack, provider);
    }
  }

  #isMet({ stack, kind }: Dependency): boolean {
    return kind === 'co-creator' || this.#options.isReady(stack);
  }
}
