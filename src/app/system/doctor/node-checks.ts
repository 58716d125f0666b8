// Checks the engine of each node in use. The nodes are contacted in parallel, so several that are down cost only one
// timeout.

import { plural } from '../../../core/plural.ts';
import type { LoadedFleet } from '../../../core/spec/loaded.ts';
import { describeUnencrypted } from '../../../core/spec/unencrypted-node.ts';
import { LOCAL_NODE } from '../../../core/state/placement.ts';
import { getNodeName } from '../../../core/state/stack-id.ts';
import { getHostname } from '../../../core/swarm/service-report.ts';
import type { OperationContext } from '../../../operations/context.ts';
import { listNodesInUse } from '../../../operations/nodes/nodes-in-use.ts';
import { readCurrentFleet } from '../../../operations/source/current-fleet.ts';
import { listUnpinnedServices } from '../../../operations/storage/data-nodes.ts';
import { type CheckResult, toFailedCheck, toPass, toWarning } from './check-result.ts';

export async function checkNodes(ctx: OperationContext, signal: AbortSignal): Promise<readonly CheckResult[]> {
  // The fleet shows whether `local` and a Swarm are needed. The `source` check reports an unreadable one.
  const snapshot = await readCurrentFleet(ctx).catch(() => null);
  const nodes = listNodesInUse(ctx, snapshot?.fleet);
  const managers = nodes.filter((node) => ctx.nodeNames.includes(node) && ctx.forNode(node).observer.usesSwarm());
  const results = await Promise.all([
    ...nodes.map((node) => checkNode(ctx, node, signal)),
    ...managers.map((node) => checkSwarm(ctx.forNode(node), node === LOCAL_NODE ? 'swarm' : `swarm ${node}`)),
    ...managers.map((node) => checkPlacement(ctx.forNode(node), snapshot?.fleet)),
  ]);
  return results.flat();
}

/** Names the services whose next update is held for lack of a constraint. `checkSwarm` reports a Swarm that is down. */
async function checkPlacement(ctx: OperationContext, fleet: LoadedFleet | undefined): Promise<readonly CheckResult[]> {
  const swarm = await ctx.observer.observeSwarm().catch(() => null);
  const help =
    'add a constraint that only the node with its data meets, such as `node.hostname == NAME`, to `deploy.placement.constraints`';
  return [...(fleet?.stacks.values() ?? [])].flatMap(({ name, onDataLeft }) => {
    const desired = getNodeName(name) === ctx.node.name && ctx.deps.store.applied(name)?.desired;
    if (!swarm || !desired || onDataLeft === 'warn' || onDataLeft === 'allow') return [];
    return listUnpinnedServices(desired, swarm).map((service) =>
      toWarning('placement', `${name}: ${service} has a local volume, but Swarm may run it on several nodes`, help),
    );
  });
}

async function checkNode(ctx: OperationContext, node: string, signal: AbortSignal): Promise<CheckResult> {
  const check = node === LOCAL_NODE ? 'engine' : `node ${node}`;
  try {
    const info = await ctx.forNode(node).deps.engine.info(signal);
    const says = `${info.version} (API ${info.apiVersion}) ${info.name}`;
    if (!ctx.deps.nodeConnections?.get(node)?.isUnencrypted) return toPass(check, says);
    const help = `use an ssh:// address, or set nodes.${node}.tlsDirectory`;
    return toWarning(check, `${says}; ${describeUnencrypted(node)}`, help);
  } catch (error) {
    return toFailedCheck(check, error, '');
  }
}

/** A node that is down is only a warning, because Swarm reschedules its tasks. */
async function checkSwarm(ctx: OperationContext, check: string): Promise<CheckResult> {
  try {
    const swarm = await ctx.observer.observeSwarm();
    const managers = swarm.nodes.filter(({ Spec }) => Spec.Role === 'manager');
    const down = swarm.nodes
      .filter(({ Status, ManagerStatus }) => Status.State !== 'ready' || ManagerStatus?.Reachability === 'unreachable')
      .map(({ ID }) => getHostname(swarm, ID));
    const says = `${plural(swarm.nodes.length, 'node')}, ${plural(managers.length, 'manager')}`;
    if (down.length === 0) return toPass(check, says);
    const help = 'bring those nodes back, or remove them with `docker node rm`';
    return toWarning(check, `${says}; down: ${down.join(', ')}`, help);
  } catch (error) {
    return toFailedCheck(check, error, '');
  }
}
