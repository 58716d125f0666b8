// Evaluates all stacks of a node against one observation, queues those that need work, and starts the prune.

import type { ObservedIndex } from '../core/diff/observed-index.ts';
import { assumeEmptyEngine } from '../core/diff/partial-observation.ts';
import type { Fault } from '../core/fault.ts';
import { listAffectedStacks } from '../core/plan/affected-stacks.ts';
import { findCondition } from '../core/status/condition.ts';
import { deleteUndeclaredStatus } from '../operations/lifecycle/delete-undeclared-status.ts';
import { listOutgoingStacks } from '../operations/lifecycle/prune.ts';
import { stopReplacedCopies } from '../operations/lifecycle/replaced-copies.ts';
import { findAllHandovers } from '../operations/reconcile/blocked-renames.ts';
import type { Handover } from '../operations/reconcile/handover.ts';
import type { StackEvaluation } from '../operations/resolve/evaluated-stack.ts';
import type { FleetSnapshot } from '../operations/source/fleet-reader.ts';
import { storeSync } from '../operations/status/read-summary.ts';
import type { ActiveDeploys } from './active-deploys.ts';
import { Dispatcher } from './dispatcher.ts';
import { EarlyPass } from './early-pass.ts';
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
  readonly #dispatcher: Dispatcher;
  readonly #early: EarlyPass;
  #resyncing: Promise<void> | null = null;
  #pendingResync: string | null = null;
  #lastCommit = '';

  constructor(scope: NodeScope, parts: ResyncParts) {
    this.#scope = scope;
    this.#parts = parts;
    this.#dispatcher = new Dispatcher(scope, parts);
    this.#early = new EarlyPass(scope, { ...parts, dispatcher: this.#dispatcher });
  }

  /**
   * Starts a resync. Calls made during a resync are merged into one more resync. The stacks that a new commit changes
   * are evaluated at once by `EarlyPass`, without waiting for either.
   */
  run(trigger: string): Promise<void> {
    this.#early.start(trigger);
    if (this.#resyncing) {
      this.#pendingResync = trigger;
      return this.#resyncing;
    }
    // After a stop, the loop below would end before its first `await`. It would then clear `#resyncing` before that is
    // set, and the resync would count as running for ever.
    if (this.#scope.stop.aborted) return Promise.resolve();
    const { deps, node, headStart, onTiming } = this.#scope;
    this.#resyncing = (async () => {
      let nextTrigger: string | null = trigger;
      try {
        while (nextTrigger !== null && !this.#scope.stop.aborted) {
          await this.#early.idle();
          await headStart.waitForDeploys();
          if (this.#scope.stop.aborted) break;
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
    return this.#dispatcher.conflicts.get(stack) ?? null;
  }

  clearConflict(stack: string): void {
    this.#dispatcher.conflicts.delete(stack);
  }

  async #resyncOnce(trigger: string): Promise<void> {
    const { deps, ctx, revision, queue, headStart, node } = this.#scope;
    const { monitor, recovery, pruner, isRecovering, onEvaluated } = this.#parts;
    const { snapshot } = revision;
    if (!snapshot) return monitor.health.checkSoon();
    const pass = this.#dispatcher.beginPass(snapshot, trigger);
    const mark = monitor.mark();
    let evaluations: readonly StackEvaluation[];
    let handovers: readonly Handover[];
    let index: ObservedIndex;
    try {
      const names = revision.listManagedStacks(node);
      // Some drift shows only in a container's details. They are cached, so only changed containers are inspected.
      index = assumeEmptyEngine(await monitor.observe(names.filter((name) => !snapshot.fleet.broken.has(name))));
      monitor.health.judgeAll(index);
      if (!index.observed.engineFault) await stopReplacedCopies(ctx, index, this.#scope.abort);
      await recovery.start();
      const outgoing = listOutgoingStacks(deps, snapshot.fleet);
      evaluations = await ctx.revisions.evaluate(names, snapshot, index, outgoing, 'automatic', (all) =>
        headStart.slice(all),
      );
      handovers = await findAllHandovers(ctx, evaluations, index, outgoing.pruned);
    } catch (error) {
      monitor.reportUnobservable(error);
      return;
    }
    if (monitor.isOutdated(index.observed, mark)) return void this.run(trigger);
    monitor.reportObservation(index.observed);
    monitor.trackExternalContainers(evaluations);
    const { outage } = monitor;
    const due: StackEvaluation[] = [];
    // The stacks that are skipped as busy are remembered, because they may be idle again by the end of this loop.
    const skipped = new Set<string>();
    for await (const group of headStart.slice(evaluations)) {
      // If the node has gone down meanwhile, its stacks are already marked Unknown. The end of the outage starts
      // another resync.
      if (monitor.outage && !outage) return;
      const observed = group.filter(
        ({ kind, name }) => kind === 'invalid' || !monitor.isUnobserved(name, index.observed),
      );
      // An early pass may have reported on a newer commit meanwhile.
      const current = observed.filter(({ name }) => revision.snapshot === snapshot || !this.#early.hasHandled(name));
      for (const { name } of current) if (queue.isBusy(name)) skipped.add(name);
      due.push(...this.#dispatcher.reportIdle(pass, current));
    }
    if (this.#hasChangedSince(snapshot, due)) return;
    // After a new commit, busy stacks are queued again, because their running reconciles report on an older commit.
    // They may even report the error of a commit that has been reverted since.
    if (this.#lastCommit !== snapshot.revision.commit)
      for (const { name } of evaluations)
        if ((skipped.has(name) || queue.isBusy(name)) && !this.#early.hasHandled(name)) queue.hint(name, trigger);
    this.#lastCommit = snapshot.revision.commit;
    this.#dispatcher.conflicts.clear();
    this.#dispatcher.queue(pass, due);
    this.#early.setBaseline(snapshot);
    onEvaluated();
    // The newer commit may declare what this one lacks. Its own resync follows.
    if (revision.snapshot !== snapshot) return;
    deleteUndeclaredStatus(deps, snapshot.fleet, (stack) => queue.isBusy(stack) || isRecovering(stack));
    await pruner.prune(snapshot, trigger, handovers, index.observed);
    // An idle stack gets no reconcile, which would store this.
    for (const { name } of evaluations)
      if (!findCondition(deps.store.conditions(name), 'Ready')?.sync) await storeSync(ctx, name);
  }

  /**
   * Whether a commit after `snapshot` changes a stack that is due. A reconcile would deploy that newer commit, but only
   * the resync that follows for it knows the stack's conflicts and which dependencies must be queued with it.
   */
  #hasChangedSince(snapshot: FleetSnapshot, due: readonly StackEvaluation[]): boolean {
    const { revision, node } = this.#scope;
    if (due.length === 0 || !revision.snapshot || revision.snapshot === snapshot) return false;
    const affected = new Set(listAffectedStacks(snapshot.fleet, revision.snapshot.fleet, node));
    return due.some(({ name }) => affected.has(name));
  }
}
