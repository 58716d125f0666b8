// Looks for names in a stack's data that contain the generated host name of a container that writes it.
import type { Hostnames } from '../../core/archive/caveats.ts';
import { formatCaveat, type RestoreCaveat } from '../../core/archive/caveats.ts';
import {
  describeHostnameData,
  findTaskHostname,
  type GeneratedHostname,
  mayKeepHostname,
  selectHostnamePath,
  toShortId,
} from '../../core/archive/hostname-data.ts';
import { forEachConcurrently } from '../../core/async/concurrency.ts';
import { raceAbort } from '../../core/async/race.ts';
import { listProjectContainers } from '../../core/diff/containers.ts';
import { Fault } from '../../core/fault.ts';
import type { Desired } from '../../core/state/desired.ts';
import { hasField } from '../../core/state/service-fields.ts';
import { getHostname } from '../../core/swarm/constraints.ts';
import type { ObservedSwarm } from '../../core/swarm/objects.ts';
import { getServiceKey, listStackServices } from '../../core/swarm/stack-objects.ts';
import { requireArchiveTools } from '../archive/read-archive.ts';
import type { OperationContext } from '../context.ts';
import { listRunningContainers } from '../lifecycle/running-containers.ts';
import { readKeptHostnames } from '../runtime/compose/kept-hostnames.ts';
import type { BackupSource, DataLocation, LacksNames } from './capture/data-location.ts';
import { listWriters } from './capture/live-mounts.ts';
import { listUnreadPaths } from './capture/rebuilt-folders.ts';

const SEARCH_TIMEOUT_MS = 20_000;
/** The search that decides between a stop and a pause gets more time. */
const DECIDING_TIMEOUT_MS = 5 * 60_000;
const SEARCHES_AT_ONCE = 4;

export interface HostnameSearch {
  readonly desired: Desired;
  /** The result of `listGeneratedHostnames`. By default, those of a Compose stack's present containers. */
  readonly hostnames?: readonly GeneratedHostname[];
  readonly lacksNames?: LacksNames;
  readonly timeoutMs?: number;
  readonly sources: readonly BackupSource[];
  readonly signal: AbortSignal;
  /** Called for data that cannot be searched in time, which is no error. */
  readonly onUnsearched?: (message: string, source: BackupSource) => void;
}

function listTaskHostnames(cluster: ObservedSwarm, project: string): readonly GeneratedHostname[] {
  return listStackServices(cluster, project).flatMap((service) =>
    cluster.tasks.flatMap((task) => {
      if (task.ServiceID !== service.ID || task.DesiredState !== 'running') return [];
      const node = cluster.nodes.find(({ ID }) => ID === task.NodeID);
      const found = findTaskHostname(task, service, node ? getHostname(node) : '');
      const key = getServiceKey(service, project);
      return found ? { ...found, service: key, owner: key } : [];
    }),
  );
}

async function listContainerHostnames(ctx: OperationContext, desired: Desired): Promise<readonly GeneratedHostname[]> {
  const containers = listProjectContainers(await ctx.observer.observeStacks([desired]), desired.project);
  return containers.flatMap((container) => {
    // A container that joins the network of another one also gets that one's host name.
    const ownerId = container.detail?.shares.find(({ what }) => what === 'network')?.id ?? container.id;
    const id = container.detail?.inheritedHostname ?? toShortId(ownerId);
    const owner = containers.find((other) => other.id === ownerId)?.service ?? `the container ${id}`;
    const spec = desired.services.find(({ name }) => name === owner);
    if (container.oneOff || (spec && hasField(spec, 'hostname'))) return [];
    return { service: container.service, hostname: id, id, owner };
  });
}

/** Call it before any service is stopped, because on Swarm a stop replaces the containers. */
export const listGeneratedHostnames = async (
  ctx: OperationContext,
  desired: Desired,
  cluster?: ObservedSwarm,
): Promise<readonly GeneratedHostname[]> =>
  cluster ? listTaskHostnames(cluster, desired.project) : listContainerHostnames(ctx, desired);

export const toHostnameGlob = (id: string): string => `*${id}*`;

