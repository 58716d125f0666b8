// Guards a stack whose `runtime` changes. Compose and Swarm give its volumes the same names but do not see each other's
// containers, so the old runtime's containers must be gone first, and the new ones must run where the data is.

import type { ObservedIndex } from '../../core/diff/observed-index.ts';
import { listWorkloads } from '../../core/diff/workloads.ts';
import { Fault } from '../../core/fault.ts';
import type { LoadedStack } from '../../core/spec/loaded.ts';
import type { Desired } from '../../core/state/desired.ts';
import { DEFAULT_RUNTIME, type RuntimeKind } from '../../core/state/placement.ts';
import { cleanPath, formatLocation, isSameLocation } from '../../core/storage/location.ts';
import { isVolume } from '../../core/storage/record.ts';
import { listDefinedUses } from '../../core/storage/stack-uses.ts';
import type { Use } from '../../core/storage/uses.ts';
import { listConstraints, listEligibleNodes } from '../../core/swarm/constraints.ts';
import { requireSwarm } from '../../core/swarm/require-swarm.ts';
import { getHostname } from '../../core/swarm/service-report.ts';
import { findInInventory } from '../../state/inventory.ts';
import { toVolumeKey } from '../../state/scopes/volume.ts';
import type { Dependencies } from '../dependencies.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';
import { locateSwarmVolumes } from '../runtime/orphaned-volumes.ts';
import { findMissedData } from '../storage/predecessor.ts';
import { listAnonymousVolumes } from './node-data.ts';

const NAMES: Readonly<Record<RuntimeKind, string>> = { compose: 'Compose', swarm: 'Swarm' };

interface LostStorage {
  readonly problem: string;
  readonly cure: string;
}

const refuse = (stack: string, message: string, cure: string): Fault =>
  new Fault('RUNTIME_CHANGED', message, { data: { stack, cure } });

/** Throws RUNTIME_CHANGED while the stack exists under the other runtime. Its states cannot even be compared then. */
export async function assertSameRuntime(
  deps: Dependencies,
  { name, runtime }: LoadedStack,
  desired: Desired,
  index: ObservedIndex,
): Promise<void> {
  const record = findInInventory(deps, name);
  const { project } = desired;
  if (!record) {
    const other = listWorkloads(index, project).find((workload) => workload.runtime !== runtime);
    if (!other) return;
    const remove = other.runtime === 'swarm' ? `docker stack rm ${project}` : `docker compose -p ${project} down`;
    throw refuse(
      name,
      `stack ${name} is declared for ${NAMES[runtime]}, but ${other.kind} ${other.name} belongs to it under ${NAMES[other.runtime]}`,
      `to adopt what is running, set \`runtime: ${other.runtime}\`; to switch, run \`${remove}\` first, which keeps the volumes`,
    );
  }
  const deployed = record.runtime ?? DEFAULT_RUNTIME;
  if (deployed === runtime) return;
  const placed = deployed === 'swarm' ? locateSwarmVolumes(record, requireSwarm(index.observed)) : undefined;
  const lost = [
    ...(await listLostStorage(deps, desired, index, (volume) => placed?.get(volume))),
    ...listAnonymousVolumes(index, project).map((where) => ({
      problem: `the anonymous volume at ${where} would not be mounted again`,
      cure: `copy what you need from ${where} to a named volume`,
    })),
  ];
  const steps = [
    ...lost.map(({ cure }) => cure),
    `run \`windlass prune ${name}\`, which stops the stack and keeps its volumes; the next deploy then uses ${NAMES[runtime]}`,
  ];
  throw refuse(
    name,
    [
      `stack ${name} was deployed with ${NAMES[deployed]} and cannot change to ${NAMES[runtime]} in place`,
      ...lost.map(({ problem }) => problem),
    ].join('; '),
    `revert \`runtime\`; or, to switch: ${[...new Set(steps)].join('; then ')}`,
  );
}

