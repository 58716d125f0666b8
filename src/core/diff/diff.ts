// Compares a stack's desired, observed and applied state. Plan, deploy, heal and verify all use this one pure
// comparison, so the diff is empty after a successful apply.
import { createHash } from 'node:crypto';
import type { Applied } from '../state/applied.ts';
import {
  type Desired,
  type DesiredService,
  formatUnset,
  type MountedContent,
  type Resources,
} from '../state/desired.ts';
import { LABELS } from '../state/labels.ts';
import type { ObservedContainer } from '../state/observed.ts';
import { inParentOrder } from '../state/start-order.ts';
import type { Cause, Change, FieldChange, Repair, Situation, StackDiff } from './change.ts';
import { imageNamed, type ObservedIndex } from './index-observed.ts';

export interface DiffInput {
  readonly desired: Desired;
  readonly index: ObservedIndex;
  readonly applied: Applied | null;
  readonly adopt: boolean;
  /**
   * A deploy of this digest is running or has failed, so Windlass owns the containers even without an applied state.
   */
  readonly attempted: boolean;
  /** Absolute paths of the mounted files that were edited after Windlass wrote them. */
  readonly edited: readonly string[];
  /**
   * The content that containers last reloaded, even in an unfinished or failed deploy. Defaults to the applied state.
   */
  readonly reloaded?: Reloaded | undefined;
}

/**
 * By service, the mounts whose change restarts or signals it. Labels are immutable, so they cannot track this content.
 */
export type Reloaded = Readonly<Record<string, readonly Pick<MountedContent, 'target' | 'digest'>[]>>;

const triggersReload = ({ onChange }: MountedContent): boolean =>
  onChange.kind === 'restart' || onChange.kind === 'signal';

/** Returns null if the stack has no mount that restarts or signals a service. */
export function reloadedOf({ services }: Desired): Reloaded | null {
  const reloading = services.filter(({ mounts }) => mounts.some(triggersReload));
  return reloading.length === 0
    ? null
    : Object.fromEntries(reloading.map(({ name, mounts }) => [name, mounts.filter(triggersReload)]));
}

const RUNNING = new Set(['running', 'restarting', 'paused']);

/** Lists the containers of a project, except one-off runs and containers that are being removed. */
export function projectContainers(index: ObservedIndex, project: string): readonly ObservedContainer[] {
  return (index.containers.get(project) ?? []).filter(
    (container) => !container.oneOff && container.state !== 'removing',
  );
}

/** Lists the targets of anonymous volumes, which come from `- /path` in the Compose file or VOLUME in the image. */
export const anonymousMounts = ({ mounts }: ObservedContainer): readonly string[] =>
  mounts.filter(({ kind, name }) => kind === 'volume' && /^[0-9a-f]{64}$/.test(name)).map((mount) => mount.destination);

/**
 * Windlass manages a project if it has stored state for it, or if all containers were created from its project folder.
 */
export function isOurs(input: Pick<DiffInput, 'desired' | 'applied' | 'attempted' | 'index'>): boolean {
  if (input.applied || input.attempted) return true;
  return projectContainers(input.index, input.desired.project).every(
    (container) => container.workingDir === input.desired.projectDir,
  );
}

