// Prunes a node's stacks that git no longer declares. A prune waits if too many stacks would go at once, if a deploy
// window is closed, or if other work on the stack is running. A failed removal is retried with backoff.
import { findObservationFault } from '../core/diff/partial-observation.ts';
import type { Applied } from '../core/state/applied.ts';
import type { Observed } from '../core/state/observed.ts';
import { backoffMs, isBackingOff } from '../core/status/backoff.ts';
import { checkDeployWindows, type DeployWindow, toWindowOutcome } from '../core/status/deploy-window.ts';
import { findBlocker } from '../operations/guards/find-blocker.ts';
import { uninstallUndeclared } from '../operations/lifecycle/prune.ts';
import { findNodeGuard, planPrune } from '../operations/lifecycle/prune-plan.ts';
import { listRemovalWindows } from '../operations/lifecycle/removal-windows.ts';
import { DATA_HANDOVER } from '../operations/reconcile/blocked-renames.ts';
import type { Handover } from '../operations/reconcile/handover.ts';
import type { FleetSnapshot } from '../operations/source/fleet-reader.ts';
import { listInventory } from '../state/inventory.ts';
import { listUndeclaredInventory } from '../state/undeclared-stacks.ts';
import type { ActiveDeploys } from './active-deploys.ts';
import type { Recovery } from './recovery.ts';
import { type NodeScope, RETRY_MS } from './scope.ts';

export class Pruner {
  readonly #scope: NodeScope;
  readonly #deploys: ActiveDeploys;
  readonly #recovery: Recovery;
  /** By stack, the removals that have failed at `#commit`. A new commit ends their backoff. */
  readonly #retries = new Map<string, { readonly failures: number; readonly atMs: number }>();
  #commit = '';

  constructor(scope: NodeScope, deploys: ActiveDeploys, recovery: Recovery) {
    this.#scope = scope;
    this.#deploys = deploys;
    this.#recovery = recovery;
  }

  async prune(
    snapshot: FleetSnapshot,
    trigger: string,
    handovers: readonly Handover[],
    observed: Observed,
  ): Promise<void> {
    const { deps, ctx, queue, reporter, stop, abort, node, owns } = this.#scope;
    if (this.#commit !== snapshot.revision.commit) this.#retries.clear();
    this.#commit = snapshot.revision.commit;
    if (!listUndeclaredInventory(deps, snapshot.fleet).some(({ stack }) => owns(stack))) return;
    const plan = planPrune(deps, snapshot.fleet, listInventory(deps));
    const guard = findNodeGuard(plan, node);
    const removable = plan.removable.filter(
      (applied) => owns(applied.stack) && !findObservationFault(observed, applied),
    );
    if (guard !== null) {
      const message = `${guard}; run \`windlass prune --confirm ${plan.digest}\``;
      for (const { stack } of removable) reporter.updateStatus(stack, null, { kind: 'prune-guarded', message });
      return;
    }
    const windows = new Map<Applied, readonly DeployWindow[]>();
    for (const applied of removable) windows.set(applied, await listRemovalWindows(ctx, snapshot.fleet, applied));
    const { failures, kept } = await uninstallUndeclared(ctx, removable, {
      trigger,
      revision: snapshot.revision.commit,
      signal: abort,
      stop,
      // A commit that arrived meanwhile may declare the stack again.
      shouldKeep: (applied) =>
        this.#scope.revision.isManaged(applied.stack) ||
        this.#deferToWindow(applied, windows.get(applied) ?? []) ||
        this.#deferToSuccessor(applied, handovers) ||
        this.#deferToRetry(applied) ||
        this.#deferToOtherWork(applied, trigger),
      onEvent: (event) => reporter.logEvent(event),
    });
    for (const { predecessor, successor } of kept) {
      if (this.#waitsForWindow(successor)) continue;
      const message = `kept until stack ${successor}, which replaces it, is deployed; run \`windlass prune ${predecessor.stack}\` to remove it now`;
      // The kept stack shows the message only if its successor is neither Ready nor queued or being reconciled.
      if (
        deps.store.conditions(successor).some(({ type, status }) => type === 'Ready' && status !== 'True') &&
        !queue.isBusy(successor)
      )
        reporter.updateStatus(predecessor.stack, null, { kind: 'prune-guarded', message });
    }
    for (const [stack, { code }] of failures) {
      // Another process is removing or changing the stack, so check again later.
      if (code === 'LOCK_HELD') queue.addAfter(stack, RETRY_MS, trigger);
      else this.#scheduleRetry(stack);
    }
  }

  #scheduleRetry(stack: string): void {
    const { deps, queue } = this.#scope;
    const failures = (this.#retries.get(stack)?.failures ?? 0) + 1;
    const delayMs = backoffMs(failures, deps.clock.random());
    this.#retries.set(stack, { failures, atMs: deps.clock.nowMs() + delayMs });
    queue.hintAfter(stack, delayMs, 'retry');
  }

  /** The engine's events about a failed removal start a resync, which must not repeat that removal at once. */
  #deferToRetry({ stack }: Applied): boolean {
    const { deps, queue } = this.#scope;
    const retry = this.#retries.get(stack);
    if (!retry || !isBackingOff(retry.atMs, deps.clock.nowMs())) return false;
    queue.hintAfter(stack, retry.atMs - deps.clock.nowMs(), 'retry');
    return true;
  }

  #deferToWindow({ stack }: Applied, windows: readonly DeployWindow[]): boolean {
    const { deps, queue, reporter } = this.#scope;
    const window = checkDeployWindows(windows, deps.clock.nowMs());
    if (window.open) return false;
    const result = reporter.updateStatus(stack, null, toWindowOutcome(window));
    if (result.kind === 'after') queue.hintAfter(stack, result.ms, 'schedule');
    return true;
  }

