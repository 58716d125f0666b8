// Watches the engine: queues the stacks that its events affect, and reports outages.
import { matchesContainerId } from '../core/diff/namespaces.ts';
import { listJoinedContainers } from '../core/diff/shared-mounts.ts';
import { asFault, type Fault } from '../core/fault.ts';
import type { EngineEvent } from '../core/state/observed.ts';
import { FAULT_REASONS } from '../core/status/fault-reason.ts';
import { isInInventory } from '../operations/lifecycle/inventory.ts';
import { getEvaluatedStack, type StackEvaluation } from '../operations/reconcile/evaluated-stack.ts';
import { FLEET, type FleetStatus } from './fleet-status.ts';
import type { ControllerScope } from './scope.ts';
import { watchEngine } from './watch/engine.ts';

/** The container events that affect other containers that share its namespaces. */
const NAMESPACE_EVENTS = new Set(['start', 'die', 'destroy', 'rename'].map((action) => `container ${action}`));
/**
 * The image and network events that can change a diff, and the stream's own notices that events may have been missed.
 * Volume events cannot change a diff, because volumes are never repaired.
 */
const RESYNC_EVENTS =
  /^(network (destroy|connect|disconnect|create)|image (tag|untag|delete|load|pull|import)|container (connected|overflow|unreadable))/;

export class NodeMonitor {
  readonly #scope: ControllerScope;
  readonly #fleetStatus: FleetStatus;
  #engineError: Fault | null = null;
  /** For each stack, the external containers whose namespaces it shares, as of the last resync. */
  #externalContainers: ReadonlyMap<string, readonly string[]> = new Map();

  constructor(scope: ControllerScope, fleetStatus: FleetStatus) {
    this.#scope = scope;
    this.#fleetStatus = fleetStatus;
  }

  get isReachable(): boolean {
    return this.#engineError === null;
  }

  /** Follows the engine's events until the controller stops. */
  watch(resync: (trigger: string) => Promise<void>): Promise<void> {
    const { deps, queue, revision, stop } = this.#scope;
    return watchEngine(deps.engine, deps.clock, stop, {
      onEvent: (project, eventType, container) => {
        if (container && NAMESPACE_EVENTS.has(eventType))
          for (const dependent of this.#listNamespaceDependents(container)) queue.hint(dependent, 'engine');
        if (project !== '' && revision.isManaged(project)) queue.hint(project, 'engine');
        else if (project === '' && RESYNC_EVENTS.test(eventType)) void resync(eventType);
      },
      onDisconnect: (error) => this.reportError(error),
      onConnect: () => void resync('engine connected'),
    });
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
   * Marks the declared stacks as Unknown. It does so on every failure, because a fetch may add stacks during the
   * outage.
   */
  reportError(error: unknown): void {
    if (this.#scope.stop.aborted) return;
    const fault = asFault(error, 'ENGINE_UNREACHABLE');
    const wasLost = this.#engineError !== null;
    this.#engineError ??= fault;
    const { stacks = new Map(), broken = new Map() } = this.#scope.revision.snapshot?.fleet ?? {};
    for (const name of [...stacks.keys(), ...broken.keys(), ...this.#scope.revision.listRequestStacks()])
      if (!this.#isOutageReported(name, fault))
        this.#scope.reporter.updateStatus(name, null, { kind: 'unknown', fault });
    this.#fleetStatus.setEngineError(this.#engineError);
    if (!wasLost)
      this.#scope.reporter.emit(FLEET, 'error', 'EngineUnreachable', this.#scope.deps.redact(fault.message));
  }

  /** Call this after a successful observation. It ends an outage, if there is one. */
  reportReachable(): void {
    if (this.isReachable) return;
    this.#engineError = null;
    this.#fleetStatus.setEngineError(this.#engineError);
    this.#scope.reporter.emit(FLEET, 'info', 'EngineRecovered', 'the engine is reachable again');
  }

  /**
   * Whether the outage needs no status update: it is already reported, or the stack is invalid and was never deployed.
   */
  #isOutageReported(name: string, fault: Fault): boolean {
    const { store } = this.#scope.deps;
    if (this.#scope.revision.snapshot?.fleet.broken.has(name) && !isInInventory(this.#scope.deps, name)) return true;
    const ready = store.conditions(name).find((condition) => condition.type === 'Ready');
    return (
      ready?.status === 'Unknown' &&
      ready.reason === FAULT_REASONS[fault.code] &&
      ready.revision === this.#scope.revision.snapshot?.revision.commit
    );
  }

  /** Lists the stacks that share a namespace of this container. A Compose file may refer to it by name or by ID. */
  #listNamespaceDependents({ id, names }: Pick<EngineEvent, 'id' | 'names'>): readonly string[] {
    const matches = (name: string): boolean => names.includes(name) || matchesContainerId(name, id);
    return [...this.#externalContainers].flatMap(([stack, containers]) => (containers.some(matches) ? [stack] : []));
  }
}