export function diffStack(input: DiffInput): StackDiff {
  const { desired, index } = input;
  const containers = projectContainers(index, desired.project);
  const changes: Change[] = [];
  const warnings: string[] = [];
  const add = (repair: Repair, cause: Cause, rest: Partial<Change> & { name: string }): void => {
    changes.push({
      repair,
      cause,
      service: '',
      id: null,
      detail: '',
      fields: [],
      argument: '',
      aliases: [],
      ...rest,
    });
  };

  if (!isOurs(input)) {
    const foreign = containers.find((container) => container.workingDir !== desired.projectDir);
    if (!input.adopt)
      add('refuse', 'foreign-project', {
        name: desired.project,
        detail: foreign ? `its containers come from ${foreign.workingDir || 'an unknown folder'}` : '',
      });
    else warnings.push(`adopts project ${desired.project}, created in ${foreign?.workingDir || 'an unknown folder'}`);
  }

  diffVolumes(desired, index, add, warnings);
  const { leaves, takesOver } = findReplacedVolumes(desired, index, containers);
  warnings.push(...leaves, ...takesOver);
  const networkDiff = diffNetworks(desired, index, containers, add, warnings);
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
  for (const service of inParentOrder(desired.services)) diffService(context, service);
  restartDependents(context, changes);

  const wanted = new Set(desired.services.map((service) => service.name));
  for (const container of containers)
    if (!wanted.has(container.service))
      add('remove', container.configHash === '' ? 'not-by-compose' : 'service-removed', identifyContainer(container));

  for (const network of desired.networks) {
    if (network.external) continue;
    const id = context.network.idByName.get(network.name);
    for (const outsider of index.observed.containers)
      if (outsider.project === '' && outsider.networks.some((net) => net.id === id && id !== undefined))
        warnings.push(`container ${outsider.name} belongs to no project but is connected to network ${network.name}`);
  }

  const declaredNetworks = new Set(desired.networks.map((network) => network.name));
  for (const network of index.networks.get(desired.project) ?? []) {
    if (declaredNetworks.has(network.name)) continue;
    const outsider = index.observed.containers.find(
      (container) => container.project !== desired.project && container.networks.some((net) => net.id === network.id),
    );
    if (outsider)
      warnings.push(`network ${network.name} is no longer declared, but is kept because ${outsider.name} uses it`);
    else add('remove-network', 'network-removed', { name: network.name, id: network.id });
  }

  if (changes.length > 0 && changes.every(({ cause }) => cause !== 'file-edited'))
    for (const service of desired.services)
      for (const { target } of findEditedMounts(service, input.edited))
        warnings.push(`manual edits in ${target} of ${service.name} will be overwritten with the files from git`);
  const unset = formatUnset(desired);
  if (unset !== null && changes.length > 0) warnings.push(unset);

  const touched = new Set(changes.map((change) => change.service));
  return {
    stack: desired.stack,
    situation: classifyDiff(input, containers, changes),
    changes,
    untouched: desired.services.map((service) => service.name).filter((name) => !touched.has(name)),
    warnings,
    ...(leaves.length > 0 ? { leaves } : {}),
    observedDigest: digestObserved(desired, index, containers),
  };
}

function classifyDiff(
  { desired, applied }: DiffInput,
  containers: readonly ObservedContainer[],
  changes: readonly Change[],
): Situation {
  if (!applied)
    return containers.length === 0 && changes.length > 0 ? 'install' : changes.length > 0 ? 'update' : 'same';
  if (applied.desired.digest === desired.digest || isOnlyRehashed(applied.desired, desired))
    return changes.length > 0 ? 'drift' : 'same';
  if (changes.length === 0) return 'same';
  return applied.desired.digestUnscaled === desired.digestUnscaled ? 'scale' : 'update';
}

/**
 * A new Compose version or hash recipe can hash the same project differently, which is not a change of the desired
 * state.
 */
function isOnlyRehashed(before: Desired, after: Desired): boolean {
  if (before.composeVersion === after.composeVersion && before.recipe === after.recipe) return false;
  if (before.services.length !== after.services.length) return false;
  return after.services.every((service) => {
    const old = before.services.find((candidate) => candidate.name === service.name);
    return old !== undefined && old.replicas === service.replicas && fieldChanges(old, service).length === 0;
  });
}

function digestObserved(desired: Desired, index: ObservedIndex, containers: readonly ObservedContainer[]): string {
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
  const images = desired.services.map((service) => imageNamed(index, service.image)?.id ?? '');
  return createHash('sha256')
    .update(JSON.stringify([seen, images]))
    .digest('hex');
}

const identifyContainer = (container: ObservedContainer) => ({
  service: container.service,
  id: container.id,
  name: container.name,
});

/** This is only a warning, because another stack may create the resource before this one is deployed. */
const formatMissingExternal = (kind: 'network' | 'volume', name: string): string =>
  `external ${kind} ${name} does not exist; create it before deploying: docker ${kind} create ${name}`;

type AddChange = (repair: Repair, cause: Cause, rest: Partial<Change> & { name: string }) => void;