/** Returns the names that have data and that a restore gives back, and a caveat for each other name that has data. */
export async function findHostnameData(
  ctx: OperationContext,
  search: HostnameSearch,
): Promise<{ readonly kept: Hostnames; readonly caveats: readonly RestoreCaveat[] }> {
  const { desired, sources, signal, lacksNames, onUnsearched, timeoutMs = SEARCH_TIMEOUT_MS } = search;
  if (sources.length === 0) return { kept: {}, caveats: [] };
  const { payloads } = requireArchiveTools(ctx.deps);
  const hostnames = search.hostnames ?? (await listContainerHostnames(ctx, desired));
  const names = new Map<BackupSource, readonly string[]>();
  await forEachConcurrently(sources, SEARCHES_AT_ONCE, async (entry) => {
    const ids = hostnames.filter(({ service }) => entry.services.includes(service)).map(({ id }) => id);
    if (ids.length === 0 || entry.source.kind === 'file' || lacksNames?.(entry.source, ids.map(toHostnameGlob))) return;
    const timeout = AbortSignal.timeout(timeoutMs);
    const limited = AbortSignal.any([signal, timeout]);
    try {
      names.set(entry, await raceAbort(payloads.findNames(entry.source, ids, limited), limited));
    } catch (error) {
      if (signal.aborted || !(timeout.aborted || error instanceof Fault)) throw error;
      const why = error instanceof Fault && !timeout.aborted ? error.message : 'that takes too long';
      onUnsearched?.(`cannot search ${formatLabel(entry)} for data that is stored under a host name: ${why}`, entry);
    }
  });
  const keepers = desired.swarm ? [] : desired.services.filter(mayKeepHostname).map(({ name }) => name);
  // A name that is kept already needs no proof, as when the containers are gone or the search takes too long.
  const kept = Object.fromEntries(
    Object.entries(readKeptHostnames(ctx.deps, desired)).filter(([service]) => keepers.includes(service)),
  );
  const caveats = hostnames.flatMap((generated) => {
    const isReplica = hostnames.some(({ service, id }) => service === generated.service && id !== generated.id);
    for (const entry of sources.filter(({ services }) => services.includes(generated.service))) {
      const path = selectHostnamePath(names.get(entry) ?? [], generated.id, listUnreadPaths(entry));
      if (path === undefined) continue;
      if (!keepers.includes(generated.owner))
        return describeHostnameData(generated, ctx.deps.redact(`${path} in ${formatLabel(entry)}`), isReplica);
      kept[generated.owner] = generated.hostname;
    }
    return [];
  });
  return { kept, caveats };
}

/**
 * Finds the Swarm services among `services` that may lose sight of their data if a stop replaces their containers, and
 * returns a warning for each. The data that the backup leaves out counts too.
 */
export async function findIrreplaceableServices(
  ctx: OperationContext,
  desired: Desired,
  locations: readonly DataLocation[],
  services: readonly string[],
  signal: AbortSignal,
): Promise<ReadonlyMap<string, string>> {
  const warnings = new Map<string, string>();
  if (!desired.swarm || services.length === 0) return warnings;
  const cluster = await ctx.deps.swarm.observe(signal);
  const hostnames = listTaskHostnames(cluster, desired.project).filter(({ service }) => services.includes(service));
  const warn = (service: string, why: string): void =>
    void warnings.set(
      service,
      `backups pause ${service}, because a stop on Swarm would replace its container: ${ctx.deps.redact(why)}`,
    );
  const unsearched = new Map<BackupSource, string>();
  const onUnsearched = (message: string, source: BackupSource): void => void unsearched.set(source, message);
  const sources = locations.flatMap(toWholeSource);
  const search = { desired, hostnames, sources, signal, onUnsearched, timeoutMs: DECIDING_TIMEOUT_MS };
  const { caveats } = await findHostnameData(ctx, search);
  const containers = unsearched.size === 0 ? [] : await listRunningContainers(ctx, desired.project, true, signal);
  const canPause = (name: string): boolean => containers.every(({ service, engine }) => service !== name || engine);
  for (const [{ source, services: writers }, message] of unsearched) {
    const isCaptured = locations.some(({ capture }) => capture?.source === source);
    // Excluding a volume is the cure for a node that is out of reach, so a pause there must not fail the backup.
    for (const { service, hostname } of hostnames)
      if (writers.includes(service) && (isCaptured || canPause(service)))
        warn(service, `${message}; to allow a stop, set \`hostname: "${hostname}"\``);
  }
  for (const caveat of caveats) warn(caveat.service, formatCaveat(caveat));
  return warnings;
}

/** Describes a location with nothing left out. Of the host's folders, only those that a backup may read are searched. */
function toWholeSource({ type, location, source, mounts, capture, verdict }: DataLocation): readonly BackupSource[] {
  if (!capture && (type !== 'volume' || verdict === null)) return [];
  return [
    {
      location,
      identity: { kind: capture?.identity.kind ?? 'volume', name: location.name },
      source: capture?.source ?? { kind: 'volume', name: source },
      exclude: [],
      services: [...listWriters(mounts), ...(capture?.services ?? [])],
    },
  ];
}

const formatLabel = ({ identity, location }: BackupSource): string => `${identity.kind} ${location.name}`;
