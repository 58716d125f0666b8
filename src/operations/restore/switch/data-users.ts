// Finds, stops and brings back the containers that use the data of a switch, whichever project they belong to.
import { asFault, Fault } from '../../../core/fault.ts';
import { isWithin, listServiceMounts } from '../../../core/state/bind-mounts.ts';
import type { Desired } from '../../../core/state/desired.ts';
import { LABELS } from '../../../core/state/labels.ts';
import type { ObservedContainer } from '../../../core/state/observed.ts';
import type { DataLocation } from '../../../ports/data-mover.ts';
import type { DataUser } from '../../../state/records/data-switch.ts';
import { requireArchiveTools } from '../../archive/read-archive.ts';
import type { OperationContext } from '../../context.ts';

/** Everything through which a container can reach the data. */
export interface DataReach {
  readonly volumes: ReadonlySet<string>;
  /** A mount above `path` counts only up to `within`. Monitoring agents mount the whole host without using the data. */
  readonly paths: readonly { readonly path: string; readonly within: string }[];
}

export const isActive = ({ state }: ObservedContainer): boolean =>
  state === 'running' || state === 'restarting' || state === 'paused';

/** Such a container transfers data for Windlass. It is never brought back. */
export const isHelper = ({ labels }: ObservedContainer): boolean => LABELS.helper in labels;

const reachesPath = ({ paths }: DataReach, source: string): boolean =>
  source.startsWith('/') &&
  paths.some(({ path, within }) => isWithin(source, path) || (isWithin(path, source) && isWithin(source, within)));

/** Adds the host paths of the volumes, and the other volumes that point to the same place. */
export async function findDataReach(
  ctx: OperationContext,
  locations: readonly DataLocation[],
  signal: AbortSignal,
): Promise<DataReach> {
  const { payloads } = requireArchiveTools(ctx.deps);
  const volumes = new Set<string>();
  const paths: DataReach['paths'][number][] = [];
  const devices = new Set<string>();
  for (const location of locations) {
    if (location.kind !== 'volume') {
      paths.push(location);
      continue;
    }
    volumes.add(location.name);
    const volume = await payloads.inspectVolume(location.name, signal);
    const device = volume?.driverOpts['device'];
    if (device !== undefined) devices.add(device);
    for (const path of [volume?.mountpoint, device]) if (path?.startsWith('/')) paths.push({ path, within: path });
  }
  const reach = { volumes, paths };
  if (devices.size === 0 && locations.every(({ kind }) => kind === 'volume')) return reach;
  const { containers } = (await ctx.observer.observe('known')).observed;
  for (const name of new Set(containers.flatMap(({ mounts }) => mounts.flatMap(({ name }) => name || [])))) {
    const device = (await payloads.inspectVolume(name, signal))?.driverOpts['device'];
    if (device !== undefined && (devices.has(device) || reachesPath(reach, device))) volumes.add(name);
  }
  return reach;
}

export const mountsData = (reach: DataReach, { mounts }: ObservedContainer): boolean =>
  mounts.some(({ kind, name, source }) => (kind === 'volume' ? reach.volumes.has(name) : reachesPath(reach, source)));

export const declaresData = (reach: DataReach, { services }: Desired): boolean =>
  services.some(
    (service) =>
      service.volumes.some((name) => reach.volumes.has(name)) ||
      listServiceMounts(service).some(({ source }) => source !== null && reachesPath(reach, source)),
  );

/** Lists the users in creation order, which puts a container after those that it depends on. */
export async function listDataUsers(ctx: OperationContext, reach: DataReach): Promise<readonly ObservedContainer[]> {
  const { stateDir } = ctx.deps.settings;
  // A controller in a container mounts its state directory, and the folders that it backs up, at their host paths.
  const isController = ({ mounts }: ObservedContainer): boolean =>
    mounts.some(({ source, destination }) => source === destination && isWithin(stateDir, source));
  const { containers } = (await ctx.observer.observe('all')).observed;
  const users = new Set(containers.filter((container) => mountsData(reach, container) && !isController(container)));
  // A container that joined a user's namespace must restart with it. The loop also visits the entries that it adds.
  for (const user of users)
    for (const container of containers)
      if (isActive(container) && container.detail?.shares.some(({ what, id }) => what !== 'volumes' && id === user.id))
        if (!isController(container)) users.add(container);
  return [...users].sort((a, b) => a.createdAtMs - b.createdAtMs);
}

/** Returns why the users cannot be stopped and brought back, or null if they can. */
export function findUnstoppableUser(users: readonly ObservedContainer[]): string | null {
  const user = users.find((container) => isActive(container) && container.detail?.autoRemove && !isHelper(container));
  return user
    ? `container ${user.name} uses the data, and stopping it would remove it because it was started with --rm: stop it first`
    : null;
}

export function toDataUser(container: ObservedContainer): DataUser {
  const { id, name, project, state, detail } = container;
  if (detail === null) throw new Fault('ENGINE_REFUSED', `cannot read the restart policy of container ${name}`);
  return {
    id,
    name,
    project,
    state: state === 'paused' ? 'paused' : isActive(container) ? 'running' : 'stopped',
    restart: detail.resources.restart,
  };
}

/** Also turns the restart policies off: the engine starts even a stopped `restart: always` container when it boots. */
export async function stopUsers(
  { deps: { engine } }: OperationContext,
  users: readonly ObservedContainer[],
  signal: AbortSignal,
): Promise<void> {
  for (const { id, detail } of users)
    if (detail?.resources.restart !== 'no') await engine.setRestartPolicy(id, 'no', signal);
  for (const user of users.toReversed()) {
    if (user.state === 'paused') await engine.unpause(user.id, signal);
    if (isActive(user)) await engine.stop(user.id, signal);
  }
}

/**
 * Returns the users to their recorded state and skips those that no longer exist. Returns the error for each container
 * that the engine refuses, by name. Throws if the engine cannot be reached.
 */
export async function bringBackUsers(
  ctx: OperationContext,
  users: readonly DataUser[],
  signal: AbortSignal,
): Promise<ReadonlyMap<string, string>> {
  const { engine } = ctx.deps;
  const failures = new Map<string, string>();
  if (users.length === 0) return failures;
  const { containers } = (await ctx.observer.observe('known')).observed;
  for (const { id, name, state, restart } of users) {
    const container = containers.find((candidate) => candidate.id === id);
    if (!container) continue;
    try {
      if (restart !== 'no') await engine.setRestartPolicy(id, restart, signal);
      if (state !== 'stopped' && !isActive(container)) await engine.start(id, signal);
      if (state === 'paused' && container.state !== 'paused') await engine.pause(id, signal);
    } catch (error) {
      const fault = asFault(error, 'ENGINE_REFUSED');
      const isTransient = ['ENGINE_UNREACHABLE', 'ENGINE_TIMEOUT', 'CANCELLED', 'LOCK_HELD'].includes(fault.code);
      if (isTransient || !(error instanceof Fault)) throw error;
      failures.set(name, fault.message);
    }
  }
  return failures;
}