function diffVolumes(desired: Desired, index: ObservedIndex, add: AddChange, warnings: string[]): void {
  const used = new Set(desired.services.flatMap((service) => service.volumes));
  for (const volume of desired.volumes) {
    if (volume.external) {
      if (used.has(volume.name) && !index.volumes.has(volume.name))
        warnings.push(formatMissingExternal('volume', volume.name));
      continue;
    }
    const existing = index.volumes.get(volume.name);
    if (!existing) continue;
    if (existing.project !== desired.project) {
      warnings.push(`volume ${volume.name} was not created by this project and is used unchanged`);
      continue;
    }
    if (existing.configHash !== '' && volume.hash !== '' && existing.configHash !== volume.hash)
      add('refuse', 'volume-changed', { name: volume.name });
  }
}

/**
 * Warns about mounts that switch from one of the stack's volumes to another volume. Renaming is the supported way to
 * change a volume, so it is allowed, but the old data must not drop out of use silently. Volumes that a restore created
 * are skipped, because the restore reports the switch.
 */
function findReplacedVolumes(desired: Desired, index: ObservedIndex, containers: readonly ObservedContainer[]) {
  const leaves = new Set<string>();
  const takesOver = new Set<string>();
  const external = new Set(desired.volumes.filter((volume) => volume.external).map((volume) => volume.name));
  const isGeneration = ({ key, name }: Desired['volumes'][number]): boolean => {
    const prefix = `${desired.project}_${key}_g`;
    return name.startsWith(prefix) && /^\d+$/.test(name.slice(prefix.length));
  };
  const restored = new Set(desired.volumes.filter(isGeneration).map((volume) => volume.name));
  for (const service of desired.services)
    for (const container of containers) {
      if (container.service !== service.name) continue;
      for (const mount of container.mounts) {
        const wanted = service.volumeAt?.[mount.destination];
        if (mount.kind !== 'volume' || wanted === undefined || wanted === mount.name || restored.has(wanted)) continue;
        if (index.volumes.get(mount.name)?.project !== desired.project) continue;
        const left = `volume ${mount.name} with the data of ${service.name} (${mount.destination}) is left behind`;
        if (index.volumes.has(wanted) || external.has(wanted))
          takesOver.add(`${left}; ${service.name} gets the existing volume ${wanted}`);
        else leaves.add(`${left}; ${service.name} gets the empty volume ${wanted}`);
      }
    }
  return { leaves: [...leaves], takesOver: [...takesOver] };
}

interface NetworkDiff {
  /** The networks that Compose must recreate. Attached services are recreated too, or they would lose their aliases. */
  readonly changed: ReadonlySet<string>;
  /** The networks that have the expected hash label but different options. Compose does not detect this. */
  readonly altered: ReadonlySet<string>;
  readonly idByName: ReadonlyMap<string, string>;
}

function diffNetworks(
  desired: Desired,
  index: ObservedIndex,
  containers: readonly ObservedContainer[],
  add: AddChange,
  warnings: string[],
): NetworkDiff {
  const changed = new Set<string>();
  const altered = new Set<string>();
  const idByName = new Map<string, string>();
  const used = new Set(desired.services.flatMap((service) => service.networks.map((network) => network.name)));
  for (const network of desired.networks) {
    const existing = index.networksByName.get(network.name) ?? [];
    const attached = (id: string) =>
      containers.filter((container) => container.networks.some((net) => net.id === id)).length;
    const [best, ...others] = [...existing].sort((a, b) => attached(b.id) - attached(a.id));
    if (!best) {
      if (network.external && used.has(network.name)) warnings.push(formatMissingExternal('network', network.name));
      continue;
    }
    idByName.set(network.name, best.id);
    if (network.external || !used.has(network.name)) continue;
    if (best.project !== '' && best.project !== desired.project) {
      if (best.configHash !== '' && best.configHash !== network.hash)
        warnings.push(`network ${network.name} is used with the options of project ${best.project}, which created it`);
      continue;
    }
    for (const other of others)
      add('remove-network', 'network-duplicate', { name: other.name, id: other.id, detail: other.id.slice(0, 12) });
    if (best.project !== desired.project)
      add('refuse', 'network-unlabelled', { name: network.name, detail: 'remove it, or declare it as external' });
    else if (best.configHash !== '' && network.hash !== '' && best.configHash !== network.hash)
      changed.add(network.name);
    else if (best.internal !== network.internal) {
      const outsider = index.observed.containers.find(
        (container) => container.project !== desired.project && container.networks.some((net) => net.id === best.id),
      );
      if (outsider)
        warnings.push(
          `network ${network.name} was recreated manually with different options, but is kept because ${outsider.name} uses it`,
        );
      else {
        altered.add(network.name);
        add('remove-network', 'network-altered', { name: network.name, id: best.id });
      }
    }
  }
  return { changed, altered, idByName };
}