  /**
   * A successor that only waits for its deploy window needs no attention, so its predecessor is kept without a warning.
   */
  #waitsForWindow(stack: string): boolean {
    return this.#scope.deps.store.conditions(stack).some(({ reason }) => reason === 'OutsideWindow');
  }

  /**
   * Returns whether the prune must wait for a successor, which is a new stack that takes over a resource of this one.
   * The old stack keeps running until the successor's deploy uninstalls it.
   */
  #deferToSuccessor(applied: Applied, handovers: readonly Handover[]): boolean {
    const { deps, reporter } = this.#scope;
    const handover = handovers.find(({ predecessor }) => predecessor.stack === applied.stack);
    if (!handover) return false;
    if (this.#waitsForWindow(handover.successor)) return true;
    const ready = deps.store.conditions(handover.successor).find(({ type }) => type === 'Ready');
    const message = `kept until stack ${handover.successor}, which takes over its ${handover.resource}, can be deployed; run \`windlass prune ${applied.stack}\` to remove it now`;
    // With `DATA_HANDOVER`, the successor lacks its data and is known to be blocked, even if its status is not stored
    // yet.
    if (ready?.status === 'False' || handover.resource === DATA_HANDOVER)
      reporter.updateStatus(applied.stack, null, { kind: 'prune-guarded', message });
    return true;
  }

  /** Returns whether the prune must wait. Throws the failure of an uninstall hook that a crash interrupted. */
  #deferToOtherWork(applied: Applied, trigger: string): boolean {
    // The reconcile that follows the recovery prunes the stack.
    if (this.#recovery.isRecovering(applied.stack)) return true;
    // The resync that follows the request or job prunes the stack.
    if (findBlocker(this.#scope.deps, 'prune', { stack: applied.stack, ignoresActivities: true })) return true;
    // The running deploy is superseded first. The reconcile that follows it prunes the stack.
    if (this.#deploys.has(applied.stack)) {
      this.#scope.queue.add(applied.stack, trigger);
      return true;
    }
    const interrupted = this.#recovery.takeInterruptedHookFault(applied.stack, applied.desired.digest, 'uninstall');
    if (interrupted) throw interrupted;
    return false;
  }
}
