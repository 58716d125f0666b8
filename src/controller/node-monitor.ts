// Watches one node's engine: queues the stacks that its events affect, and reports outages.

import { raceAbort, waitAtMost } from '../core/async/race.ts';
import { matchesContainerId } from '../core/diff/namespaces.ts';
import type { ObservedIndex } from '../core/diff/observed-index.ts';
import { assumeEmptyEngine, findObservationFault } from '../core/diff/partial-observation.ts';
import { listJoinedContainers } from '../core/diff/shared-mounts.ts';
import { isEngineUnaccepted, isSwarmUnavailable } from '../core/engine-availability.ts';
import { asFault, Fault } from '../core/fault.ts';
import type { EngineEvent, Observed } from '../core/state/observed.ts';
import { FLEET, formatStackId } from '../core/state/stack-id.ts';
import type { Reason } from '../core/status/condition.ts';
import { FAULT_REASONS } from '../core/status/fault-reason.ts';
import { listNodesInUse } from '../operations/nodes/nodes-in-use.ts';
import { findDormantHold } from '../operations/reconcile/dormant-stacks.ts';
import { getEvaluatedStack, type StackEvaluation } from '../operations/resolve/evaluated-stack.ts';
import { findInInventory } from '../state/inventory.ts';
import { findLastRestart } from '../state/live-runs.ts';
import { listUndeclaredInventory } from '../state/undeclared-stacks.ts';
import type { FleetStatus } from './fleet-status.ts';
import { HealthWatch } from './health-watch.ts';
import type { NodeScope } from './scope.ts';
import { reportStackOutages } from './stack-outage.ts';
import { SwarmMonitor } from './swarm-monitor.ts';
import { watchEngine } from './watch/engine.ts';

/** The container events that affect other containers that share its namespaces. */
const NAMESPACE_EVENTS = new Set(['start', 'die', 'destroy', 'rename'].map((action) => `container ${action}`));
/**
 * The image and network events that can change a diff, and the stream's own notices that events may have been missed.
 * Volume events cannot change a diff, because volumes are never repaired.
 */
const RESYNC_EVENTS =
  /^(network (destroy|connect|disconnect|create)|image (tag|untag|delete|load|pull|import)|container (connected|overflow|unreadable))/;
/**
 * While this many stacks of a node are queued or running, the resync that one of `RESYNC_EVENTS` asks for is put off.
 */
const MIN_BURST_STACKS = 8;
const BURST_CHECK_MS = 1_000;
/**
 * The longest time for which busy stacks put that resync off. Slow hooks or backups can keep a node busy for hours, and
 * the event may be the only sign of drift.
 */
const MAX_BURST_WAIT_MS = 60_000;

export interface NodeListener {
  /** Called when the node answers for the first time, and when an outage ends. */
  onReachable(): void;
  /** Called after every failure to reach the node. */
  onOutage(): void;
}

export class NodeMonitor {
  readonly swarm: SwarmMonitor;
  readonly health: HealthWatch;
  /** The stacks whose heal waits for the end of a container that belongs to no stack. */
  readonly awaitingExit = new Set<string>();
  readonly #scope: NodeScope;
  readonly #fleetStatus: FleetStatus;
  readonly #listener: NodeListener;
  #outage: Fault | null = null;
  /** The reason of the event that reported the outage. The outage of an unused `local` node is not reported. */
  #announced: Reason | null = null;
  #hasAnswered: boolean;
  #failures = 0;
  #isResyncDeferred = false;
  /** Aborted during an outage. */
  #lost = new AbortController();
  #eventStream = new AbortController();
  /** For each stack, the external containers whose namespaces it shares, as of the last resync. */
  #externalContainers: ReadonlyMap<string, readonly string[]> = new Map();

  #shared: { readonly index: ObservedIndex; readonly stacks: readonly string[] } | null = null;