/** Returns RUNTIME_CHANGED if a first deploy could miss the data that the stack left under the other runtime. */
export async function checkRuntimeData(
  deps: Dependencies,
  { name, applied, attempt, snapshot, resolved, index }: EvaluatedStack,
): Promise<Fault | null> {
  // A first deploy that has started was allowed before, and a stack that is restored brings its data.
  if (applied || attempt || snapshot.origin === 'archive') return null;
  const findOrphan = (volume: string) => deps.state.volume.orphaned.get(toVolumeKey(name, volume));
  const findNodes = (volume: string) => findOrphan(volume)?.swarmNodes;
  // While the node's engine is down, another Swarm manager can deploy the stack, but cannot show the volumes that
  // Compose left on that engine.
  const { engineFault } = index.observed;
  if (engineFault && resolved.desired.volumes.some((volume) => findOrphan(volume.name) && !findNodes(volume.name)))
    return engineFault;
  const lost = await listLostStorage(deps, resolved.desired, index, findNodes);
  if (lost.length === 0) return null;
  return refuse(
    name,
    `stack ${name} could start without its data: ${lost.map(({ problem }) => problem).join('; ')}`,
    `${[...new Set(lost.map(({ cure }) => cure))].join('; ')}; to start anyway, run \`windlass apply ${name} --without-data\``,
  );
}

/** `findNodes` returns the hosts on which a volume was used under Swarm, or undefined if it was not. */
async function listLostStorage(
  deps: Dependencies,
  desired: Desired,
  index: ObservedIndex,
  findNodes: (volume: string) => readonly string[] | undefined,
): Promise<readonly LostStorage[]> {
  const { stack, swarm } = desired;
  const recorded = deps.state.stack.storage.get(stack)?.uses ?? [];
  const lost: LostStorage[] = [];
  for (const use of listDefinedUses(desired, index)) {
    const seen = recorded.filter(({ location, container }) => container && isSameLocation(location, use.location));
    const hosts = swarm
      ? findComposeHost(desired, index, use, seen)
      : await findSwarmHosts(deps, index, use, seen, findNodes);
    if (!hosts) continue;
    const place = (swarmNode: string): Use => ({ ...use, location: { ...use.location, swarmNode } });
    const predecessor = { stack, uses: hosts.from.map(place), isSwarm: !swarm, node: { deps, index } };
    const [finding] = await findMissedData(predecessor, [place(hosts.to)], { guessesInPreview: true });
    if (!finding) continue;
    const [data, from] = [formatLocation(use.location), finding.use.location.swarmNode];
    lost.push(
      swarm
        ? {
            problem: `${data} is on ${from}, but Swarm may run service ${use.service} on another node`,
            cure: `add the placement constraint \`node.hostname == ${from}\` to service ${use.service}`,
          }
        : {
            problem: `the data of ${data} may be on ${from ? `Swarm node ${from}` : 'another Swarm node'}, where Compose on ${hosts.to} would not find it`,
            cure: `copy ${data} to ${hosts.to} while the stack is stopped`,
          },
    );
  }
  return [...new Map(lost.map((entry) => [entry.problem, entry])).values()];
}

/** Where the other runtime had a mount, and a host on which the new one may look for it. An unknown host is ''. */
type Hosts = { readonly from: readonly string[]; readonly to: string } | undefined;

function findComposeHost({ project, swarm }: Desired, index: ObservedIndex, use: Use, seen: readonly Use[]): Hosts {
  const volume = isVolume(use.location) ? index.volumes.get(use.location.name) : undefined;
  const wasUsed = volume
    ? volume.project === project && volume.key !== ''
    : seen.some(({ location }) => !location.swarmNode);
  const spec = swarm?.services.find(({ key }) => key === use.service)?.spec;
  // Content from git becomes a config, which every node gets.
  if (!wasUsed || !spec?.TaskTemplate.ContainerSpec.Mounts?.some(({ Target }) => cleanPath(Target) === use.target))
    return undefined;
  const observed = requireSwarm(index.observed);
  const other = listEligibleNodes(observed.nodes, listConstraints(spec)).find(({ ID }) => ID !== observed.localNodeId);
  if (!other || !observed.localNodeId) return undefined;
  return { from: [getHostname(observed, observed.localNodeId)], to: getHostname(observed, other.ID) };
}

async function findSwarmHosts(
  { engine }: Dependencies,
  { volumes }: ObservedIndex,
  { location }: Use,
  seen: readonly Use[],
  findNodes: (volume: string) => readonly string[] | undefined,
): Promise<Hosts> {
  const nodes = isVolume(location) ? findNodes(location.name) : seen.flatMap((use) => use.location.swarmNode ?? []);
  const from = nodes && isVolume(location) && !volumes.has(location.name) ? [...nodes, ''] : nodes;
  return from?.length ? { from, to: (await engine.info()).name } : undefined;
}
