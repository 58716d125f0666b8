// Reports the stacks of nodes that the settings lack. Their records are kept, so that adding the node again resumes them.
import { Fault } from '../core/fault.ts';
import { getNodeName } from '../core/state/stack-id.ts';
import { listInventory } from '../state/inventory.ts';
import { FLEET, type FleetStatus } from './fleet-status.ts';
import type { ControllerScope } from './scope.ts';
import { reportStackOutages } from './stack-outage.ts';

export class UnconfiguredNodes {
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
