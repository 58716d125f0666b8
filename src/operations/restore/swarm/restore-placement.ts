// Chooses the node for each volume and host folder that a restore writes, and keeps the restored services on it.

import { listVolumesToCreate } from '../../../core/archive/archived-volumes.ts';
import type { Manifest } from '../../../core/archive/manifest.ts';
import { Fault } from '../../../core/fault.ts';
import { isWithin } from '../../../core/paths.ts';
import type { Desired } from '../../../core/state/desired.ts';
import { getNodeName, getProjectName } from '../../../core/state/stack-id.ts';
import {
  findPinnedNode,
  getHostname,
  listConstraints,
  listEligibleNodes,
  toNodeConstraint,
} from '../../../core/swarm/constraints.ts';
import type { SwarmNode } from '../../../core/swarm/objects.ts';
import { listStackServices } from '../../../core/swarm/stack-objects.ts';
import {
  describeData,
  formatNodes,
  isHostPath,
  isSchedulable,
  mountsVolume,
  toFolderKey,
} from '../../../core/swarm/volume-placement.ts';
import type { VolumeNode } from '../../../state/records/restore-plan.ts';
import { resolveRealPath } from '../../backup/capture/host-roots.ts';
import type { OperationContext } from '../../context.ts';
import { InvalidStack } from '../../resolve/invalid-stack.ts';
import { createMissingNodeFault } from '../../runtime/swarm/cluster-nodes.ts';
import { type LocatedVolumes, locateVolumes } from '../../runtime/swarm/locate-volumes.ts';
import { readCurrentFleet } from '../../source/current-fleet.ts';
import { isPathPayload, toTreePath } from '../plan/archived-paths.ts';

type ArchivedService = NonNullable<Manifest['swarm']>['services'][number];

export interface RestorePlacement {
  readonly volumeNodes: readonly VolumeNode[];
  /** Replaces the constraints of the archived services that could otherwise start elsewhere. */
  readonly constraints: Readonly<Record<string, readonly string[]>>;
  /** Whether the target has services in the cluster. */
  readonly hasServices: boolean;
  readonly lines: readonly string[];
}

const refuse = (volume: string, cause: string, why: string): Fault =>
  new Fault('VOLUME_AMBIGUOUS', `cannot restore ${describeData(volume)}: ${why}`, { data: { volume, cause } });

/** Volumes that one service mounts together must be on one node. */
function groupVolumes(keys: readonly string[], services: readonly ArchivedService[]): readonly (readonly string[])[] {
  let groups = keys.map((key) => [key]);
  for (const { volumes } of services) {
    const joined = groups.filter((group) => group.some((key) => volumes.includes(key)));
    if (joined.length > 1) groups = [...groups.filter((group) => !joined.includes(group)), joined.flat()];
  }
  return groups;
}

/**
 * Resolves the first of `stacks` that git declares for this node, or returns null. A restore under a new name, which
 * git does not declare, thus follows the placement constraints of the original stack.
 */
async function resolveDeclared(
  ctx: OperationContext,
  stacks: readonly string[],
  signal: AbortSignal,
): Promise<Desired | null> {
  try {
    const snapshot = await readCurrentFleet(ctx);
    const [stack] = stacks.flatMap((id) => (getNodeName(id) === ctx.node.name && snapshot?.fleet.stacks.get(id)) || []);
    return snapshot && stack ? (await ctx.resolver.resolve(stack, snapshot, signal)).desired : null;
  } catch (error) {
    // A restore must not depend on a valid fleet, or on secrets that it has yet to bring back.
    if (signal.aborted || !(error instanceof Fault || error instanceof InvalidStack)) throw error;
    return null;
  }
}

function listDeclaredConstraints(desired: Desired | null, keys: readonly string[]): readonly string[] | null {
  const names = (desired?.volumes ?? []).filter(({ key }) => keys.includes(key)).map(({ name }) => name);
  names.push(...keys.filter(isHostPath));
  const users = desired?.swarm?.services.filter(({ spec }) => names.some((n) => mountsVolume(spec.TaskTemplate, n)));
  return users?.length ? users.flatMap(({ spec }) => listConstraints(spec)) : null;
}

/** Returns the node of the live volumes, or null if the target has none of them. */
function findLiveNode({ volumes }: LocatedVolumes, names: readonly string[]): SwarmNode | null {
  const nodes = new Set<SwarmNode>();
  for (const name of names) {
    const location = volumes.get(name);
    if (location === undefined) continue;
    if (location instanceof Fault) throw location;
    // Restored data is staged in a local volume, so even the users of shared storage must stay on one node.
    if (location.isShared)
      throw refuse(name, 'not-pinned', `no constraint pins its services to ${getHostname(location.swarmNode)}`);
    nodes.add(location.swarmNode);
  }
  if (nodes.size > 1)
    throw refuse(
      names[0]!,
      'several-nodes',
      `its archived service also mounts a volume that is now on another node: ${formatNodes([...nodes])}`,
    );
  return [...nodes][0] ?? null;
}

