// Decides whether a one-shot service has done its work. The record of the last deploy is the evidence, because the
// exited container is disposable: `docker system prune` removes it.

import { isSameDefinition } from '../render/desired-digest.ts';
import { type Applied, type Attempt, hasSameTarget, type Role } from '../state/applied.ts';
import type { Desired, DesiredService } from '../state/desired.ts';
import type { ObservedContainer } from '../state/observed.ts';
import { isAnonymous } from '../storage/location.ts';
import { isVolume } from '../storage/record.ts';
import type { Use } from '../storage/uses.ts';
import { toPreStartName } from './compose-hooks.ts';
import { listProjectContainers } from './containers.ts';
import type { DiffInput, ServiceContext } from './context.ts';
import { findImageChange } from './images.ts';

export const isOneShot = (applied: Applied | null, service: string): boolean =>
  applied?.desired.services.find(({ name }) => name === service)?.oneShot ?? applied?.roles[service] === 'completed';

interface States {
  readonly applied: Applied | null;
  readonly desired: Desired;
  readonly failedOneShots?: readonly string[] | undefined;
}

/**
 * Returns whether the service was running or had completed (its role) at the end of the last deploy. Returns undefined
 * if its definition has changed since.
 */
export function findAppliedRole({ applied }: States, service: DesiredService): Role | undefined {
  return applied && isUnchanged(applied.desired, service) ? applied.roles[service.name] : undefined;
}

function isUnchanged(deployed: Desired, after: DesiredService): boolean {
  const before = deployed.services.find(({ name }) => name === after.name);
  if (!before) return false;
  const isMountUnchanged = ({ target, digest, onChange }: DesiredService['mounts'][number]): boolean =>
    onChange.kind === 'ignore' || before.mounts.some((mount) => mount.target === target && mount.digest === digest);
  return before.replicas === after.replicas && isSameDefinition(before, after) && after.mounts.every(isMountUnchanged);
}

/**
 * Lists the one-shots that failed in a rollback without stopping it, in the unfinished deploy or in the applied one.
 * They count as completed until something makes them run again.
 */
export function listFailedOneShots(
  { applied, desired, images, isReverting }: Pick<DiffInput, 'applied' | 'desired' | 'images' | 'isReverting'>,
  attempt: Attempt | null,
): readonly string[] {
  const updates = images?.updates ?? {};
  const recent = (hasSameTarget(attempt, desired.digest, updates) && attempt?.failedOneShots) || [];
  const isStillExcused = (service: DesiredService, name: string): boolean =>
    applied?.failedOneShots?.includes(name) === true &&
    isUnchanged(applied.desired, service) &&
    !updates[service.name] &&
    !isReverting;
  return desired.services.flatMap((service) =>
    [service.name, toPreStartName(service.name)].filter(
      (name) => recent.includes(name) || isStillExcused(service, name),
    ),
  );
}

const isExcused = (
  { failedOneShots }: States,
  { name }: DesiredService,
  containers: readonly ObservedContainer[],
): boolean =>
  failedOneShots?.includes(name) === true &&
  containers.length > 0 &&
  containers.every(({ state }) => state === 'exited');

/** Whether the service ran to completion with its current definition. `containers` are those of the service. */
export function hasCompleted(
  states: States,
  service: DesiredService,
  containers: readonly ObservedContainer[],
): boolean {
  if (isExcused(states, service, containers)) return true;
  return (
    service.oneShot !== false &&
    findAppliedRole(states, service) === 'completed' &&
    containers.every(({ state, exitCode }) => state === 'exited' && exitCode === 0)
  );
}

/**
 * Whether a server's containers are gone, and so is a volume that it took from a one-shot with `volumes_from`.
 * `loadUses` returns the stack's last known mounts, which name the anonymous volumes.
 */
export function hasLostSharedData(
  { applied, desired, index }: Pick<DiffInput, 'applied' | 'desired' | 'index'>,
  loadUses: () => readonly Use[],
): boolean {
  const containers = listProjectContainers(index, desired.project);
  const removed = desired.services.filter(
    ({ name, replicas }) =>
      replicas > 0 && applied?.roles[name] === 'running' && !containers.some(({ service }) => service === name),
  );
  const providers = new Set(removed.flatMap(({ parents }) => parents));
  const volumes: string[] = [];
  for (const name of providers) {
    const provider = desired.services.find((service) => service.name === name);
    for (const parent of provider?.parents ?? []) providers.add(parent);
    // A parent that is a server may share only a namespace, and `hasLostData` judges its volumes.
    if (applied?.roles[name] !== 'completed') continue;
    volumes.push(...(provider?.volumes ?? []));
    for (const { service, location } of loadUses())
      if (service === name && isVolume(location) && isAnonymous(location)) volumes.push(location.name);
  }
  return volumes.some((volume) => !index.volumes.has(volume));
}

/** Whether the diff leaves the service alone. Any repair of a completed one-shot would run it again. */
export function staysCompleted(
  context: ServiceContext,
  service: DesiredService,
  containers: readonly ObservedContainer[],
): boolean {
  if (!hasCompleted(context, service, containers)) return false;
  if (containers.length < service.replicas && (context.dueOneShots?.includes(service.name) || hasLostData(context)))
    return false;
  // While an unfinished deploy is undone, its version of the one-shot may have run last. The one-shot must then run
  // again to replace those results.
  if (context.isReverting && containers.length > 0 && !isExcused(context, service, containers)) return false;
  if (providesFormerVolumes(context, service)) return false;
  if (containers.length === 0 && context.images?.updates[service.name]) return false;
  return containers.every((container) => findImageChange(context, service, container) === null);
}

/** Whether the deploy gives a one-shot another volume, which its container or one that takes its volumes still lacks. */
function providesFormerVolumes(
  { applied, desired, containers }: ServiceContext,
  { name, volumes }: DesiredService,
): boolean {
  const before = applied?.desired.services.find((service) => service.name === name);
  const takers = desired.services.flatMap((service) => (service.parents.includes(name) ? service.name : []));
  if (!before || takers.length === 0) return false;
  const added = volumes.filter((volume) => !before.volumes.includes(volume));
  return containers
    .filter(({ service }) => service === name || takers.includes(service))
    .some(({ mounts }) => added.some((volume) => !mounts.some((mount) => mount.name === volume)));
}

/** After `docker compose down --volumes`, the servers start on empty volumes, which the one-shots must set up again. */
function hasLostData({ applied, desired, index }: ServiceContext): boolean {
  const deployed = applied?.desired.services.map(({ name }) => name) ?? [];
  // A server that a commit adds has lost nothing, unless it may take the place of another.
  const isOneRemoved = deployed.some((former) => !desired.services.some(({ name }) => name === former));
  const servers = desired.services.filter(
    ({ name, replicas }) =>
      replicas > 0 && applied?.roles[name] !== 'completed' && (isOneRemoved || deployed.includes(name)),
  );
  return servers.some(({ volumes }) => volumes.some((volume) => !index.volumes.has(volume)));
}
