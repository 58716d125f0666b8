// Holds a deploy back until its dependencies and its earlier copies are deployed, and requeues it when they are. A
// stack that runs on several nodes has one copy on each, and the copies are deployed in order.
import type { Dependency } from '../core/plan/dependencies.ts';
import { getNodeName } from '../core/state/stack-id.ts';
import type { Condition } from '../core/status/condition.ts';
import type { UnreadyDependency } from '../core/status/outcome.ts';
import { isAttemptOf } from '../operations/images/stack-images.ts';
import { listEarlierCopies } from '../operations/reconcile/earlier-copies.ts';
import { needsWork } from '../operations/reconcile/needs-work.ts';
import { isDown, isServing, isUrgentFor } from '../operations/reconcile/outages.ts';
import { returnsPast } from '../operations/reconcile/promotion.ts';
import type { EvaluatedStack } from '../operations/resolve/evaluated-stack.ts';
import { findActivityInTheWay } from '../state/activities.ts';
import type { ControllerScope } from './scope.ts';

export interface AwaitedStack extends UnreadyDependency {
  readonly dependency: Dependency['kind'];
  /** Set if the deploy fixes a stack that is down. It needs a provider that works, even if that is not up to date. */
  readonly isUrgent?: boolean;
}

const WAITING_REASONS: ReadonlySet<Condition['reason']> = new Set([
  'Progressing',
  'Superseded',
  'BackingUp',
  'OutsideWindow',
  'WaitingForJob',
  'WaitingForBackup',
  'DependencyNotReady',
]);

export class DependencyWaits {
  readonly #scope: ControllerScope;
  readonly #waiting = new Map<string, AwaitedStack>();
  /** The keys of `#waiting`, by the stack that they wait for. */
  readonly #dependents = new Map<string, Set<string>>();
  /**
   * For a stack on several nodes: by stack ID, the digest of the desired state for which the stack was last queued on
   * the nodes that deploy it earlier.
   */
  readonly #announced = new Map<string, string>();

  constructor(scope: ControllerScope) {
    this.#scope = scope;
  }

  /**
   * Returns the first thing that the deploy must wait for, or null: the same stack on a node that deploys it earlier,
   * or a dependency that is not ready yet.
   */
  findAwaited(evaluated: EvaluatedStack): AwaitedStack | null {
    const copy = this.#findUnreadyCopy(evaluated);
    if (copy) return copy;
    return this.#listUnreadyDependencies(evaluated)[0] ?? null;
  }

  /**
   * Returns a dependency that has gone down, for a deploy that has passed `findAwaited` before its rehearsal. One that
   * is merely being reconciled or backed up is no reason to start over.
   */
  findOutage(evaluated: EvaluatedStack): AwaitedStack | null {
    return this.#listUnreadyDependencies(evaluated).find(({ provider }) => isDown(this.#scope.deps, provider)) ?? null;
  }

  #listUnreadyDependencies(evaluated: EvaluatedStack): readonly AwaitedStack[] {
    const { deps } = this.#scope;
    return evaluated.dependencies
      .filter(({ stack, kind }) => kind !== 'declared' || !returnsPast(deps, evaluated, stack))
      .map(({ stack, kind }) => ({ provider: stack, dependency: kind, isUrgent: isUrgentFor(deps, evaluated, stack) }))
      .filter((awaited) => this.#mustWait(evaluated.name, awaited));
  }