/** Whether the service has `post_start` or `pre_stop` hooks, which run only if Compose starts or stops it. */
export const hasComposeHooks = (service: DesiredService): boolean =>
  Object.keys(service.fields).some((path) => /^(post_start|pre_stop)\./.test(path));

interface ServiceContext extends DiffInput {
  readonly containers: readonly ObservedContainer[];
  readonly add: AddChange;
  readonly warnings: string[];
  readonly network: NetworkDiff;
  /** The services that get new containers in this diff. */
  readonly recreated: Set<string>;
  /** The services that have a container started or restarted in this diff. */
  readonly started: Set<string>;
  /** The containers that remain as replicas, by service. */
  readonly kept: Map<string, readonly ObservedContainer[]>;
}

function diffService(context: ServiceContext, service: DesiredService): void {
  const { add, applied, desired, index, warnings } = context;
  for (const name of service.strangers ?? [])
    if (findExternalContainer(index, name) === undefined)
      warnings.push(
        `service ${service.name} cannot start: container ${name}, whose namespace it shares, does not exist`,
      );
  const containers = context.containers.filter((container) => container.service === service.name);
  for (const container of containers)
    if (container.configHash === '') add('remove', 'not-by-compose', identifyContainer(container));
  const known = containers.filter((container) => container.configHash !== '');
  const { kept, leftovers, surplus } = chooseReplicas(context, service, known);
  for (const container of leftovers) add('remove', 'leftover', identifyContainer(container));
  for (const container of surplus) add('remove', 'scaled-down', identifyContainer(container));

  context.kept.set(service.name, kept);
  const before = applied?.desired.services.find((candidate) => candidate.name === service.name);
  let isRecreated = false;
  for (const container of kept) {
    const reason = findRecreateReason(context, service, container, before);
    if (reason) {
      isRecreated = true;
      add('recreate', reason.cause, {
        ...identifyContainer(container),
        detail: reason.detail ?? '',
        fields: reason.fields ?? [],
      });
    } else repairContainer(context, service, container, before);
  }

  const missing = service.replicas - kept.length;
  if (missing > 0) {
    if (kept.length === 0) isRecreated = true;
    const cause: Cause =
      kept.length > 0 && before && before.replicas < service.replicas
        ? 'scaled-up'
        : before && before.replicas > 0
          ? 'container-missing'
          : before
            ? 'scaled-up'
            : 'new-service';
    // Compose numbers new replicas after the highest existing one.
    const last = Math.max(0, ...kept.map((container) => container.number));
    for (let added = 1; added <= missing; added++)
      add('create', cause, { service: service.name, name: containerName(desired, service, last + added) });
  }
  if (isRecreated) context.recreated.add(service.name);
}

function chooseReplicas(context: ServiceContext, service: DesiredService, known: readonly ObservedContainer[]) {
  const score = (container: ObservedContainer): number =>
    (RUNNING.has(container.state) ? 4 : 0) +
    (hashEquals(service, container) ? 2 : 0) +
    (container.name === containerName(context.desired, service, container.number) ? 1 : 0);
  const byNumber = new Map<number, ObservedContainer>();
  const leftovers: ObservedContainer[] = [];
  for (const container of [...known].sort((a, b) => score(b) - score(a))) {
    if (byNumber.has(container.number)) leftovers.push(container);
    else byNumber.set(container.number, container);
  }
  const ordered = [...byNumber.values()].sort((a, b) => a.number - b.number);
  return {
    kept: ordered.slice(0, service.replicas),
    surplus: ordered.slice(service.replicas),
    leftovers,
  };
}

export function containerName(desired: Desired, service: DesiredService, number: number): string {
  return service.containerName ?? `${desired.project}-${service.name}-${number}`;
}

function hashEquals(service: DesiredService, container: ObservedContainer): boolean {
  if (service.parents.length > 0) {
    // Compose's hash includes the parents' container IDs, so use our definition label. The parents are checked
    // separately.
    const label = container.labels[LABELS.definition];
    return service.definition === null ? true : label === service.definition;
  }
  return container.configHash === service.hash;
}