  constructor(scope: NodeScope, fleetStatus: FleetStatus, listener: NodeListener) {
    this.#scope = scope;
    this.#fleetStatus = fleetStatus;
    this.#listener = listener;
    this.health = new HealthWatch(scope, () => this.#outage !== null);
    this.swarm = new SwarmMonitor(scope, (stack) => this.health.noteChange(stack));
    this.#hasAnswered = scope.isOnlyNode;
  }

  get isReachable(): boolean {
    return this.#hasAnswered && this.#outage === null;
  }

  get outage(): Fault | null {
    return this.#outage;
  }

  /** Aborts when the next outage begins, and is aborted during one. */
  get lost(): AbortSignal {
    return this.#lost.signal;
  }

  /** Follows the engine's events until the controller stops. */
  async watch(resync: (trigger: string) => Promise<void>): Promise<void> {
    const { deps, queue, revision, stop, node } = this.#scope;
    while (!stop.aborted) {
      this.#eventStream = new AbortController();
      await watchEngine(deps.engine, deps.clock, AbortSignal.any([stop, this.#eventStream.signal]), {
        onEvent: (project, eventType, container) => {
          if (container && NAMESPACE_EVENTS.has(eventType))
            for (const dependent of this.#listNamespaceDependents(container)) queue.hint(dependent, 'engine');
          if (eventType === 'container die') for (const stack of this.awaitingExit) queue.hint(stack, 'engine');
          const stack = formatStackId(project, node);
          if (project !== '' && container) this.health.noteEvent(stack, container);
          if (project !== '' && revision.isManaged(stack)) queue.hint(stack, 'engine');
          else if (project === '' && RESYNC_EVENTS.test(eventType)) void this.#resyncAfterBurst(resync, eventType);
        },
        onDisconnect: (error) => this.reportError(error),
        onConnect: () => void resync('engine connected'),
      });
    }
  }

  /**
   * Runs one resync for a burst of network and image events. Every deploy causes such events, so a resync for each
   * would evaluate the whole node once per deployed stack.
   */
  async #resyncAfterBurst(resync: (trigger: string) => Promise<void>, trigger: string): Promise<void> {
    const { deps, queue, node, stop } = this.#scope;
    if (this.#isResyncDeferred) return;
    this.#isResyncDeferred = true;
    const deadlineMs = deps.clock.nowMs() + MAX_BURST_WAIT_MS;
    const pause = (): Promise<void> => deps.clock.sleep(BURST_CHECK_MS, stop).catch(() => {});
    // Replacing a single container already causes several events.
    if (queue.countBusy(node) > 0) await pause();
    const isBurst = (): boolean => queue.countBusy(node) >= MIN_BURST_STACKS && deps.clock.nowMs() < deadlineMs;
    // Without a free worker, no repair that the resync finds could start.
    while ((isBurst() || !queue.hasCapacity(node)) && !stop.aborted) await pause();
    this.#isResyncDeferred = false;
    await resync(trigger);
  }

  /** An event stream whose packets are dropped never fails by itself, even after its node has rebooted. */
  reopenEventStream(): void {
    this.#eventStream.abort();
  }

  /** Inspects the containers of these stacks. A shutdown does not wait for the result. */
  observe(stacks: readonly string[]): Promise<ObservedIndex> {
    return raceAbort(this.#scope.ctx.observer.observe(stacks), this.#scope.stop);
  }

  /** Like `observe`, but may leave out other projects. The first evaluation of a new stack needs them all. */
  observeStacks(stacks: readonly string[]): Promise<ObservedIndex> {
    const { deps, ctx, stop } = this.#scope;
    const deployed = stacks.flatMap((stack) => deps.store.applied(stack)?.desired ?? []);
    return deployed.length < stacks.length
      ? this.observe(stacks)
      : raceAbort(ctx.observer.observeStacks(deployed), stop);
  }

  /** Returns null if the engine answers in time, and otherwise the error. */
  async probe(timeoutMs: number, signal: AbortSignal): Promise<Fault | null> {
    const { engine, clock } = this.#scope.deps;
    const call = new AbortController();
    try {
      if (await waitAtMost(clock, timeoutMs, raceAbort(engine.info(call.signal), signal))) return null;
      return new Fault('ENGINE_UNREACHABLE', `the Docker engine did not respond within ${timeoutMs / 1000} s`);
    } catch (error) {
      return asFault(error, 'ENGINE_UNREACHABLE');
    } finally {
      call.abort();
    }
  }

  trackExternalContainers(evaluations: readonly StackEvaluation[]): void {
    this.#externalContainers = new Map(
      evaluations.flatMap((evaluation): [string, readonly string[]][] => {
        const desired =
          getEvaluatedStack(evaluation)?.resolved.desired ?? this.#scope.deps.store.applied(evaluation.name)?.desired;
        const names = desired?.services.flatMap(listJoinedContainers) ?? [];
        return names.length === 0 ? [] : [[evaluation.name, names]];
      }),
    );
  }

  /**
   * Marks the node's stacks as Unknown. It does so on every failure, because a fetch may add stacks during the outage.
   */
  reportError(error: unknown): void {
    const { deps, ctx, revision, reporter, stop, node, isOnlyNode, owns } = this.#scope;
    if (stop.aborted) return;
    const fault = asFault(error, 'ENGINE_UNREACHABLE');
    if (isSwarmUnavailable(fault.code)) {
      this.#reportSwarmOutage(fault);
      return;
    }
    this.#outage = fault;
    this.#failures++;
    this.#lost.abort();
    const stacks = [...revision.listManagedStacks(node), ...this.#listAwaitingPrune()].filter(owns);
    // If the node has other managers, its Swarm stacks are not marked, because one of those managers may answer.
    // `SwarmMonitor` notices if none does.
    const canFailOver = deps.nodeConnections?.get(node)?.hasOtherManagers === true;
    reportStackOutages(
      this.#scope,
      canFailOver ? stacks.filter((name) => this.isUnobserved(name, { engineFault: fault })) : stacks,
      fault,
    );
    const reason = isEngineUnaccepted(fault.code) ? FAULT_REASONS[fault.code] : 'EngineUnreachable';
    const isNamed = isOnlyNode || fault.message.includes(`node ${node}`);
    const message = isNamed ? fault.message : `node ${node}: ${fault.message}`;
    if (stacks.length === 0 && !listNodesInUse(ctx).includes(node)) {
      this.#announced = null;
      this.#fleetStatus.setOutage(node, null);
    } else if (this.#announced !== reason) {
      this.#announced = reason;
      this.#fleetStatus.setOutage(node, { reason, message });
      reporter.emit(FLEET, 'error', reason, deps.redact(message));
    }
    this.#listener.onOutage();
  }

  /**
   * Returns the number of failures so far. Call this before observing the engine, and pass the result to `isOutdated`.
   */
  mark(): number {
    return this.#failures;
  }

  /**
   * Whether the node has failed since `mark` although the observation shows it as reachable. Only a new observation can
   * then tell if the node is back.
   */
  isOutdated({ engineFault, swarmFault }: Observed, mark: number): boolean {
    const deniesOutage = (this.#outage !== null && !engineFault) || (this.swarm.hasOutage && !swarmFault);
    return deniesOutage && this.#failures !== mark;
  }

  /** Reports the outage of the engine or of the Swarm that an observation shows, and the end of either. */
  reportObservation({ engineFault, swarmFault }: Observed): void {
    if (engineFault) this.reportError(engineFault);
    else this.#reportReachable();
    if (swarmFault) this.#reportSwarmOutage(swarmFault);
    else this.swarm.report(null);
  }

  /**
   * Lets the reconciles of `stacks` use the observation `index`, if the callback `start` starts them synchronously. All
   * later reconciles observe the engine themselves.
   */
  shareObservation(index: ObservedIndex, stacks: readonly string[], start: () => void): void {
    this.#shared = { index, stacks };
    try {
      start();
    } finally {
      this.#shared = null;
    }
  }

  /**
   * Observes the node for one stack. Returns null, and reports the outage, if the part that runs the stack cannot be
   * observed: the engine for a Compose stack, or the Swarm for a Swarm stack.
   */
  async observeStack(stack: string): Promise<ObservedIndex | null> {
    const shared = this.#shared?.stacks.includes(stack) ? this.#shared.index : null;
    if (shared && (findLastRestart(this.#scope.deps.store, stack)?.endedAtMs ?? -1) < shared.observed.atMs)
      return shared;
    try {
      const index = assumeEmptyEngine(await this.observeStacks([stack]));
      if (!this.isUnobserved(stack, index.observed)) return index;
      const { engineFault, swarmFault } = index.observed;
      this.reportError(engineFault ?? swarmFault);
    } catch (error) {
      this.reportUnobservable(error);
    }
    return null;
  }

  /**
   * Reports an outage of both the engine and its Swarm. Call this if the node could not be observed at all, not even
   * through another Swarm manager.
   */
  reportUnobservable(error: unknown): void {
    this.reportError(error);
    if (this.#scope.ctx.observer.usesSwarm() && !this.#scope.stop.aborted)
      this.#reportSwarmOutage(asFault(error, 'ENGINE_UNREACHABLE'));
  }

  /** Whether the fault concerns the stack: an engine fault for a Compose stack, or a Swarm fault for a Swarm stack. */
  isUnobserved(stack: string, faults: Pick<Observed, 'engineFault' | 'swarmFault'>): boolean {
    const { deps, revision } = this.#scope;
    if (!faults.engineFault && !faults.swarmFault) return false;
    const placements = [revision.snapshot?.fleet.stacks.get(stack), findInInventory(deps, stack)];
    return findObservationFault(faults, ...placements) !== null;
  }

  #reportSwarmOutage(swarmFault: Fault): void {
    const { revision, node, owns } = this.#scope;
    const stacks = [...revision.listManagedStacks(node), ...this.#listPrunable()].filter(
      (name) => owns(name) && this.isUnobserved(name, { swarmFault }),
    );
    this.#failures++;
    reportStackOutages(this.#scope, stacks, swarmFault);
    const fleet = revision.snapshot?.fleet;
    const isDormant =
      stacks.length > 0 && stacks.every((name) => fleet && findDormantHold(this.#scope.deps, fleet, name));
    this.swarm.report(swarmFault, { isQuiet: isDormant });
    this.#listener.onOutage();
  }

  /** A stack that git has dropped cannot be pruned during the outage, and must not go on showing Ready. */
  #listAwaitingPrune(): readonly string[] {
    return this.#scope.isOnlyNode ? [] : this.#listPrunable();
  }

  #listPrunable(): readonly string[] {
    const { deps, revision } = this.#scope;
    if (!revision.snapshot) return [];
    return listUndeclaredInventory(deps, revision.snapshot.fleet).flatMap(({ stack, prune }) => (prune ? [stack] : []));
  }

  #reportReachable(): void {
    const { reporter, node, isOnlyNode } = this.#scope;
    if (this.isReachable) return;
    if (this.#outage) this.#lost = new AbortController();
    this.#outage = null;
    this.#hasAnswered = true;
    if (this.#announced) {
      this.#announced = null;
      this.#fleetStatus.setOutage(node, null);
      const subject = isOnlyNode ? 'the engine' : `node ${node}`;
      reporter.emit(FLEET, 'info', 'EngineRecovered', `${subject} is reachable again`);
    }
    this.#listener.onReachable();
  }

  /** Lists the stacks that share a namespace of this container. A Compose file may refer to it by name or by ID. */
  #listNamespaceDependents({ id, names }: Pick<EngineEvent, 'id' | 'names'>): readonly string[] {
    const matches = (name: string): boolean => names.includes(name) || matchesContainerId(name, id);
    return [...this.#externalContainers].flatMap(([stack, containers]) => (containers.some(matches) ? [stack] : []));
  }
}
