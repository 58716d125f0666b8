// Finds the node with the data of each Swarm service that gets a new task, and that no constraint ties to one node.
// Swarm may place each new task on another node, where it creates an empty volume of the same name.
import type { Change } from '../../core/diff/change.ts';
import { ignoreFault } from '../../core/fault.ts';
import type { Desired } from '../../core/state/desired.ts';
import { isExpendable } from '../../core/storage/expendable.ts';
import { isAnonymous, readBacking, type VolumeLocation } from '../../core/storage/location.ts';
import { listDefinedUses, listObservedUses } from '../../core/storage/stack-uses.ts';
import type { Use } from '../../core/storage/uses.ts';
import { getHostname, listConstraints, listEligibleNodes } from '../../core/swarm/constraints.ts';
import type { ObservedSwarm, ServiceSpec, SwarmNode } from '../../core/swarm/objects.ts';
import { findService, isOnReadyNode, listLiveTasks } from '../../core/swarm/stack-objects.ts';
import { getDataNodeId } from '../../core/swarm/stopped.ts';
import {
  classifyVolume,
  getDriverConfig,
  isSchedulable,
  listVolumeMounts,
  mountsVolume,
} from '../../core/swarm/volume-placement.ts';
import type { Dependencies } from '../dependencies.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';
import { NODE_TIMEOUT_MS } from './identify-storage.ts';
import { holdsData, inspectLocation } from './inspect-location.ts';
import { isRestoring, replacesTasks } from './review-deploy.ts';
import { findDependencies } from './swarm-nodes.ts';

/** A service that gets a new task, which Swarm could place on several nodes. */
export interface FreeService {
  readonly key: string;
  readonly spec: ServiceSpec;
  readonly live: ServiceSpec | undefined;
  readonly eligible: readonly SwarmNode[];
  /** The node of the task that runs now. */
  readonly runningOn: SwarmNode | undefined;
  /** The node on which Windlass has scaled the service to 0. */
  readonly stoppedOn: SwarmNode | undefined;
}

export interface UnpinnedData {
  readonly service: FreeService;
  readonly node: SwarmNode;
  readonly location: VolumeLocation;
  /** False for an external volume that cannot be looked at, because that may be a network share. */
  readonly isLocal: boolean;
  readonly isFilled: boolean;
}

/** Returns the ID of the node on which each service must start, by the service's name in the Swarm. */
export async function findDataNodes(
  deps: Dependencies,
  evaluated: EvaluatedStack,
): Promise<ReadonlyMap<string, string>> {
  const found = await findUnpinnedData(deps, evaluated, ({ eligible }, known) =>
    (known ? [known] : eligible).filter(isSchedulable),
  );
  return new Map(found.map(({ service, node }) => [service.spec.Name, node.ID]));
}

/** Lists the deployed services with a local data volume that Swarm could place on several nodes. */
export const listUnpinnedServices = (desired: Desired, { nodes }: ObservedSwarm): readonly string[] =>
  (desired.swarm?.services ?? [])
    .filter(({ spec }) => countReplicas(spec) === 1)
    .filter(({ spec }) => listEligibleNodes(nodes, listConstraints(spec)).filter(isSchedulable).length > 1)
    .flatMap((service) => (listDataVolumes(desired, service).length > 0 ? service.key : []));

/** `selectNodes` chooses the nodes to look at. `known` is the node on which the stack is known to use the volume. */
export async function findUnpinnedData(
  deps: Dependencies,
  evaluated: EvaluatedStack,
  selectNodes: (service: FreeService, known: SwarmNode | undefined) => readonly SwarmNode[],
): Promise<readonly UnpinnedData[]> {
  const { stack, index, resolved, diff } = evaluated;
  const { swarm } = index.observed;
  if (!swarm || !resolved.desired.swarm || resolved.desired.sandbox || isRestoring(deps, evaluated)) return [];
  if (stack.onDataLeft === 'warn' || stack.onDataLeft === 'allow') return [];
  const findData = async (service: FreeService): Promise<UnpinnedData | []> => {
    for (const volume of listDataVolumes(resolved.desired, service)) {
      const known = findKnownNode(deps, evaluated, service, volume.name);
      // Constraints that exclude the node are judged by the rule for data that is left behind.
      if (known && !service.eligible.includes(known)) continue;
      for (const node of selectNodes(service, known)) {
        if (!service.eligible.some((other) => other !== node && isSchedulable(other))) continue;
        const data = await inspectVolume(deps, evaluated, swarm, volume, node);
        if (data && (known || data.isFilled)) return { ...data, service, node };
      }
    }
    return [];
  };
  const services = diff.changes.flatMap((change) => toFreeService(evaluated, swarm, change) ?? []);
  return (await Promise.all(services.map(findData))).flat();
}

const countReplicas = ({ Mode }: ServiceSpec): number =>
  Mode?.Replicated ? (Mode.Replicated.Replicas ?? 1) : Infinity;

