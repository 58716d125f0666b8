// Holds the controllers of all nodes, and routes fleet-wide work to them.
import { waitAtMost } from '../core/async/race.ts';
import { isEngineUnavailable } from '../core/engine-availability.ts';
import { Fault } from '../core/fault.ts';
import { FLEET, getNodeName } from '../core/state/stack-id.ts';
import { closeAbandonedRuns } from '../operations/guards/interrupted-runs.ts';
import { listInventory } from '../state/inventory.ts';
import { isLocked } from '../state/leases.ts';
import { listUndeclaredInventory } from '../state/undeclared-stacks.ts';
import type { FleetStatus } from './fleet-status.ts';
import { NodeController, type NodeControllerParts } from './node-controller.ts';
import type { ReconcileResult } from './queue.ts';
import type { ControllerScope, NodeStates } from './scope.ts';
import { reportStackOutages } from './stack-outage.ts';

/** How long the fetch loop waits for the nodes, if there are several. Slower work continues in the background. */
const NODE_WAIT_MS = 1_000;

export class Nodes implements NodeStates {
  readonly all: readonly NodeController[];
  readonly #scope: ControllerScope;
  readonly #unconfigured: UnconfiguredNodes;

  constructor(scope: ControllerScope, shared: Omit<NodeControllerParts, 'isRecovering' | 'onInstalled'>) {
    this.#scope = scope;
    const parts: NodeControllerParts = {
      ...shared,
      isRecovering: (stack) => this.isRecovering(stack),
      onInstalled: (stack) => this.#pruneFormerCopies(stack),
    };
    this.all = scope.ctx.nodeNames.map((node) => new NodeController(scope, node, parts));
    this.#unconfigured = new UnconfiguredNodes(scope, shared.fleetStatus);
  }

  find(node: string): NodeController | undefined {
    return this.all.find(({ scope }) => scope.node === node);
  }

  isReachable(node: string): boolean {
    return this.find(node)?.monitor.isReachable ?? false;
  }

  /** A Swarm stack is also reachable through another manager. */
  isStackReachable(stack: string): boolean {
    const { store, nodeConnections } = this.#scope.deps;
    const node = getNodeName(stack);
    const monitor = this.find(node)?.monitor;
    if (!monitor?.outage) return this.isReachable(node);
    const canFailOver = nodeConnections?.get(node)?.hasOtherManagers === true;
    return canFailOver && !monitor.swarm.hasOutage && store.applied(stack)?.runtime === 'swarm';
  }

  hasOutage(node: string): boolean {
    const code = this.find(node)?.monitor.outage?.code ?? '';
    return isEngineUnavailable(code) || code === 'ENGINE_TIMEOUT';
  }

  isRecovering(stack: string): boolean {
    return this.find(getNodeName(stack))?.recovery.isRecovering(stack) ?? false;
  }

  async reconcile(stack: string, triggers: ReadonlySet<string>): Promise<ReconcileResult> {
    // A resync reports the stacks of a node that is not configured.
    return this.find(getNodeName(stack))?.reconcile(stack, triggers) ?? { kind: 'done' };
  }

  /** Starts a resync on every node. If there are several, it waits only briefly, and not for one that lags behind. */
  async resync(trigger: string): Promise<void> {
    const awaited: Promise<void>[] = [];
    for (const { scope, monitor, resync } of this.all) {
      const isLagging = !scope.isOnlyNode && (monitor.outage !== null || resync.isRunning);
      // The outage is reported again here, because the resync may hang, and a stack that was pushed during the outage
      // needs a status.
      if (isLagging && monitor.outage) monitor.reportError(monitor.outage);
      const running = resync.run(trigger);
      if (!isLagging) awaited.push(running);
    }
    this.#unconfigured.report();
    await this.#waitBriefly(awaited);
  }

  /** A host file may be on a node, so this waits only as long as `resync` does. */
  async reconcileHostChanges(): Promise<void> {
    await this.#waitBriefly(this.all.map((node) => node.reconcileHostChanges()));
  }

  async #waitBriefly(work: readonly Promise<void>[]): Promise<void> {
    if (this.all.length === 1) await Promise.all(work);
    else await waitAtMost(this.#scope.deps.clock, NODE_WAIT_MS, Promise.all(work));
  }

  /** Marks the runs of crashed processes as interrupted, and lets each node finish their work. */
  recoverInterruptedWork(): void {
    const { deps, reporter } = this.#scope;
    try {
      closeAbandonedRuns(deps, (stack) => isLocked(deps, stack) || this.isRecovering(stack));
    } catch (error) {
      reporter.logInternalError('recovering interrupted work', error);
    }
    for (const { recovery } of this.all) recovery.recoverInterruptedWork();
  }

  endWaitForSource(): void {
    for (const { recovery } of this.all) recovery.endWaitForSource();
  }

  /**
   * Resyncs the other nodes that have a stack to prune, once `installed` is deployed. A stack whose node changed keeps
   * running on the old node until it is deployed on the new one.
   */
  #pruneFormerCopies(installed: string): void {
    const { deps, revision } = this.#scope;
    if (this.all.length === 1 || !revision.snapshot) return;
    const removed = listUndeclaredInventory(deps, revision.snapshot.fleet).filter(({ prune }) => prune);
    for (const node of new Set(removed.map(({ stack }) => getNodeName(stack))))
      if (node !== getNodeName(installed)) void this.find(node)?.resync.run(`${installed} is deployed`);
  }
}

/**
 * Reports the stacks of nodes that the settings lack. Their records are kept, so that adding the node again resumes
 * them.
 */
class UnconfiguredNodes {
  readonly #scope: ControllerScope;
  readonly #fleetStatus: FleetStatus;
  #reported: ReadonlySet<string> = new Set();

  constructor(scope: ControllerScope, fleetStatus: FleetStatus) {
    this.#scope = scope;
    this.#fleetStatus = fleetStatus;
  }

  report(): void {
    const { deps, ctx, revision, reporter } = this.#scope;
    if (!revision.snapshot) return;
    const { nodeNames } = ctx;
    const { fleet, revision: accepted } = revision.snapshot;
    const deployed = new Set(listInventory(deps).map(({ stack }) => stack));
    const stacks = [...new Set([...fleet.stacks.keys(), ...fleet.broken.keys(), ...deployed])];
    const byNode = Map.groupBy(
      stacks.filter((stack) => !nodeNames.includes(getNodeName(stack))),
      getNodeName,
    );
    for (const node of this.#reported) if (!byNode.has(node)) this.#fleetStatus.setOutage(node, null);
    for (const [node, names] of byNode) {
      const fault = new Fault('NODE_UNKNOWN', `node ${node} is not configured; add it to \`nodes\` in windlass.yaml`);
      reportStackOutages(this.#scope, names, fault);
      for (const name of names) {
        const diagnostics = fleet.broken.get(name);
        if (diagnostics && !deployed.has(name))
          reporter.updateStatus(name, null, { kind: 'invalid', diagnostics }, accepted.commit);
      }
      if (this.#reported.has(node)) continue;
      this.#fleetStatus.setOutage(node, { reason: 'EngineUnreachable', message: fault.message });
      reporter.emit(FLEET, 'error', 'EngineUnreachable', fault.message);
    }
    this.#reported = new Set(byNode.keys());
  }
}
