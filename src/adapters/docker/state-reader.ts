// Reads the engine's containers, networks, volumes and images, inspecting only containers whose details are not cached.

import { awaitAll, forEachConcurrently } from '../../core/async/concurrency.ts';
import { Fault } from '../../core/fault.ts';
import type {
  ContainerDetail,
  Observed,
  ObservedContainer,
  ObservedImage,
  ObservedVolume,
} from '../../core/state/observed.ts';
import type { Clock } from '../../ports/clock.ts';
import type { ContainerEngine, ObserveOptions } from '../../ports/container-engine.ts';
import type { ApiClient } from './api/client.ts';
import {
  type ApiContainer,
  type ApiImage,
  type ApiInspect,
  type ApiNetwork,
  type ApiVolume,
  composeLabel,
  correctListing,
  toContainerDetail,
  toObservedContainer,
  toObservedImage,
  toObservedNetwork,
  toObservedVolume,
} from './api/objects.ts';
import { passGate } from './api/with-engine.ts';
import type { ContainerCache } from './container-cache.ts';
import { watchCoveredMounts } from './covered-mounts.ts';
import { FILES_HELPER, helperLabel } from './helper/temporary-container.ts';
import { reuseImageList } from './image-list.ts';
import { findPortsWithoutListener, mayLackListener } from './port-listeners.ts';

interface EngineIdentity {
  readonly id: string;
  readonly name: string;
  readonly api: string;
  readonly version: string;
}

export interface StateReader {
  identify(signal: AbortSignal | undefined): Promise<EngineIdentity>;
  /** Returns null if the container does not exist. */
  inspect(id: string, signal: AbortSignal | undefined): Promise<ApiInspect | null>;
  observe(input: ObserveOptions): Promise<Observed>;
  readonly observeProject: ContainerEngine['observeProject'];
  observeImages(signal?: AbortSignal): Promise<readonly ObservedImage[]>;
  /** Returns the Compose project of a network or volume as last observed, or an empty string. */
  findProject(kind: 'network' | 'volume', id: string): string;
  /** Lists the IDs of a project's exited containers that the engine listed as alive when they were last observed. */
  listMislisted(project: string): readonly string[];
}

export const containerPath = (id: string, suffix = ''): string => `/containers/${encodeURIComponent(id)}${suffix}`;