function toFreeService({ resolved }: EvaluatedStack, swarm: ObservedSwarm, change: Change): FreeService | null {
  const { desired } = resolved;
  const key = change.service;
  const spec = desired.swarm?.services.find((service) => service.key === key)?.spec;
  const live = findService(swarm, desired.project, key);
  // Several replicas, like those of a global service, have no single node.
  if (!spec || countReplicas(spec) !== 1 || (live && countReplicas(live.Spec) > 1)) return null;
  const eligible = listEligibleNodes(swarm.nodes, listConstraints(spec));
  const task = (live ? listLiveTasks(swarm, live) : []).find(
    (candidate) => candidate.Status.State === 'running' && isOnReadyNode(swarm, candidate),
  );
  // Swarm keeps a running task whose node meets the new constraints.
  const fields = change.fields.filter(({ path }) => !task || !path.startsWith('deploy.placement.constraints'));
  const startsTask =
    change.repair !== 'update' || (live && countReplicas(live.Spec) === 0) || replacesTasks({ ...change, fields });
  if (eligible.length < 2 || !startsTask) return null;
  const findNode = (id: string | undefined): SwarmNode | undefined => swarm.nodes.find(({ ID }) => ID === id);
  return {
    key,
    spec,
    live: live?.Spec,
    eligible,
    runningOn: findNode(task?.NodeID),
    stoppedOn: findNode(live && getDataNodeId(live.Spec)),
  };
}

/** A volume with a folder behind it is left out, because nodes often mount one network file system at the same path. */
function listDataVolumes(desired: Desired, { key, spec }: Pick<FreeService, 'key' | 'spec'>): VolumeLocation[] {
  const local = listVolumeMounts(spec.TaskTemplate).filter(
    (mount) => classifyVolume(mount) === 'local' && !readBacking('local', getDriverConfig(mount).Options)?.device,
  );
  return listDefinedUses(desired).flatMap((use) => {
    const { location } = use;
    if (use.service !== key || !use.isWritable || location.kind !== 'volume' || isAnonymous(location)) return [];
    return local.some(({ Source }) => Source === location.name) && !isExpendable(desired, use) ? location : [];
  });
}

export const isVolumeNamed = ({ location }: Pick<Use, 'location'>, name: string): boolean =>
  location.kind === 'volume' && location.name === name;

/** The crashing tasks of a failed deploy may have wandered, so the record of the last good state then counts first. */
function findKnownNode(
  { state }: Dependencies,
  { name, index, resolved, attempt }: EvaluatedStack,
  { key, live, runningOn, stoppedOn }: FreeService,
  volume: string,
): SwarmNode | undefined {
  const nodes = listEligibleNodes(index.observed.swarm?.nodes ?? [], []);
  const findNode = (uses: readonly Use[]): SwarmNode | undefined => {
    const placed = uses.filter((use) => isVolumeNamed(use, volume) && use.location.swarmNode !== undefined);
    // A deploy records the mounts that it observes ahead of those that were recorded before.
    const use = placed.findLast(({ service }) => service === key) ?? placed.at(-1);
    return nodes.find((node) => getHostname(node) === use?.location.swarmNode);
  };
  const recorded = findNode(state.stack.storage.get(name)?.uses ?? []);
  if (attempt?.touched && recorded && isSchedulable(recorded) && !stoppedOn) return recorded;
  // A volume that is new to the service has its data where another service has used it.
  const own = live && mountsVolume(live.TaskTemplate, volume) ? (runningOn ?? stoppedOn) : undefined;
  return own ?? recorded ?? findNode(listObservedUses(resolved.desired, index));
}

/** Returns null if the volume holds no data on that node, or is the same on every node. */
async function inspectVolume(
  deps: Dependencies,
  { name, resolved }: EvaluatedStack,
  swarm: ObservedSwarm,
  volume: VolumeLocation,
  node: SwarmNode,
): Promise<Omit<UnpinnedData, 'service' | 'node'> | null> {
  const holder = await findDependencies(deps, swarm, node);
  const location = { ...volume, swarmNode: getHostname(node) };
  const contents = await inspectLocation(holder, location, { stack: name, guessesInPreview: true });
  if (!holdsData(contents)) return null;
  const data = { location, isLocal: true, isFilled: contents.state === 'filled' };
  if (!resolved.desired.volumes.some((other) => other.name === volume.name && other.external)) return data;
  // Only the node knows the driver of an external volume.
  const signal = AbortSignal.timeout(NODE_TIMEOUT_MS);
  const facts = await holder?.payloads?.inspectVolume(volume.name, signal).catch(ignoreFault);
  if (!facts) return { ...data, isLocal: false };
  const backing = facts.driver === 'local' ? readBacking(facts.driver, facts.driverOpts) : null;
  return backing && !backing.share && !backing.device ? data : null;
}
