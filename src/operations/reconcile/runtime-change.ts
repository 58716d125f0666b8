// Guards a stack whose `runtime` changes. Compose and Swarm give its volumes the same names but do not see each other's
// containers, so the old copy must be gone first, and the new one must run where the data is.
import type { ObservedIndex } from '../../core/diff/observed-index.ts';
import { listWorkloads } from '../../core/diff/workloads.ts';
import { Fault } from '../../core/fault.ts';
import type { LoadedStack } from '../../core/spec/loaded.ts';
import type { Desired } from '../../core/state/desired.ts';
import { DEFAULT_RUNTIME, type RuntimeKind } from '../../core/state/placement.ts';
import { listEligibleNodes } from '../../core/swarm/constraints.ts';
import { requireSwarm } from '../../core/swarm/require-swarm.ts';
import { getHostname } from '../../core/swarm/service-report.ts';
import { findInInventory } from '../../state/inventory.ts';
import { toVolumeKey } from '../../state/scopes/volume.ts';
import type { Dependencies } from '../dependencies.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';
import { locateSwarmVolumes } from '../runtime/orphaned-volumes.ts';
import { listAnonymousVolumes } from './node-data.ts';

const NAMES: Readonly<Record<RuntimeKind, string>> = { compose: 'Compose', swarm: 'Swarm' };

interface LostVolume {
  readonly problem: string;
  readonly remedy: string;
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
    ...(await listLostVolumes(deps, desired, index, (volume) => placed?.get(volume))),
    ...listAnonymousVolumes(index, project).map((where) => ({
      problem: `the anonymous volume at ${where} would not be mounted again`,
      remedy: `copy what you need from ${where} to a named volume`,
    })),
  ];
  const steps = [
    ...lost.map(({ remedy }) => remedy),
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
  if (applied || attempt || deps.source.variant?.(snapshot.revision.commit)) return null;
  const findOrphan = (volume: string) => deps.state.volume.orphaned.get(toVolumeKey(name, volume));
  const findNodes = (volume: string) => findOrphan(volume)?.swarmNodes;
  // Another manager can deploy the stack, but cannot show the volumes that Compose left on this engine.
  const { engineFault } = index.observed;
  if (engineFault && resolved.desired.volumes.some((volume) => findOrphan(volume.name) && !findNodes(volume.name)))
    return engineFault;
  const lost = await listLostVolumes(deps, resolved.desired, index, findNodes);
  if (lost.length === 0) return null;
  return refuse(
    name,
    `stack ${name} could start without its data: ${lost.map(({ problem }) => problem).join('; ')}`,
    `${[...new Set(lost.map(({ remedy }) => remedy))].join('; ')}; to start anyway, run \`windlass apply ${name} --without-data\``,
  );
}

/** `findNodes` returns the hosts on which a volume was used under Swarm, or undefined if it was not. */
async function listLostVolumes(
  deps: Dependencies,
  desired: Desired,
  index: ObservedIndex,
  findNodes: (volume: string) => readonly string[] | undefined,
): Promise<readonly LostVolume[]> {
  if (desired.swarm) return listUnpinnedVolumes(desired, index);
  const used = [...new Set(desired.services.flatMap(({ volumes }) => volumes))].filter((name) => findNodes(name));
  if (used.length === 0) return [];
  const host = (await deps.engine.info()).name;
  return used.flatMap((volume): LostVolume[] => {
    const others = (findNodes(volume) ?? []).filter((node) => node !== host);
    if (others.length === 0 && index.volumes.has(volume)) return [];
    return [
      {
        problem: `the data of volume ${volume} may be on ${others.length > 0 ? `Swarm node ${others.join(', ')}` : 'another Swarm node'}, where Compose on ${host} would not find it`,
        remedy: `copy volume ${volume} to ${host} while the stack is stopped`,
      },
    ];
  });
}

/** Lists the volumes that Compose created on this engine, and that a task on another node would find empty. */
function listUnpinnedVolumes({ project, services, swarm }: Desired, index: ObservedIndex): readonly LostVolume[] {
  return services.flatMap(({ name, volumes }) => {
    const created = volumes.filter((volume) => {
      const found = index.volumes.get(volume);
      return found?.project === project && found.key !== '';
    });
    if (created.length === 0) return [];
    const observed = requireSwarm(index.observed);
    const { localNodeId } = observed;
    const constraints = swarm?.services.find(({ key }) => key === name)?.spec.TaskTemplate.Placement?.Constraints;
    if (
      localNodeId === undefined ||
      listEligibleNodes(observed.nodes, constraints ?? []).every(({ ID }) => ID === localNodeId)
    )
      return [];
    const host = getHostname(observed, localNodeId);
    return created.map((volume) => ({
      problem: `volume ${volume} is on ${host}, but Swarm may run service ${name} on another node`,
      remedy: `add the placement constraint \`node.hostname == ${host}\` to service ${name}`,
    }));
  });
}
