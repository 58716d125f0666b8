// Finds the repairs that keep a container: start, restart, signal, rename, reconnect and update.

import { isSameDefinition } from '../render/desired-digest.ts';
import type { DesiredService, Resources } from '../state/desired.ts';
import type { ObservedContainer } from '../state/observed.ts';
import { listBrokenAttachments } from './attachments.ts';
import { getContainerName, identifyContainer, isFinished, RUNNING } from './containers.ts';
import type { AddChange, ServiceContext } from './context.ts';
import { getExpectedResources } from './expected.ts';
import { triggersReload } from './mounts.ts';
import { findExternalContainer, findLostNamespace } from './namespaces.ts';

function diffResources(want: Resources, have: Resources): string[] {
  return (Object.keys(want) as (keyof Resources)[])
    .filter((key) => want[key] !== have[key])
    .map((key) => `${key} ${have[key]} → ${want[key]}`);
}

export function repairContainer(
  context: ServiceContext,
  service: DesiredService,
  container: ObservedContainer,
  before: DesiredService | undefined,
): void {
  const subject = identifyContainer(container);
  const name = getContainerName(context.desired, service, container.number);
  if (container.name !== name)
    context.add('rename', 'renamed', { ...subject, detail: `${container.name} → ${name}`, argument: name });
  const finished = isFinished(context, service, container, before);
  if (container.state === 'paused') context.add('unpause', 'paused', subject);
  if (!finished) {
    repairNetworks(context, service, container);
    repairResources(context, service, container);
  }
  repairProcess(context, service, container, before, finished);
}

function repairNetworks(context: ServiceContext, service: DesiredService, container: ObservedContainer): void {
  const subject = identifyContainer(container);
  for (const { cause, detail, network } of listBrokenAttachments(context, service, container))
    context.add('connect', cause, { ...subject, detail, argument: network.name, aliases: network.aliases });
  if (service.networks.length === 0) return;
  for (const net of container.networks)
    if (!service.networks.some((network) => network.name === net.name))
      context.add('disconnect', 'connected', { ...subject, detail: net.name, argument: net.id || net.name });
}

function repairResources(context: ServiceContext, service: DesiredService, container: ObservedContainer): void {
  if (!container.detail) return;
  const differing = diffResources(getExpectedResources(context, service, container), container.detail.resources);
  if (differing.length > 0)
    context.add('update', 'resources-changed', { ...identifyContainer(container), detail: differing.join(', ') });
}

/**
 * Lists the covered folders that a restart would exchange for those on the disk. The engine mounts the folder of a
 * volume only once for all running containers, so restarting one of them changes nothing.
 */
function listRemountable({ index }: ServiceContext, { id, mounts, coveredMounts = [] }: ObservedContainer): string[] {
  const isShared = (volume: string): boolean =>
    index.observed.containers.some(
      (other) => other.id !== id && RUNNING.has(other.state) && other.mounts.some(({ name }) => name === volume),
    );
  return coveredMounts
    .filter(({ target }) => !mounts.some(({ name, destination }) => destination === target && name && isShared(name)))
    .map(({ path }) => path);
}

/** Starts, restarts or signals the container, for the first reason that applies. */
function repairProcess(
  context: ServiceContext,
  service: DesiredService,
  container: ObservedContainer,
  before: DesiredService | undefined,
  finished: boolean,
): void {
  const add: AddChange = (kind, cause, rest) => {
    if (kind === 'start' || kind === 'restart') context.started.add(service.name);
    context.add(kind, cause, rest);
  };
  const subject = identifyContainer(container);
  // A container that the engine is restarting rejoins the namespace by itself.
  const lost =
    container.state === 'running' || container.state === 'paused'
      ? findLostNamespace(context, service, container)
      : undefined;
  // The engine would refuse the start while the external container is missing. `diffService` warns about it.
  const lacksExternal =
    service.strangers?.some((external) => findExternalContainer(context.index, external) === undefined) ?? false;
  if (lacksExternal && !RUNNING.has(container.state)) return;
  const covered = listRemountable(context, container);
  if ((container.state === 'exited' || container.state === 'dead') && !finished) {
    const failedOneShot = service.oneShot === true && container.exitCode !== 0;
    add('start', failedOneShot ? 'one-shot-failed' : 'stopped', {
      ...subject,
      detail: `exit code ${container.exitCode ?? '?'}`,
    });
  } else if (container.state === 'created') add('start', 'never-started', subject);
  else if (covered.length > 0) add('restart', 'mount-covered', { ...subject, detail: covered.join(', ') });
  else if (container.deafPorts.length > 0)
    add('restart', 'port-deaf', { ...subject, detail: container.deafPorts.join(', ') });
  else if (lost !== undefined) add('restart', 'namespace-lost', { ...subject, detail: lost });
  else if (before && isSameDefinition(before, service)) {
    const known = context.reloaded?.[service.name] ?? before.mounts;
    const changed = service.mounts.filter(
      (mount) =>
        triggersReload(mount) &&
        !known.some(({ target, digest }) => target === mount.target && digest === mount.digest),
    );
    const onChange = changed[0]?.onChange;
    const reload = { ...subject, detail: changed.map(({ target }) => target).join(', ') };
    if (onChange?.kind === 'restart') add('restart', 'content-changed', reload);
    if (onChange?.kind === 'signal') add('signal', 'content-changed', { ...reload, argument: onChange.signal });
  }
}