/** Prefers a node that is configured and can run tasks, and among those the one that the archive came from. */
function chooseNode(
  { swarm, engines }: LocatedVolumes,
  key: string,
  constraints: readonly string[],
  archivedHost: string | undefined,
): SwarmNode {
  const eligible = listEligibleNodes(swarm.nodes, constraints);
  const rank = (node: SwarmNode): number =>
    (engines.contexts.has(node.ID) ? 0 : 4) +
    (isSchedulable(node) ? 0 : 2) +
    (getHostname(node) === archivedHost ? 0 : 1);
  const [node] = eligible.toSorted((a, b) => rank(a) - rank(b) || a.ID.localeCompare(b.ID));
  if (!node) throw refuse(key, 'no-node', `no node meets the constraints ${[...new Set(constraints)].join(', ')}`);
  return node;
}

/**
 * Chooses the node for each restored volume and folder, without changing anything. The node of the live data comes
 * first, then the placement constraints in git, then those in the archive.
 */
export async function planRestorePlacement(
  ctx: OperationContext,
  manifest: Manifest,
  target: string,
  signal: AbortSignal,
): Promise<RestorePlacement> {
  const paths = manifest.payloads.filter(isPathPayload).map((payload) => toFolderKey(toTreePath(payload)));
  const project = getProjectName(target);
  const live = ctx.deps.store.applied(target)?.desired;
  const located = await locateVolumes(ctx, live ?? { project }, signal);
  const { swarm, engines } = located;
  const { services = [], nodes = {} } = manifest.swarm ?? {};
  const archived = listVolumesToCreate(manifest);
  const listNames = (key: string): readonly string[] => [
    ...new Set([
      `${project}_${key}`,
      ...[...archived, ...(live?.volumes ?? [])].filter((volume) => volume.key === key).map(({ name }) => name),
    ]),
  ];
  const listMounted = (key: string): readonly string[] =>
    isHostPath(key) ? [...located.volumes.keys()].filter((name) => toFolderKey(name) === key) : listNames(key);
  const volumeNodes: VolumeNode[] = [];
  const constraints: Record<string, readonly string[]> = {};
  const lines: string[] = [];
  let declared: Promise<Desired | null> | undefined;
  for (const keys of groupVolumes([...archived.map(({ key }) => key), ...paths], services)) {
    const [first = ''] = keys;
    const users = services.filter(({ volumes }) => volumes.some((key) => keys.includes(key)));
    let swarmNode = findLiveNode(located, keys.flatMap(listMounted));
    if (!swarmNode) {
      declared ??= resolveDeclared(ctx, [target, manifest.stack], signal);
      const wanted = listDeclaredConstraints(await declared, keys) ?? users.flatMap((user) => user.constraints ?? []);
      swarmNode = chooseNode(located, first, wanted, nodes[first]);
    }
    const { ID } = swarmNode;
    const hostname = getHostname(swarmNode);
    const holder = engines.contexts.get(ID);
    if (!holder) throw createMissingNodeFault(swarm, engines, ID, `is to hold ${describeData(first)}`);
    if (!isSchedulable(swarmNode)) throw refuse(first, 'no-node', `Swarm node ${hostname} is down, paused or drained`);
    for (const key of keys) {
      const names = isHostPath(key) ? [...new Set([key, await resolveRealPath(holder.deps, key)])] : listNames(key);
      // Refuse overlapping paths on different nodes, because a folder's node is later looked up by its path alone.
      const isNested = (other: string): boolean => names.some((name) => isWithin(name, other) || isWithin(other, name));
      const rival =
        isHostPath(key) && volumeNodes.find((other) => other.swarmNodeId !== ID && other.names.some(isNested));
      if (rival) throw refuse(key, 'several-nodes', `its path overlaps that of ${rival.key} on node ${rival.node}`);
      volumeNodes.push({ key, names, node: holder.node.name, swarmNodeId: ID });
      lines.push(`${describeData(key)} is restored on node ${holder.node.name} (Swarm node ${hostname})`);
    }
    for (const user of users) {
      if (user.constraints && findPinnedNode(swarm.nodes, user.constraints) === swarmNode) continue;
      constraints[user.name] = [toNodeConstraint(ID)];
      lines.push(`service ${user.name} is pinned to ${hostname} until the stack follows git`);
    }
  }
  const hasServices = listStackServices(swarm, project).length > 0;
  return { volumeNodes, constraints, hasServices, lines };
}