const findEditedMounts = ({ mounts }: DesiredService, edited: readonly string[]): readonly MountedContent[] =>
  mounts.filter(
    ({ source, onChange }) =>
      onChange.kind !== 'ignore' && edited.some((path) => path === source || path.startsWith(`${source}/`)),
  );

function findRecreateReason(
  context: ServiceContext,
  service: DesiredService,
  container: ObservedContainer,
  before: DesiredService | undefined,
): { cause: Cause; detail?: string; fields?: readonly FieldChange[] } | null {
  const { applied, desired, index, network: networkDiff, recreated, edited } = context;
  if (!hashEquals(service, container)) {
    const fields = before ? fieldChanges(before, service) : [];
    // If only the hash recipe or Compose version changed, a container that matches the applied hash is still current.
    const isRehashed =
      applied !== null &&
      before !== undefined &&
      container.configHash === before.hash &&
      isOnlyRehashed(applied.desired, desired);
    if (!isRehashed) {
      if (before?.build && service.build && before.build.digest !== service.build.digest)
        return { cause: 'build-changed', detail: service.build.context, fields };
      const files = findChangedMounts(before, service);
      if (before && fields.length === 0 && files.length > 0)
        return { cause: 'content-changed', detail: files.join(', ') };
      if (before && fields.length > 0)
        return { cause: 'definition-changed', detail: files.length > 0 ? `and ${files.join(', ')}` : '', fields };
      return { cause: 'definition-foreign' };
    }
  }
  const touched = findEditedMounts(service, edited);
  if (touched.length > 0) return { cause: 'file-edited', detail: touched.map((mount) => mount.target).join(', ') };
  const image = imageNamed(index, service.image);
  if (image && image.id !== container.imageId)
    return { cause: 'image-moved', detail: `${shortId(container.imageId)} → ${shortId(image.id)}` };
  if (service.parents.length > 0 && !isFinished(context, service, container, before)) {
    const parent = service.parents.find((name) => recreated.has(name));
    if (parent) return { cause: 'parent-recreated', detail: parent };
    const removedParent = service.parents.find((name) => hasLostParent(context, container, name));
    if (removedParent) return { cause: 'parent-gone', detail: removedParent };
  }
  const external = service.strangers?.find((name) => isExternalReplaced(index, container, name));
  if (external && !isFinished(context, service, container, before))
    return { cause: 'stranger-replaced', detail: external };
  const changedNetwork = service.networks.find((network) => networkDiff.changed.has(network.name));
  if (changedNetwork) return { cause: 'network-changed', detail: changedNetwork.name };
  const altered = service.networks.find((network) => networkDiff.altered.has(network.name));
  if (altered && !isFinished(context, service, container, before))
    return { cause: 'network-altered', detail: altered.name };
  const lost = service.networks.find((network) => !networkDiff.idByName.has(network.name));
  if (lost && !isFinished(context, service, container, before)) return { cause: 'network-missing', detail: lost.name };
  const mounted = new Set(container.mounts.filter((mount) => mount.kind === 'volume').map((mount) => mount.name));
  const volume = service.volumes.find((name) => !mounted.has(name));
  if (volume) return { cause: 'volume-missing', detail: volume };
  const detail = container.detail;
  if (detail) {
    const unlimited = findUnremovableLimit(service.resources, detail.resources);
    if (unlimited) return { cause: 'resources-changed', detail: unlimited };
  }
  return null;
}

/** Whether the container still refers to a removed container of its parent service. The engine does not report this. */
function hasLostParent({ kept }: ServiceContext, { detail }: ObservedContainer, parent: string): boolean {
  const existing = kept.get(parent) ?? [];
  if (!detail || existing.length === 0) return false;
  return !existing.some((container) => detail.shares.some(({ id }) => id === container.id));
}

/** A Compose file may refer to a container by its full or short ID instead of its name. */
export const isIdOf = (name: string, id: string): boolean => name.length >= 12 && id.startsWith(name);

/** Finds a container outside the stack by name or ID. */
const findExternalContainer = ({ observed }: ObservedIndex, name: string): ObservedContainer | undefined =>
  observed.containers.find((container) => container.name === name) ??
  observed.containers.find((container) => isIdOf(name, container.id));

