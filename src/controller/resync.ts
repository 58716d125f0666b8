// Evaluates all stacks of a node against one observation, queues those that need work, and starts the prune.

import type { ObservedIndex } from '../core/diff/observed-index.ts';
import { assumeEmptyEngine } from '../core/diff/partial-observation.ts';
import type { Fault } from '../core/fault.ts';
import { deleteUndeclaredStatus } from '../operations/lifecycle/delete-undeclared-status.ts';
import { findAllHandovers } from '../operations/reconcile/blocked-renames.ts';
import { updateRestoreHolds } from '../operations/reconcile/current-hold.ts';
import { getBlockedOutcome, getIdleOutcome } from '../operations/reconcile/decide.ts';
import type { StackEvaluation } from '../operations/reconcile/evaluated-stack.ts';
import type { Handover } from '../operations/reconcile/handover.ts';
import { listOutgoingStacks } from '../operations/reconcile/prune.ts';
import { isRestoredHold } from '../operations/reconcile/request-holds.ts';
import { collectStackFacts } from '../operations/reconcile/stack-facts.ts';
import { stopReplacedCopies } from '../operations/restore/replaced-copies.ts';
import type { RestoreRecord } from '../state/records/restore.ts';
import { listUnfinishedRestores } from '../state/unfinished-restores.ts';
import type { ActiveDeploys } from './active-deploys.ts';
import type { NodeMonitor } from './node-monitor.ts';
import type { Pruner } from './pruner.ts';
import type { Recovery } from './recovery.ts';
import type { NodeScope } from './scope.ts';

export interface ResyncParts {
  readonly monitor: NodeMonitor;
  readonly deploys: ActiveDeploys;
  readonly recovery: Recovery;
  readonly pruner: Pruner;
  /** Whether a stack of any node is being recovered. */
  readonly isRecovering: (stack: string) => boolean;
  /** Called when the status of the node's stacks has been updated. */
  readonly onEvaluated: () => void;
}

export class Resync {
  readonly #scope: NodeScope;
  readonly #parts: ResyncParts;
  #resyncing: Promise<void> | null = null;
  #pendingResync: string | null = null;
  #lastCommit = '';
  /** The port and name conflicts of the last resync. A conflict between two new stacks only shows in a resync. */
  readonly #conflicts = new Map<string, Fault>();

  constructor(scope: NodeScope, parts: ResyncParts) {
    this.#scope = scope;
    this.#parts = parts;
  }

