// Acts on a pass, which compares stacks with one observation of the engine: updates the status of the stacks that need
// no work, and queues the others.
import type { Fault } from '../core/fault.ts';
import { bindRestoreHolds, findBoundHold } from '../operations/reconcile/bound-holds.ts';
import { getBlockedOutcome, getIdleOutcome } from '../operations/reconcile/decide.ts';
import { isRestoredHold } from '../operations/reconcile/request-holds.ts';
import { collectStackFacts } from '../operations/reconcile/stack-facts.ts';
import type { StackEvaluation } from '../operations/resolve/evaluated-stack.ts';
import type { FleetSnapshot } from '../operations/source/fleet-reader.ts';
import type { RestoreRecord } from '../state/records/restore.ts';
import { listUnfinishedRestores } from '../state/unfinished-restores.ts';
import type { ActiveDeploys } from './active-deploys.ts';
import type { Recovery } from './recovery.ts';
import type { NodeScope } from './scope.ts';

export interface DispatcherParts {
  readonly deploys: ActiveDeploys;
  readonly recovery: Recovery;
}

export interface Pass {
  readonly trigger: string;
  /** The restores that were unfinished before the observation, which may show their partial work. */
  readonly restoring: readonly RestoreRecord[];
  /** The result of `queue.mark()` before the engine was observed. It tells which reconciles have ended since. */
  readonly mark: number;
}

export class Dispatcher {
  /** The port and name conflicts of the last resync. A conflict between two new stacks only shows in a resync. */
  readonly conflicts = new Map<string, Fault>();
  readonly #scope: NodeScope;
  readonly #parts: DispatcherParts;

  constructor(scope: NodeScope, parts: DispatcherParts) {
    this.#scope = scope;
    this.#parts = parts;
  }

  /** Call this before the engine is observed. */
  beginPass(snapshot: FleetSnapshot, trigger: string): Pass {
    const { deps, queue } = this.#scope;
    bindRestoreHolds(deps, snapshot);
    return { trigger, restoring: listUnfinishedRestores(deps), mark: queue.mark() };
  }

  /** Updates the status of the stacks that need no work, and returns those that are due for a reconcile. */
  reportIdle({ restoring, mark }: Pass, evaluations: readonly StackEvaluation[]): readonly StackEvaluation[] {
    const { deps, queue } = this.#scope;
    const restored = new Set(
      restoring.filter(({ id }) => deps.state.request.restores.get(id)?.endedAtMs !== 0).map(({ plan }) => plan.target),
    );
    const due: StackEvaluation[] = [];
    for (const evaluation of evaluations) {
      // A reconcile or restore that ended meanwhile saw a newer state, whose status must not be overwritten with this one.
      const isOutdated = queue.hasEndedSince(evaluation.name, mark) || restored.has(evaluation.name);
      if ((isOutdated && evaluation.kind === 'evaluated') || this.#reportUnlessDue(evaluation, restoring))
        due.push(evaluation);
    }
    return due;
  }

  /**
   * Queues the stacks that need work. Pass them all in one call, so that none starts before the stacks that it depends
   * on are queued.
   */
  queue({ trigger }: Pass, due: readonly StackEvaluation[]): void {
    for (const evaluation of due) {
      const fault = evaluation.kind === 'refused' ? evaluation.fault : null;
      if (fault?.code === 'PORT_TAKEN' || fault?.code === 'NAME_TAKEN') this.conflicts.set(evaluation.name, fault);
      this.#scope.queue.hint(evaluation.name, trigger);
    }
  }

  /** Returns whether the stack needs a reconcile. If it is idle and needs none, this updates its status. */
  #reportUnlessDue(evaluation: StackEvaluation, restoring: readonly RestoreRecord[]): boolean {
    const { deps, revision, queue, reporter } = this.#scope;
    const { name } = evaluation;
    if (this.#parts.recovery.isRecovering(name)) return false;
    // If the declaration changed during the deploy, record this trigger for the stack's next reconcile.
    if (queue.isBusy(name)) return evaluation.kind === 'evaluated' && this.#parts.deploys.isOutdated(evaluation.stack);
    if (evaluation.kind === 'evaluated') {
      const facts = collectStackFacts(deps, evaluation, revision.findHold(evaluation.stack, restoring));
      // A stack that a restore holds is always queued, because only a reconcile checks the restored revision for drift,
      // and ends the hold once a commit allows that.
      const declared = revision.snapshot?.fleet.stacks.get(name) ?? evaluation.stack;
      const hold = declared === evaluation.stack ? facts.hold : revision.findHold(declared, restoring);
      if ((hold && isRestoredHold(hold)) || findBoundHold(deps, name) || (facts.needsWork && !facts.hold)) return true;
      reporter.updateStatus(name, evaluation, getIdleOutcome(facts));
      return false;
    }
    if (evaluation.kind !== 'refused' || evaluation.stack !== null) return true;
    reporter.updateStatus(name, null, getBlockedOutcome(evaluation));
    return false;
  }
}