/**
 * Whether `name` now refers to a different container than the one that was joined. False while no container has the
 * name.
 */
function isExternalReplaced(index: ObservedIndex, { detail }: ObservedContainer, name: string): boolean {
  const existing = findExternalContainer(index, name);
  return existing !== undefined && detail !== null && !detail.shares.some(({ id }) => id === existing.id);
}

/** Finds the parent whose restart invalidates a namespace of this container. A restarted parent gets new namespaces. */
function findLostNamespace(
  { index, kept, started }: ServiceContext,
  service: DesiredService,
  { detail }: ObservedContainer,
): string | undefined {
  const shared = new Set(detail?.shares.flatMap(({ what, id }) => (what === 'volumes' ? [] : [id])));
  const isLost = (container: ObservedContainer | undefined): boolean =>
    container?.state === 'running' &&
    shared.has(container.id) &&
    isLater(container.detail?.startedAt, detail?.startedAt);
  return (
    service.parents.find((name) =>
      kept.get(name)?.some((container) => isLost(container) || (started.has(name) && shared.has(container.id))),
    ) ?? service.strangers?.find((name) => isLost(findExternalContainer(index, name)))
  );
}

/** Compares two engine timestamps, whose number of fractional digits varies. */
function isLater(time: string | undefined, than: string | undefined): boolean {
  if (!time || !than) return false;
  const digits = (text: string): string =>
    text
      .replace(/Z$/, '')
      .replace(/^[^.]*$/, '$&.')
      .padEnd(30, '0');
  return digits(time) > digits(than);
}

/**
 * Applies `depends_on.restart` as Compose does: after a recreate or restart, but not after starting a stopped
 * dependency.
 */
function restartDependents({ desired, kept, add }: ServiceContext, changes: readonly Change[]): void {
  const touched = new Set(
    changes.filter(({ repair }) => /^(create|recreate|start|restart)$/.test(repair)).map(({ service }) => service),
  );
  const restarted = new Set(
    changes.filter(({ repair }) => repair === 'recreate' || repair === 'restart').map(({ service }) => service),
  );
  for (const service of desired.services) {
    const rule = service.dependsOn.find((dependency) => dependency.restart && restarted.has(dependency.service));
    if (!rule || touched.has(service.name)) continue;
    for (const container of kept.get(service.name) ?? [])
      if (RUNNING.has(container.state))
        add('restart', 'dependency-anew', { ...identifyContainer(container), detail: rule.service });
  }
}

const shortId = (id: string): string => id.replace(/^sha256:/, '').slice(0, 12);

function findChangedMounts(before: DesiredService | undefined, after: DesiredService): string[] {
  if (!before) return [];
  const old = new Map(before.mounts.map((mount) => [mount.target, mount.digest]));
  return after.mounts
    .filter((mount) => mount.onChange.kind === 'recreate' && old.get(mount.target) !== mount.digest)
    .map((mount) => mount.target);
}

export function fieldChanges(before: DesiredService, after: DesiredService): FieldChange[] {
  const changes: FieldChange[] = [];
  const display = (value: string | undefined): string | null =>
    value === undefined ? null : value.startsWith('~') ? '(secret)' : value;
  for (const path of [...new Set([...Object.keys(before.fields), ...Object.keys(after.fields)])].sort()) {
    if (path === 'deploy.replicas') continue;
    if (before.fields[path] !== after.fields[path])
      changes.push({ path, before: display(before.fields[path]), after: display(after.fields[path]) });
  }
  return changes;
}

/** The engine can change these limits but cannot unset them, so the container has to be recreated. */
function findUnremovableLimit(want: Resources, have: Resources): string | null {
  if (want.memoryBytes === 0 && have.memoryBytes !== 0) return `memory ${have.memoryBytes} → unlimited`;
  if (want.memoryReservationBytes === 0 && have.memoryReservationBytes !== 0)
    return `memory reservation ${have.memoryReservationBytes} → none`;
  if (want.nanoCpus === 0 && have.nanoCpus !== 0) return `cpus ${have.nanoCpus / 1e9} → unlimited`;
  if (want.cpuset === '' && have.cpuset !== '') return `cpuset ${have.cpuset} → all`;
  if (want.pidsLimit === 0 && have.pidsLimit > 0) return `pids ${have.pidsLimit} → unlimited`;
  if (want.cpuShares === 0 && have.cpuShares !== 0) return `cpu shares ${have.cpuShares} → default`;
  return null;
}