export function createStateReader(
  client: ApiClient,
  cache: ContainerCache,
  clock: Clock,
  inspectConcurrency: number,
  isOnThisHost: () => Promise<boolean>,
): StateReader {
  const isLocal = client.host.url.startsWith('unix://');
  let owners = { network: new Map<string, string>(), volume: new Map<string, string>() };
  let knownVolumes: readonly ObservedVolume[] = [];
  /** The project of each exited container that the engine lists as alive, by ID. */
  const mislisted = new Map<string, string>();
  const addCoveredMounts = watchCoveredMounts();
  const readCurrentImages = reuseImageList(client, observeImages);

  async function identify(signal: AbortSignal | undefined): Promise<EngineIdentity> {
    const known = client.host.gate && (await passGate(client.host.gate, signal));
    const { api, engine } = await client.version();
    if (known?.clusterId !== undefined) {
      // /info hangs on a manager without a quorum, and would make a working engine look unreachable.
      await client.send({ method: 'GET', path: '/_ping', unversioned: true, signal });
      return { id: known.id, name: known.hostname, api, version: engine };
    }
    const { ID, Name } = await client.json<{ ID?: string; Name?: string }>({ method: 'GET', path: '/info', signal });
    return { id: ID ?? '', name: Name ?? '', api, version: engine };
  }

  async function inspect(id: string, signal: AbortSignal | undefined): Promise<ApiInspect | null> {
    try {
      return await client.json<ApiInspect>({ method: 'GET', path: containerPath(id, '/json'), signal });
    } catch (error) {
      if (isNotFound(error)) return null;
      throw error;
    }
  }

  /** Returns null if the container has been removed, and undefined if its details are unknown. */
  async function readDetail(id: string, signal: AbortSignal | undefined): Promise<ContainerDetail | null | undefined> {
    const found = await inspect(id, signal).catch((error: unknown) => {
      // The engine has just responded, so one hanging inspect only leaves that container's details unknown.
      if (error instanceof Fault && error.code === 'ENGINE_TIMEOUT') return undefined;
      throw error;
    });
    return found && toContainerDetail(found);
  }

  /**
   * Whether the container must be inspected to know its state. Cached details that contradict the list may be older
   * than a start whose event has not arrived yet.
   */
  function isInDoubt(container: ApiContainer): boolean {
    return mislisted.has(container.Id) || correctListing(container, cache.getDetail(container.Id)) !== container;
  }

  /** Only details that were read after the list may correct it. */
  function applyDetail(container: ApiContainer, fresh: ContainerDetail | null | undefined): ApiContainer {
    const corrected = correctListing(container, fresh);
    if (corrected !== container && corrected.State !== 'restarting')
      mislisted.set(container.Id, container.Labels?.[composeLabel.project] ?? '');
    else if (fresh !== undefined) mislisted.delete(container.Id);
    return corrected;
  }

  function listProject(project: string, signal: AbortSignal | undefined): Promise<readonly ApiContainer[]> {
    const query = { all: 1, filters: JSON.stringify({ label: [`${composeLabel.project}=${project}`] }) };
    return client.json({ method: 'GET', path: '/containers/json', query, signal });
  }

  /** A container must match all labels of a filter, so each project needs a call of its own. */
  async function listContainers({ onlyProjects, signal }: ObserveOptions): Promise<readonly ApiContainer[]> {
    const listed: readonly ApiContainer[] = onlyProjects
      ? (await awaitAll(onlyProjects.map((project) => listProject(project, signal)))).flat()
      : await client.json({ method: 'GET', path: '/containers/json', query: { all: 1 }, signal });
    return listed.filter(({ Labels }) => Labels?.[helperLabel] !== FILES_HELPER);
  }

  async function observeProject(
    project: string,
    signal?: AbortSignal,
    scope: 'known' | 'all' = 'all',
  ): Promise<readonly ObservedContainer[]> {
    const containers = await listProject(project, signal);
    const details = new Map<string, ContainerDetail | null | undefined>();
    await forEachConcurrently(containers, inspectConcurrency, async (container) => {
      const cached = cache.getDetail(container.Id) ?? undefined;
      const isMissing = isInDoubt(container) || (!cached && scope === 'all');
      details.set(container.Id, isMissing ? await readDetail(container.Id, signal) : cached);
    });
    const observed = containers
      .filter(({ Id }) => details.get(Id) !== null)
      .map((container) => applyDetail(container, details.get(container.Id)))
      .map((container) =>
        toObservedContainer(container, cache.wasStoppedManually(container.Id), details.get(container.Id) ?? null),
      );
    return isLocal ? addCoveredMounts(observed, knownVolumes) : observed;
  }

  async function observeImages(signal?: AbortSignal): Promise<readonly ObservedImage[]> {
    return (await client.json<readonly ApiImage[]>({ method: 'GET', path: '/images/json', signal })).map(
      toObservedImage,
    );
  }

  async function observe(input: ObserveOptions): Promise<Observed> {
    const { onlyProjects, ...wholeNode } = input;
    const { signal } = input;
    const atMs = clock.nowMs();
    const list = <T>(path: string) => client.json<T>({ method: 'GET', path, signal });
    // The connection is awaited first, so that connecting does not count against the deadlines of the list calls.
    if (client.host.gate) await passGate(client.host.gate, signal);
    const [containers, networks, volumes, images] = await awaitAll([
      listContainers(input),
      list<readonly ApiNetwork[]>('/networks'),
      list<{ readonly Volumes?: readonly ApiVolume[] | null }>('/volumes'),
      readCurrentImages(signal),
    ]);
    // A published port without a listener means either a crashed docker-proxy or an engine that uses no proxies. Only
    // the ports of other projects tell which, so the whole node is observed.
    if (onlyProjects && isLocal && (await mayLackListener(containers, networks))) return observe(wholeNode);
    const observedNetworks = networks.map(toObservedNetwork);
    const observedVolumes = (volumes.Volumes ?? []).map(toObservedVolume);
    knownVolumes = observedVolumes;
    owners = {
      network: new Map(observedNetworks.map((network) => [network.id, network.project])),
      volume: new Map(observedVolumes.map((volume) => [volume.name, volume.project])),
    };
    cache.syncContainers(
      new Map(containers.map((container) => [container.Id, container.Labels?.[composeLabel.project] ?? ''])),
      !onlyProjects,
    );

    const wanted = typeof input.inspect === 'string' ? null : new Set(input.inspect);
    const missing = containers.filter(
      (container) =>
        isInDoubt(container) ||
        (input.inspect !== 'known' &&
          cache.getDetail(container.Id) === null &&
          (wanted === null || wanted.has(container.Labels?.[composeLabel.project] ?? ''))),
    );
    const fresh = new Map<string, ContainerDetail | null>();
    const loadDetail = async (container: ApiContainer): Promise<void> => {
      const version = cache.getVersion(container.Id);
      const detail = await readDetail(container.Id, signal);
      if (detail === undefined) return;
      fresh.set(container.Id, detail);
      if (detail !== null) cache.putDetail(container.Id, version, detail);
    };
    await forEachConcurrently(missing, inspectConcurrency, loadDetail);
    const shared = new Set(
      containers
        .filter((container) => wanted?.has(container.Labels?.[composeLabel.project] ?? ''))
        .flatMap(({ Id }) => (fresh.get(Id) ?? cache.getDetail(Id))?.shares.map(({ id }) => id) ?? []),
    );
    const others = containers.filter(({ Id }) => shared.has(Id) && !fresh.has(Id) && cache.getDetail(Id) === null);
    await forEachConcurrently(others, inspectConcurrency, loadDetail);
    if (!onlyProjects)
      for (const id of mislisted.keys()) if (!containers.some(({ Id }) => Id === id)) mislisted.delete(id);
    const current = containers.map((container) => applyDetail(container, fresh.get(container.Id)));

    const portsWithoutListener =
      isLocal && !onlyProjects
        ? await findPortsWithoutListener(
            current,
            networks,
            () => list<readonly ApiContainer[]>('/containers/json'),
            isOnThisHost,
          )
        : new Map<string, readonly number[]>();
    const observed: ObservedContainer[] = [];
    for (const container of current) {
      const inspected = fresh.get(container.Id);
      // The container was removed between the list and the inspect.
      if (inspected === null) continue;
      observed.push(
        toObservedContainer(
          container,
          cache.wasStoppedManually(container.Id),
          inspected ?? cache.getDetail(container.Id),
          portsWithoutListener.get(container.Id),
        ),
      );
    }
    return {
      atMs,
      containers: isLocal ? await addCoveredMounts(observed, observedVolumes) : observed,
      ...(onlyProjects ? { onlyProjects } : {}),
      networks: observedNetworks,
      volumes: observedVolumes,
      images,
    };
  }

  return {
    identify,
    inspect,
    observe,
    observeProject,
    observeImages,
    findProject: (kind, id) => owners[kind].get(id) ?? '',
    listMislisted: (project) => [...mislisted].flatMap(([id, owner]) => (owner === project ? id : [])),
  };
}

function isNotFound(error: unknown): boolean {
  return error instanceof Fault && error.data['status'] === 404;
}
