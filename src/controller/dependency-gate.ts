// Holds a deploy back until the stacks that it depends on are deployed, and requeues it when they are.
import type { Dependency } from '../core/plan/dependencies.ts';
import { getNodeName } from '../core/state/stack-id.ts';
import type { ControllerScope } from './scope.ts';

export class DependencyGate {
  readonly #scope: ControllerScope;
  readonly #waiting = new Map<string, Dependency>();

  constructor(scope: ControllerScope) {
    this.#scope = scope;
  }

  /** Returns the first dependency that is not met yet, or null. A busy stack's status may describe an older commit. */
  findBlocker(stack: string, dependencies: readonly Dependency[]): Dependency | null {
    const { queue } = this.#scope;
    return dependencies.find((dependency) => queue.isBusy(dependency.stack) || !this.#isMet(stack, dependency)) ?? null;
  }

  /** Records which dependency the stack waits for, so that `release` requeues it. */
  setBlocker(stack: string, blocker: Dependency | null): void {
    if (blocker) this.#waiting.set(stack, blocker);
    else this.#waiting.delete(stack);
  }

  /** Call after each reconcile of `provider`. Even a failed deploy may have created the missing network or volume. */
  release(provider: string): void {
    for (const [stack, blocker] of this.#waiting)
      if (blocker.stack === provider && (blocker.kind !== 'declared' || this.#isMet(stack, blocker)))
        this.#requeue(stack, provider);
  }

  /** Call this when the status of a node's stacks has changed without a reconcile. */
  releaseOtherNodes(node: string): void {
    for (const [stack, blocker] of this.#waiting)
      if (getNodeName(blocker.stack) === node && getNodeName(stack) !== node && !this.findBlocker(stack, [blocker]))
        this.#requeue(stack, blocker.stack);
  }

  #requeue(stack: string, provider: string): void {
    this.#waiting.delete(stack);
    this.#scope.queue.add(stack, `provider ${provider} is ready`);
  }

  #isMet(dependent: string, { stack, kind }: Dependency): boolean {
    const { deps, revision } = this.#scope;
    if (kind === 'co-creator') return true;
    const ready = deps.store.conditions(stack).find(({ type }) => type === 'Ready');
    // The resync of another node may not have reached this commit yet.
    const mayLag = getNodeName(stack) !== getNodeName(dependent) && !revision.isRequestStack(stack);
    return ready?.status === 'True' && (!mayLag || ready.revision === revision.commit);
  }
}