function diffResources(want: Resources, have: Resources): string[] {
  return (Object.keys(want) as (keyof Resources)[])
    .filter((key) => want[key] !== have[key])
    .map((key) => `${key} ${have[key]} → ${want[key]}`);
}

/** Whether a one-shot service, or a sidecar that exits by itself, has completed. The first matching rule decides. */
export function isFinished(
  context: Pick<DiffInput, 'applied'>,
  service: DesiredService,
  container: ObservedContainer,
  before: DesiredService | undefined,
): boolean {
  if (container.state !== 'exited' || container.exitCode !== 0) return false;
  if (!/^(no|on-failure)/.test(service.resources.restart)) return false;
  if (service.oneShot !== null) return service.oneShot;
  if (container.stoppedByHand) return false;
  if (service.fields['restart'] === 'no') return true;
  if (before && before.hash === service.hash && context.applied?.roles[service.name] === 'completed') return true;
  // Without other evidence, a clean exit counts as completion unless the service was running after the last deploy.
  return context.applied?.roles[service.name] !== 'running';
}

function repairContainer(
  context: ServiceContext,
  service: DesiredService,
  container: ObservedContainer,
  before: DesiredService | undefined,
): void {
  const { desired, network: networkDiff } = context;
  const add: AddChange = (kind, cause, rest) => {
    if (kind === 'start' || kind === 'restart') context.started.add(service.name);
    context.add(kind, cause, rest);
  };
  const subject = identifyContainer(container);
  const name = containerName(desired, service, container.number);
  if (container.name !== name)
    add('rename', 'renamed', { ...subject, detail: `${container.name} → ${name}`, argument: name });

  const finished = isFinished(context, service, container, before);
  if (container.state === 'paused') add('unpause', 'paused', subject);
  if (!finished) {
    for (const network of service.networks) {
      const id = networkDiff.idByName.get(network.name);
      if (!container.networks.some((net) => net.name === network.name && (net.id === id || net.id === '')))
        add('connect', 'disconnected', {
          ...subject,
          detail: network.name,
          argument: network.name,
          aliases: network.aliases,
        });
    }
    if (service.networks.length > 0)
      for (const net of container.networks)
        if (!service.networks.some((network) => network.name === net.name))
          add('disconnect', 'connected', { ...subject, detail: net.name, argument: net.id || net.name });
  }
  const detail = container.detail;
  if (detail && !finished) {
    for (const network of service.networks) {
      const aliases = detail.aliases[network.name];
      if (!aliases || !container.networks.some((net) => net.name === network.name)) continue;
      const lost = network.aliases.filter((alias) => !aliases.includes(alias));
      if (lost.length > 0)
        add('connect', 'alias-lost', {
          ...subject,
          detail: `${lost.join(', ')} on ${network.name}`,
          argument: network.name,
          aliases: network.aliases,
        });
    }
    const differing = diffResources(service.resources, detail.resources);
    if (differing.length > 0) add('update', 'resources-changed', { ...subject, detail: differing.join(', ') });
  }
  // A container that the engine is restarting rejoins the namespace by itself.
  const lost =
    container.state === 'running' || container.state === 'paused'
      ? findLostNamespace(context, service, container)
      : undefined;
  // The engine would refuse the start while the external container is missing. `diffService` warns about it.
  const lacksExternal =
    service.strangers?.some((external) => findExternalContainer(context.index, external) === undefined) ?? false;
  if (lacksExternal && !RUNNING.has(container.state)) return;
  if ((container.state === 'exited' || container.state === 'dead') && !finished) {
    const failedOneShot = service.oneShot === true && container.exitCode !== 0;
    add('start', failedOneShot ? 'one-shot-failed' : 'stopped', {
      ...subject,
      detail: `exit code ${container.exitCode ?? '?'}`,
    });
  } else if (container.state === 'created') add('start', 'never-started', subject);
  else if (container.deafPorts.length > 0)
    add('restart', 'port-deaf', { ...subject, detail: container.deafPorts.join(', ') });
  else if (lost !== undefined) add('restart', 'namespace-lost', { ...subject, detail: lost });
  else if (before && before.hash === service.hash) {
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