  /** Calls made during a resync are merged into one more resync. */
  run(trigger: string): Promise<void> {
    if (this.#resyncing) {
      this.#pendingResync = trigger;
      return this.#resyncing;
    }
    const { deps, node, onTiming } = this.#scope;
    this.#resyncing = (async () => {
      let nextTrigger: string | null = trigger;
      try {
        while (nextTrigger !== null && !this.#scope.stop.aborted) {
          this.#pendingResync = null;
          const startedAtMs = deps.clock.nowMs();
          await this.#resyncOnce(nextTrigger);
          onTiming?.({ kind: 'resync', node, durationMs: deps.clock.nowMs() - startedAtMs });
          nextTrigger = this.#pendingResync;
        }
      } catch (error) {
        this.#scope.reporter.logInternalError('resyncing the stacks', error);
      } finally {
        this.#resyncing = null;
      }
    })();
    return this.#resyncing;
  }

  get isRunning(): boolean {
    return this.#resyncing !== null;
  }

  async idle(): Promise<void> {
    await this.#resyncing;
  }

  findConflict(stack: string): Fault | null {
    return this.#conflicts.get(stack) ?? null;
  }

  clearConflict(stack: string): void {
    this.#conflicts.delete(stack);
  }

  async #resyncOnce(trigger: string): Promise<void> {
    const { deps, ctx, revision, queue, node } = this.#scope;
    const { monitor, recovery, pruner, isRecovering, onEvaluated } = this.#parts;
    const { snapshot } = revision;
    if (!snapshot) return;
    updateRestoreHolds(deps, snapshot);
    const restoring = listUnfinishedRestores(deps);
    const mark = queue.mark();
    let evaluations: readonly StackEvaluation[];
    let handovers: readonly Handover[];
    let index: ObservedIndex;
    try {
      const names = revision.listManagedStacks(node);
      // Some drift shows only in a container's details. They are cached, so only changed containers are inspected.
      index = assumeEmptyEngine(await monitor.observe(names.filter((name) => !snapshot.fleet.broken.has(name))));
      if (!index.observed.engineFault) await stopReplacedCopies(ctx, index, this.#scope.abort);
      await recovery.start();
      const outgoing = listOutgoingStacks(deps, snapshot.fleet);
      evaluations = await ctx.revisions.evaluate(names, snapshot, index, outgoing);
      handovers = await findAllHandovers(ctx, evaluations, index, outgoing.pruned);
    } catch (error) {
      monitor.reportUnobservable(error);
      return;
    }
    monitor.reportObservation(index.observed);
    // A running reconcile reports on an older commit. That includes the error of a commit that has been reverted since.
    if (this.#lastCommit !== snapshot.revision.commit)
      for (const { name } of evaluations) if (queue.isBusy(name)) queue.hint(name, trigger);
    this.#lastCommit = snapshot.revision.commit;
    this.#conflicts.clear();
    monitor.trackExternalContainers(evaluations);
    const restored = new Set(
      restoring.filter(({ id }) => deps.state.request.restores.get(id)?.endedAtMs !== 0).map(({ plan }) => plan.target),
    );
    for (const evaluation of evaluations) {
      if (evaluation.kind !== 'invalid' && monitor.isUnobserved(evaluation.name, index.observed)) continue;
      // A reconcile or restore that ended meanwhile saw a newer state, whose status must not be overwritten with this one.
      const isOutdated = queue.hasEndedSince(evaluation.name, mark) || restored.has(evaluation.name);
      if (isOutdated && evaluation.kind === 'evaluated') queue.hint(evaluation.name, trigger);
      else this.#queueOrReport(evaluation, restoring, trigger);
    }
    onEvaluated();
    // The newer commit may declare what this one lacks. Its own resync follows.
    if (revision.snapshot !== snapshot) return;
    deleteUndeclaredStatus(deps, snapshot.fleet, (stack) => queue.isBusy(stack) || isRecovering(stack));
    await pruner.prune(snapshot, trigger, handovers, index.observed);
  }

  #queueOrReport(evaluation: StackEvaluation, restoring: readonly RestoreRecord[], trigger: string): void {
    const { deps, revision, queue, reporter } = this.#scope;
    const { name } = evaluation;
    if (this.#parts.recovery.isRecovering(name)) return;
    if (queue.isBusy(name)) {
      // If the declaration changed during the deploy, record this trigger for the stack's next reconcile.
      if (evaluation.kind === 'evaluated' && this.#parts.deploys.isOutdated(evaluation.stack))
        queue.hint(name, trigger);
    } else if (evaluation.kind === 'evaluated') {
      const facts = collectStackFacts(deps, evaluation, revision.findHold(evaluation.stack, restoring));
      // Only a reconcile evaluates the restored revision, which may have drifted.
      const hold = revision.findHold(revision.snapshot?.fleet.stacks.get(name) ?? evaluation.stack, restoring);
      if ((hold && isRestoredHold(hold)) || (facts.needsWork && !facts.hold)) queue.hint(name, trigger);
      else reporter.updateStatus(name, evaluation, getIdleOutcome(facts));
    } else if (evaluation.kind === 'refused' && evaluation.stack === null) {
      reporter.updateStatus(name, null, getBlockedOutcome(evaluation));
    } else {
      const fault = evaluation.kind === 'refused' ? evaluation.fault : null;
      if (fault?.code === 'PORT_TAKEN' || fault?.code === 'NAME_TAKEN') this.#conflicts.set(name, fault);
      queue.hint(name, trigger);
    }
  }
}
