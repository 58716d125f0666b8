// Compares a stack's desired, observed and applied state. Plan, deploy, heal and verify all use this one pure
// comparison, so the diff is empty after a successful apply.

import { sha256Hex } from '../archive/canonical-json.ts';
import { formatUnset } from '../state/desired.ts';
import type { ObservedContainer } from '../state/observed.ts';
import { sortParentsFirst } from '../state/start-order.ts';
import type { Change, Situation, StackDiff } from './change.ts';
import { identifyContainer, listProjectContainers } from './containers.ts';
import { addChangesTo, type DiffInput, type ServiceContext } from './context.ts';
import { findEditedMounts } from './mounts.ts';
import { diffNetworks, listExternalUsers } from './networks.ts';
import { findObservedImage } from './observed-index.ts';
import { staysCompleted } from './one-shots.ts';
import { diffService, restartDependents } from './services.ts';
import { diffVolumes } from './volumes.ts';

/**
 * Windlass manages a project if it has stored state for it, or if all containers were created from its project folder.
 */
export function isManagedProject(input: Pick<DiffInput, 'desired' | 'applied' | 'attempted' | 'index'>): boolean {
  if (input.applied || input.attempted) return true;
  return listProjectContainers(input.index, input.desired.project).every(
    (container) => container.workingDir === input.desired.projectDir,
  );
}

export function diffStack(input: DiffInput): StackDiff {
  const { desired, index } = input;
  const containers = listProjectContainers(index, desired.project);
  const changes: Change[] = [];
  const warnings: string[] = [];
  const add = addChangesTo(changes);

  if (!isManagedProject(input)) {
    const foreign = containers.find((container) => container.workingDir !== desired.projectDir);
    if (!input.adopt)
      add('refuse', 'foreign-project', {
        name: desired.project,
        detail: foreign ? `its containers come from ${foreign.workingDir || 'an unknown folder'}` : '',
      });
    else warnings.push(`adopts project ${desired.project}, created in ${foreign?.workingDir || 'an unknown folder'}`);
  }

  diffVolumes(desired, index, add, warnings);
  const wanted = new Set(desired.services.map((service) => service.name));
  const unwanted = containers.filter((container) => !wanted.has(container.service));
  const startedManually = unwanted.filter((container) => isOfDisabledProfile(input, container));
  const managed = containers.filter((container) => !startedManually.includes(container));
  const networkDiff = diffNetworks(desired, index, managed, add, warnings);
  const context: ServiceContext = {
    ...input,
    containers,
    add,
    warnings,
    network: networkDiff,
    recreated: new Set(),
    started: new Set(),
    kept: new Map(),
  };
  for (const service of sortParentsFirst(desired.services)) {
    const own = containers.filter((container) => container.service === service.name);
    if (staysCompleted(context, service, own)) context.kept.set(service.name, own);
    else diffService(context, service);
  }
  restartDependents(context, changes);

  for (const container of unwanted)
    if (!startedManually.includes(container)) add('remove', 'service-removed', identifyContainer(container));

  for (const network of desired.networks) {
    if (network.external) continue;
    const id = context.network.idByName.get(network.name);
    for (const externalContainer of index.observed.containers)
      if (
        externalContainer.project === '' &&
        externalContainer.networks.some((net) => net.id === id && id !== undefined)
      )
        warnings.push(
          `container ${externalContainer.name} belongs to no project but is connected to network ${network.name}`,
        );
  }

  const declaredNetworks = new Set(desired.networks.map((network) => network.name));
  for (const network of index.networks.get(desired.project) ?? []) {
    if (declaredNetworks.has(network.name) || networkDiff.displaced.has(network)) continue;
    const [externalContainer] = listExternalUsers(index, network, managed);
    if (externalContainer)
      warnings.push(
        `network ${network.name} is no longer declared, but is kept while ${externalContainer.name} uses it`,
      );
    else add('remove-network', 'network-removed', { name: network.name, id: network.id });
  }

  if (changes.length > 0 && changes.every(({ cause }) => cause !== 'file-edited'))
    for (const service of desired.services)
      for (const { target } of findEditedMounts(service, input.edited))
        warnings.push(`manual edits in ${target} of ${service.name} will be overwritten with the files from git`);
  warnings.push(...listInputWarnings(input, changes));

  const touched = new Set(changes.map((change) => change.service));
  return {
    stack: desired.stack,
    situation: classifyDiff(input, containers.length > 0, changes),
    changes,
    untouched: desired.services.map((service) => service.name).filter((name) => !touched.has(name)),
    warnings,
    observedDigest: digestObserved(input, containers),
  };
}

/**
 * `docker compose up --remove-orphans` leaves the containers of a service whose profile is not enabled. They are
 * removed only if Windlass deployed the service itself.
 */
function isOfDisabledProfile(input: DiffInput, container: ObservedContainer): boolean {
  const { applied, desired, declaredServices, isReverting } = input;
  if (!declaredServices?.includes(container.service)) return false;
  if (isReverting && container.workingDir === desired.projectDir) return false;
  return !applied?.desired.services.some(({ name }) => name === container.service);
}

/** Warns about skipped images and unset variables, on any runtime. */
export function listInputWarnings({ desired, images }: DiffInput, changes: readonly Change[]): readonly string[] {
  const warnings = (images?.skipped ?? []).map(
    (image) =>
      `the newest image of ${image} was rolled back and is skipped; to try it again, run: windlass resume ${desired.stack}`,
  );
  const unset = formatUnset(desired);
  if (unset !== null) warnings.push(unset);
  if (changes.length > 0) warnings.push(...(desired.secretWarnings ?? []), ...(desired.mountWarnings ?? []));
  return warnings;
}

/** `exists` tells whether the stack has any container or Swarm service. */
export function classifyDiff(
  { desired, applied, images }: DiffInput,
  exists: boolean,
  changes: readonly Change[],
): Situation {
  if (!applied) return !exists && changes.length > 0 ? 'install' : changes.length > 0 ? 'update' : 'same';
  if (changes.length > 0 && Object.keys(images?.updates ?? {}).length > 0) return 'update';
  if (applied.desired.digest === desired.digest) return changes.length > 0 ? 'drift' : 'same';
  if (changes.length === 0) return 'same';
  return applied.desired.digestUnscaled === desired.digestUnscaled ? 'scale' : 'update';
}

function digestObserved(
  { desired, index, images: selection }: DiffInput,
  containers: readonly ObservedContainer[],
): string {
  const seen = containers
    .map((container) => [
      container.id,
      container.name,
      container.state,
      container.configHash,
      container.imageId,
      container.networks.map((net) => net.id),
    ])
    .sort();
  const images = desired.services.map(
    (service) => (selection?.pins[service.name] ?? findObservedImage(index, service.image))?.id ?? '',
  );
  return sha256Hex(JSON.stringify([seen, images]));
}
