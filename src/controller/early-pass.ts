// Evaluates the few stacks that a commit changes ahead of the resync, so that their deploys do not wait for the fleet.
// The resync follows in any case, and the stacks are left to it whenever the other stacks could change the result.
import type { ObservedIndex } from '../core/diff/observed-index.ts';
import { assumeEmptyEngine } from '../core/diff/partial-observation.ts';
import { listAffectedStacks } from '../core/plan/affected-stacks.ts';
import type { LoadedFleet } from '../core/spec/loaded.ts';
import { listOutgoingStacks } from '../operations/lifecycle/prune.ts';
import { stopReplacedCopies } from '../operations/lifecycle/replaced-copies.ts';
import { listDeclaredNames, listDeclaredPorts } from '../operations/reconcile/port-and-name-claims.ts';
import { filterOutgoing, findClaimConflicts } from '../operations/reconcile/port-and-name-conflicts.ts';
import type { EvaluatedStack } from '../operations/resolve/evaluated-stack.ts';
import type { FleetSnapshot } from '../operations/source/fleet-reader.ts';
import { isLocked } from '../state/leases.ts';
import type { Dispatcher } from './dispatcher.ts';
import type { NodeMonitor } from './node-monitor.ts';
import type { NodeScope } from './scope.ts';

/**
 * If a commit changes more stacks than this, they are left to the resync. Resolving them then takes far longer than the
 * rest of the resync, so an early pass would gain little.
 */
const MAX_EARLY_STACKS = 32;

export interface EarlyPassParts {
  readonly monitor: NodeMonitor;
  readonly dispatcher: Dispatcher;
  readonly onEvaluated: () => void;
}

export class EarlyPass {
  readonly #scope: NodeScope;
  readonly #parts: EarlyPassParts;
  /** The last fleet whose changes have all been evaluated and queued. It is null until the first resync has ended. */
  #baseline: LoadedFleet | null = null;
  #startedAt: FleetSnapshot | null = null;
  #handled: ReadonlySet<string> = new Set();
  #running: Promise<unknown> = Promise.resolve();

  constructor(scope: NodeScope, parts: EarlyPassParts) {
    this.#scope = scope;
    this.#parts = parts;
  }

  /**
   * Starts to evaluate the stacks that the accepted commit changes. Does nothing if it was already called for that
   * commit.
   */
  start(trigger: string): void {
    const { revision, reporter, headStart, stop, node } = this.#scope;
    const { snapshot } = revision;
    if (!snapshot || snapshot === this.#startedAt) return;
    this.#startedAt = snapshot;
    this.#handled = new Set();
    if (!this.#baseline || stop.aborted || !this.#parts.monitor.isReachable) return;
    const names = listAffectedStacks(this.#baseline, snapshot.fleet, node);
    if (names.length === 0 || names.length > MAX_EARLY_STACKS) return;
    const queued = this.#run(snapshot, names, trigger).catch((error: unknown) => {
      reporter.logInternalError('evaluating the changed stacks', error);
      return [];
    });
    this.#running = queued;
    headStart.giveToDeploys(queued);
  }

  async idle(): Promise<void> {
    await this.#running;
  }

  /** Whether the stack has been queued or reported at the newest snapshot. */
  hasHandled(stack: string): boolean {
    return this.#startedAt === this.#scope.revision.snapshot && this.#handled.has(stack);
  }

  /** Call this when a resync has queued the stacks of the snapshot. */
  setBaseline(snapshot: FleetSnapshot): void {
    if (!this.#baseline || snapshot === this.#scope.revision.snapshot) this.#baseline = snapshot.fleet;
  }

  /** Returns the stacks that it has queued. */
  async #run(snapshot: FleetSnapshot, names: readonly string[], trigger: string): Promise<readonly string[]> {
    const { deps, revision, queue } = this.#scope;
    const { monitor, dispatcher, onEvaluated } = this.#parts;
    const pass = dispatcher.beginPass(snapshot, trigger);
    const undisturbed = names.filter(
      (name) => !queue.isBusy(name) && !isLocked(deps, name) && pass.restoring.length === 0,
    );
    const evaluations = await this.#evaluate(snapshot, names).catch((error: unknown) => {
      monitor.reportUnobservable(error);
      return null;
    });
    if (!evaluations?.[0] || revision.snapshot !== snapshot || !monitor.isReachable) return [];
    for (const name of names) {
      dispatcher.conflicts.delete(name);
      // A busy stack is queued again, because its running reconcile reports on an older commit.
      if (queue.isBusy(name)) queue.hint(name, trigger);
    }
    const due = dispatcher.reportIdle(pass, evaluations);
    // The queued reconciles reuse this observation of the engine. A reconcile also observes first and then resolves the
    // stack, so this observation is as recent as its own would be.
    monitor.shareObservation(
      evaluations[0].index,
      undisturbed.filter((name) => !queue.hasEndedSince(name, pass.mark)),
      () => dispatcher.queue(pass, due),
    );
    this.#handled = new Set(names);
    this.#baseline = snapshot.fleet;
    onEvaluated();
    return due.map(({ name }) => name);
  }

  /** Returns null if only a resync can decide about the stacks. */
  async #evaluate(snapshot: FleetSnapshot, names: readonly string[]): Promise<readonly EvaluatedStack[] | null> {
    const { deps, ctx, node, abort } = this.#scope;
    const outgoing = listOutgoingStacks(deps, snapshot.fleet);
    // If a stack has left git, a changed stack may be its new name or take over its resources. The resync decides that
    // together with the prune.
    if (filterOutgoing(outgoing, node).pruned.length > 0) return null;
    const index = assumeEmptyEngine(await this.#parts.monitor.observeStacks(names));
    if (index.observed.engineFault || index.observed.swarmFault) return null;
    await stopReplacedCopies(ctx, index, abort);
    const evaluations = await ctx.revisions.evaluate(names, snapshot, index, outgoing);
    if (!evaluations.every((evaluation) => evaluation.kind === 'evaluated')) return null;
    // The evaluation has observed the whole node if another container may have one of the ports or names.
    const whole = evaluations.find((evaluation) => !evaluation.index.observed.onlyProjects)?.index;
    return this.#involvesOtherStacks(snapshot.fleet, evaluations, whole ?? index) ? null : evaluations;
  }

  #involvesOtherStacks(fleet: LoadedFleet, evaluations: readonly EvaluatedStack[], index: ObservedIndex): boolean {
    const { ctx, owns } = this.#scope;
    const names = evaluations.map(({ name }) => name);
    const providers = evaluations.flatMap(({ dependencies }) => dependencies.map(({ stack }) => stack));
    if (providers.some((provider) => owns(provider) && !names.includes(provider))) return true;
    const hasClaims = ({ resolved: { desired } }: EvaluatedStack): boolean =>
      listDeclaredPorts(desired).length > 0 || listDeclaredNames(desired).length > 0;
    if (!evaluations.some(hasClaims)) return false;
    // The engine does not show the ports and names of a stack that is stopped or not deployed yet.
    const projects = ctx.evaluator.listKnownProjects(fleet);
    const claimants = projects.map((desired) => ({ name: desired.stack, resolved: { desired } }));
    const conflicts = findClaimConflicts(claimants, index);
    return names.some((name) => conflicts.has(name));
  }
}