  /** Records what the stack waits for, so that `release` requeues it. */
  setAwaited(stack: string, awaited: AwaitedStack | null): void {
    const before = this.#waiting.get(stack);
    if (before) {
      const dependents = this.#dependents.get(before.provider);
      dependents?.delete(stack);
      if (dependents?.size === 0) this.#dependents.delete(before.provider);
    }
    if (!awaited) return void this.#waiting.delete(stack);
    this.#waiting.set(stack, awaited);
    this.#dependents.set(awaited.provider, (this.#dependents.get(awaited.provider) ?? new Set<string>()).add(stack));
    // A provider that is Ready and idle has only to see the new commit, and the resync may be busy with a slow prune.
    const { provider, dependency } = awaited;
    const { queue } = this.#scope;
    if (dependency === 'declared' && !queue.isBusy(provider) && this.#readReady(provider)?.status === 'True')
      queue.hint(provider, 'new revision');
  }

  /**
   * Requeues the stacks that wait for `provider` and may go on. Call this after each reconcile of `provider`, because
   * even a failed deploy may have created the network or volume that they lack.
   */
  release(provider: string): void {
    for (const stack of [...(this.#dependents.get(provider) ?? [])]) {
      const awaited = this.#waiting.get(stack);
      if (awaited && (awaited.dependency !== 'declared' || !this.#mustWait(stack, awaited)))
        this.#requeue(stack, awaited);
    }
  }

  /**
   * Requeues the stacks that wait for a stack of `node` to reach the current commit. Call this when the status of that
   * node's stacks has changed without a reconcile.
   */
  releaseByNode(node: string): void {
    for (const [stack, awaited] of [...this.#waiting]) {
      if (getNodeName(awaited.provider) !== node) continue;
      if (awaited.earlierCopy || !this.#mustWait(stack, awaited)) this.#requeue(stack, awaited);
    }
  }

  /**
   * In a rollout across nodes, each copy of a stack waits for the one before it. The waiting copy is requeued even if
   * that deploy failed, so that its status can say why it waits.
   */
  #requeue(stack: string, { provider, earlierCopy }: AwaitedStack): void {
    this.setAwaited(stack, null);
    if (earlierCopy) this.#scope.queue.hint(stack, `rollout after ${provider}`);
    else this.#scope.queue.add(stack, `provider ${provider} is ready`);
  }

  #findUnreadyCopy(evaluated: EvaluatedStack): AwaitedStack | null {
    const { deps, queue, revision, nodes } = this.#scope;
    const { name, stack, snapshot, resolved, attempt } = evaluated;
    if (!stack.previousCopy || evaluated.diff.situation === 'drift' || !needsWork(evaluated)) return null;
    // A rollback and a deploy that has begun must not be left half done.
    if (evaluated.rolledBackFrom || isAttemptOf(attempt, evaluated)) return null;
    const copies = listEarlierCopies(deps, snapshot.fleet, name, (copy) => {
      const declared = snapshot.fleet.stacks.get(copy);
      return nodes.hasOutage(getNodeName(copy)) || (declared !== undefined && revision.findHold(declared) !== null);
    });
    // The stack is queued on its earlier nodes too, because a changed secret or host file comes without a commit, and
    // this node may be the first to notice it.
    if (this.#announced.get(name) !== resolved.desired.digest)
      for (const copy of copies) if (!queue.isBusy(copy.stack)) queue.hint(copy.stack, `rollout before ${name}`);
    this.#announced.set(name, resolved.desired.digest);
    for (const { stack: provider, kind } of copies) {
      const ready = this.#readReady(provider);
      const isCurrent = ready?.revision === snapshot.revision.commit;
      if (isCurrent && ready.status === 'True' && !queue.isBusy(provider)) continue;
      const hasFailed = isCurrent && ready.status !== 'True' && !WAITING_REASONS.has(ready.reason);
      return { provider, dependency: kind, earlierCopy: { failure: hasFailed ? ready.message || ready.reason : '' } };
    }
    return null;
  }

  /**
   * Whether `dependent` must still wait for `provider`. A Ready status is not enough if the provider is queued or being
   * reconciled, or if it describes an older commit: an event can reconcile the dependent before the new commit has
   * queued the provider. On another node, which may be slower, no status of an older commit counts.
   */
  #mustWait(dependent: string, { provider, dependency, isUrgent }: AwaitedStack): boolean {
    const { deps, queue, revision } = this.#scope;
    // A provider that has yet to create what the stack uses is needed in its new version.
    const acceptsDeployed = isUrgent && dependency === 'declared' && isServing(deps, provider);
    if (acceptsDeployed && findActivityInTheWay(deps, provider, 'rehearsal')) return false;
    if (queue.isBusy(provider)) return true;
    if (dependency === 'co-creator') return false;
    const ready = this.#readReady(provider);
    const lags = ready?.revision !== revision.commit && !revision.isRequestStack(provider);
    if (ready?.status === 'True') return lags;
    return !acceptsDeployed || (lags && getNodeName(provider) !== getNodeName(dependent));
  }

  #readReady(stack: string): Condition | undefined {
    return this.#scope.deps.store.conditions(stack).find(({ type }) => type === 'Ready');
  }
}
