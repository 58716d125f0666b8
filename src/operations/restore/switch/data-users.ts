// Finds, stops and brings back the containers that use the data that a restore replaces, in whichever project they are.

import { ENGINE_UNAVAILABLE_CODES } from '../../../core/engine-availability.ts';
import { Fault } from '../../../core/fault.ts';
import { isWithin } from '../../../core/paths.ts';
import type { Desired } from '../../../core/state/desired.ts';
import { LABELS } from '../../../core/state/labels.ts';
import type { ObservedContainer } from '../../../core/state/observed.ts';
import { mayMountPath } from '../../../core/state/service-mounts.ts';
import { formatStackId } from '../../../core/state/stack-id.ts';
import type { DataLocation } from '../../../ports/data-mover.ts';
import type { DataUser } from '../../../state/records/data-switch.ts';
import { requireArchiveTools } from '../../archive/read-archive.ts';
import { isController } from '../../backup/other-users.ts';
import type { OperationContext } from '../../context.ts';
import {
  mayHaveRestartPolicy,
  putBackRestartPolicies,
  turnOffRestartPolicies,
} from '../../lifecycle/restart-policies.ts';
import { isActiveContainer } from '../../lifecycle/running-containers.ts';
import { planQuiesce, restartListed, stopListed, toStops } from '../../lifecycle/stop-and-restart.ts';
import { stopService } from '../../runtime/compose/stop-service.ts';

/** Everything through which a container can reach the data. */
export interface DataReach {
  readonly volumes: ReadonlySet<string>;
  /** A mount above `path` counts only up to `within`. Monitoring agents mount the whole host without using the data. */
  readonly paths: readonly { readonly path: string; readonly within: string }[];
}

const TRANSIENT_CODES = new Set([...ENGINE_UNAVAILABLE_CODES, 'ENGINE_TIMEOUT', 'CANCELLED', 'LOCK_HELD']);

/** Whether this is a helper container, which transfers data for Windlass. A stopped helper is never started again. */
export const isHelper = ({ labels }: ObservedContainer): boolean => LABELS.helper in labels;

const reachesPath = ({ paths }: DataReach, source: string): boolean =>
  source.startsWith('/') &&
  paths.some(({ path, within }) => isWithin(source, path) || (isWithin(path, source) && isWithin(source, within)));

/** Lists every way to reach the locations: their names, their host paths, and other volumes on the same storage. */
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

const mountsData = (reach: DataReach, { mounts }: ObservedContainer): boolean =>
  mounts.some(({ kind, name, source }) => (kind === 'volume' ? reach.volumes.has(name) : reachesPath(reach, source)));

export const declaresData = (reach: DataReach, { services }: Desired): boolean =>
  services.some(
    (service) =>
      service.volumes.some((name) => reach.volumes.has(name)) ||
      mayMountPath(service, (path) => reachesPath(reach, path)),
  );

/** Lists the containers that use the data, in creation order, which puts each after those that it depends on. */
export async function listDataUsers(
  ctx: OperationContext,
  reach: DataReach,
  usesIndirectly: (container: ObservedContainer) => boolean = () => false,
): Promise<readonly ObservedContainer[]> {
  const { stateDir } = ctx.deps.settings;
  const { containers } = (await ctx.observer.observe('all')).observed;
  const users = new Set(
    containers.filter(
      (container) => (mountsData(reach, container) || usesIndirectly(container)) && !isController(stateDir, container),
    ),
  );
  // A container that joined a user's namespace must restart with it. The loop also visits the entries that it adds.
  for (const user of users)
    for (const container of containers)
      if (
        isActiveContainer(container) &&
        container.detail?.shares.some(({ what, id }) => what !== 'volumes' && id === user.id)
      )
        if (!isController(stateDir, container)) users.add(container);
  return [...users].sort((a, b) => a.createdAtMs - b.createdAtMs);
}

/** Returns why the users cannot be stopped and brought back, or null if they can. */
export function findUnstoppableUser(users: readonly ObservedContainer[]): string | null {
  const user = users.find(
    (container) => isActiveContainer(container) && container.detail?.autoRemove && !isHelper(container),
  );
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
    state: state === 'paused' ? 'paused' : isActiveContainer(container) ? 'running' : 'stopped',
    restart: detail.resources.restart,
  };
}

/** Stops the containers, so that not even a reboot starts them. */
export async function stopUsers(
  ctx: OperationContext,
  users: readonly ObservedContainer[],
  signal: AbortSignal,
): Promise<void> {
  const { engine, store } = ctx.deps;
  await turnOffRestartPolicies(ctx, users.filter(mayHaveRestartPolicy), signal);
  for (const { id, state } of users) if (state === 'paused') await engine.unpause(id, signal);
  const active = users.filter(isActiveContainer).toReversed();
  const stopped = new Set<string>();
  for (const container of active) {
    const { id, project, oneOff } = container;
    const stack = formatStackId(project, ctx.node.name);
    if (!oneOff && !stopped.has(id) && store.applied(stack)) {
      // A deployed stack stops in dependency order, with its `pre_stop` hooks.
      const own = active.filter((user) => user.project === project && !user.oneOff);
      const planned = await planQuiesce(ctx, stack, toStops(own.map(({ service }) => service)));
      const stops = planned.filter(({ id }) => own.some((user) => user.id === id));
      await stopListed(ctx, stack, stops, { signal });
      for (const stop of stops) stopped.add(stop.id);
    }
    if (!stopped.has(id)) await stopService({ deps: ctx.deps, signal }, [container], 'halt');
  }
}

/**
 * Returns the users to their recorded state and skips those that no longer exist. Returns the error for each container
 * that does not come back, by ID. Throws if the engine cannot be reached.
 */
export async function bringBackUsers(
  ctx: OperationContext,
  users: readonly DataUser[],
  signal: AbortSignal,
): Promise<ReadonlyMap<string, string>> {
  const { engine, store } = ctx.deps;
  const failures = new Map<string, string>();
  if (users.length === 0) return failures;
  const { containers } = (await ctx.observer.observe('known')).observed;
  const existing = users.flatMap((user) => {
    const container = containers.find(({ id }) => id === user.id);
    return container ? [{ ...user, container }] : [];
  });
  const attempt = async (affected: readonly DataUser[], call: () => Promise<unknown>): Promise<void> => {
    const result = await call().catch((error: unknown) =>
      error instanceof Fault && !TRANSIENT_CODES.has(error.code) ? error : Promise.reject(error),
    );
    if (result instanceof Fault) for (const { id } of affected) failures.set(id, result.message);
  };
  await putBackRestartPolicies(ctx, existing, signal, (id, { message }) => failures.set(id, message));
  const due = existing.filter(({ state, container }) => state !== 'stopped' && !isActiveContainer(container));
  // The services of a deployed stack start together, in health order and with their hooks.
  const groups = Map.groupBy(due, (user) => {
    const stack = formatStackId(user.project, ctx.node.name);
    return !user.container.oneOff && store.applied(stack) ? stack : user;
  });
  for (const [key, group] of groups) {
    const stopped = group.map(({ id }) => ({ id, how: 'stop' as const }));
    await attempt(group, () =>
      typeof key === 'string' ? restartListed(ctx, key, stopped, { signal }) : engine.start(key.id, signal),
    );
  }
  for (const user of existing)
    if (user.state === 'paused' && user.container.state !== 'paused' && !failures.has(user.id))
      await attempt([user], () => engine.pause(user.id, signal));
  return failures;
}
