// Implements the ContainerEngine port, with Docker Compose for projects and the Engine API for the rest.

import { availableParallelism } from 'node:os';
import { awaitAll, forEachConcurrently, Semaphore } from '../../core/async/concurrency.ts';
import { DOCKER_WORDINGS } from '../../core/docker-wordings.ts';
import { isEngineUnavailable } from '../../core/engine-availability.ts';
import { Fault, ignoreCodes, ignoreFault } from '../../core/fault.ts';
import { joinSharedNetworks } from '../../core/render/shared-networks.ts';
import type { Resources } from '../../core/state/desired.ts';
import type { EngineEvent } from '../../core/state/observed.ts';
import { hasWording } from '../../core/wording.ts';
import type { Clock } from '../../ports/clock.ts';
import type {
  ContainerEngine,
  EngineInfo,
  ExecInput,
  LogLine,
  LogOptions,
  ResolveInput,
  RunResult,
  UpInput,
} from '../../ports/container-engine.ts';
import type { Run } from '../process/run.ts';
import { type ApiRequest, openApiClient, toAbortFault } from './api/client.ts';
import type { EngineHost, Environment } from './api/endpoint.ts';
import {
  type ApiContainer,
  type ApiInspect,
  type ApiNetwork,
  composeLabel,
  isListedAlive,
  toContainerDetail,
  toEndpointConfig,
  toObservedNetwork,
} from './api/objects.ts';
import { readLogs } from './api/read-logs.ts';
import { withEngine } from './api/with-engine.ts';
import { readBuildxVersion } from './compose/buildx.ts';
import { type ComposeLimits, openCompose } from './compose/commands.ts';
import { ContainerCache } from './container-cache.ts';
import { listChangedPaths, readFileStart } from './container-layer.ts';
import { listProcesses } from './container-processes.ts';
import { readFile, readSettings } from './container-settings.ts';
import { readUsage } from './container-usage.ts';
import { reportCreated } from './created-containers.ts';
import { readEvents } from './events.ts';
import { execInContainer, hasMarkedProcess, killMarkedInContainer } from './exec.ts';
import { digestFile, digestImageFiles } from './file-digests.ts';
import { FixedAddresses } from './fixed-addresses.ts';
import type { HelperContainers } from './helper/helper-containers.ts';
import { pullImage } from './image-pull.ts';
import {
  digestImageContent,
  findEqualImage,
  findImageId,
  listImageVolumes,
  loadImage,
  readImageDefaults,
  removeImage,
  saveImage,
  tagImage,
} from './images.ts';
import { withRegistryAuth } from './registry-auth.ts';
import { RegistryDigests } from './registry-digests.ts';
import { ScratchNetworks } from './scratch-networks.ts';
import { containerPath, createStateReader } from './state-reader.ts';
import { chownVolumeRoot, hasFilesOf } from './volume-owner.ts';

export interface DockerEngineLimits extends ComposeLimits {
  /** The deadline for an ordinary API call. */
  readonly callMs: number;
  /** The deadline for a call that waits for a container's stop grace period. */
  readonly stopMs: number;
  /** The maximum size of a list or inspect response. */
  readonly responseBytes: number;
  readonly inspectConcurrency: number;
}

export interface DockerEngineOptions {
  readonly host: EngineHost;
  readonly run: Run;
  readonly clock: Clock;
  /** Supplies PATH, HOME and DOCKER_CONFIG. It defaults to `process.env`. */
  readonly environment?: Environment;
  /** Redacts log lines and engine errors. `run` already redacts the output of Compose. */
  readonly redact?: (text: string) => string;
  /**
   * Reports whether the engine runs on this host. Without it, the engine is treated as remote, so this host's ports are
   * never taken for the engine's.
   */
  readonly isOnThisHost?: () => Promise<boolean>;
  /** Without helper containers, nothing keeps the fixed address of a stopped container from its neighbours. */
  readonly getHelpers?: () => HelperContainers;
  readonly limits?: Partial<DockerEngineLimits>;
}

const DEFAULT_LIMITS: DockerEngineLimits = {
  callMs: 30_000,
  stopMs: 15 * 60_000,
  resolveMs: 60_000,
  upMs: 60 * 60_000,
  buildMs: 60 * 60_000,
  responseBytes: 256 * 1024 * 1024,
  modelBytes: 16 * 1024 * 1024,
  inspectConcurrency: 8,
};

/** All nodes share this limit, because `docker compose config` runs on this host. Each run takes tens of megabytes. */
const resolveSlots = new Semaphore(Math.max(8, availableParallelism()));

/** How long to wait before each repeat of a container update that has failed. */
const UPDATE_RETRY_DELAYS_MS = [50, 100, 200, 400, 800, 1600];

/** If the list of containers misses a stop for longer, the engine has failed to store it. */
const MAX_LIST_LAG_MS = 1_000;

function toRestartPolicy(restart: string) {
  const [policy = 'no', maxRetries = '0'] = restart.split(':');
  return { Name: policy, MaximumRetryCount: policy === 'on-failure' ? Number(maxRetries) : 0 };
}

/** Throws ENGINE_UNREACHABLE for an unsupported address. It does not connect until the first call. */
export function openDockerEngine(options: DockerEngineOptions): ContainerEngine {
  const { run, clock, host } = options;
  const environment = options.environment ?? process.env;
  const limits = { ...DEFAULT_LIMITS, ...options.limits };
  const redact = options.redact ?? ((text: string) => text);
  const client = openApiClient(
    host,
    { deadlineMs: limits.callMs, maxBytes: limits.responseBytes, maxSockets: limits.inspectConcurrency + 8 },
    redact,
  );
  const compose = openCompose({ run, environment, host, limits });
  const digests = new RegistryDigests(environment);
  const addresses = new FixedAddresses(client, options.getHelpers);
  const scratchNetworks = new ScratchNetworks(client, options.getHelpers);
  const cache = new ContainerCache(() => clock.nowMs());
  const { identify, inspect, observe, observeProject, observeImages, findProject, listMislisted } = createStateReader(
    client,
    cache,
    clock,
    limits.inspectConcurrency,
    options.isOnThisHost ?? (async () => false),
  );

  /** Sends a request that changes a container, and invalidates its cached details before and after. */
  async function mutateContainer(id: string, request: ApiRequest): Promise<void> {
    cache.invalidate(id);
    try {
      await cache.runOwnOperation(id, () => client.send(request));
    } finally {
      cache.invalidate(id);
    }
  }

  /**
   * The engine fails an update, and takes it back, if the container's process has just exited, as it often has in a
   * crash loop. The wording depends on the runtime and on the moment, so the update is repeated after any server error.
   */
  async function sendUpdate(id: string, body: object, signal: AbortSignal): Promise<void> {
    const send = () => mutateContainer(id, { method: 'POST', path: containerPath(id, '/update'), body, signal });
    for (const delayMs of UPDATE_RETRY_DELAYS_MS) {
      try {
        return await send();
      } catch (error) {
        if (!(error instanceof Fault) || error.data['status'] !== 500) throw error;
      }
      await clock.sleep(delayMs, signal);
    }
    await send();
  }

  /**
   * An update without changes makes the engine store the container's state, which corrects its list. That fails while
   * the engine's disk is full, and is tried again before the next use of the list.
   */
  async function refreshListing(id: string, signal: AbortSignal): Promise<void> {
    await mutateContainer(id, { method: 'POST', path: containerPath(id, '/update'), body: {}, signal }).catch(
      ignoreFault,
    );
  }

  async function mutateProject(
    input: { readonly project: string; readonly signal: AbortSignal },
    work: () => Promise<void>,
  ): Promise<void> {
    // Compose trusts the list, and would not start a container that is listed as running.
    for (const id of listMislisted(input.project)) await refreshListing(id, input.signal);
    cache.invalidateProject(input.project);
    try {
      await cache.runOwnOperation(input.project, work);
    } finally {
      cache.invalidateProject(input.project);
    }
  }

  function startContainer(id: string, action: '/start' | '/restart', signal: AbortSignal): Promise<void> {
    const path = containerPath(id, action);
    return addresses.guardStart(id, signal, () =>
      mutateContainer(id, { method: 'POST', path, accept: [304], deadlineMs: limits.stopMs, signal }),
    );
  }

  function requestStop(id: string, accept: readonly number[], signal: AbortSignal): Promise<void> {
    const path = containerPath(id, '/stop');
    return mutateContainer(id, { method: 'POST', path, accept, deadlineMs: limits.stopMs, signal });
  }

  async function removeContainer(id: string, signal: AbortSignal): Promise<void> {
    // Try a graceful stop first. A paused or dead container cannot be stopped and is removed by force.
    await requestStop(id, [304, 404], signal).catch(ignoreCodes('ENGINE_REFUSED'));
    try {
      await mutateContainer(id, {
        method: 'DELETE',
        path: containerPath(id),
        query: { force: true, v: false },
        accept: [404],
        signal,
      });
    } catch (error) {
      if (!(error instanceof Fault) || !hasWording(DOCKER_WORDINGS.removalInProgress, error.message)) throw error;
      await waitUntilRemoved(id, signal);
    }
  }

  // The engine confirms a stop shortly before the container list reflects it.
  async function waitUntilStopped(id: string, signal: AbortSignal): Promise<void> {
    const query = { all: 1, filters: JSON.stringify({ id: [id] }) };
    const sinceMs = clock.nowMs();
    const untilMs = sinceMs + limits.callMs;
    for (;;) {
      const found = await client.json<readonly ApiContainer[]>({
        method: 'GET',
        path: '/containers/json',
        query,
        signal,
      });
      if (!found.some(isListedAlive)) return;
      if (clock.nowMs() - sinceMs > MAX_LIST_LAG_MS && (await inspect(id, signal))?.State?.Status === 'exited')
        return refreshListing(id, signal);
      if (clock.nowMs() > untilMs) throw new Fault('ENGINE_TIMEOUT', `timed out waiting for container ${id} to stop`);
      await clock.sleep(50, signal);
    }
  }

  async function waitUntilRemoved(id: string, signal: AbortSignal): Promise<void> {
    const untilMs = clock.nowMs() + limits.callMs;
    while ((await inspect(id, signal)) !== null) {
      if (clock.nowMs() > untilMs)
        throw new Fault('ENGINE_TIMEOUT', `timed out waiting for the removal of container ${id}`);
      await clock.sleep(100, signal);
    }
  }

  async function removeNetwork(id: string, signal: AbortSignal): Promise<void> {
    await client.send({ method: 'DELETE', path: `/networks/${encodeURIComponent(id)}`, accept: [404], signal });
  }

  async function up(input: UpInput): Promise<void> {
    const { project, signal } = input;
    const networks = await client.json<readonly ApiNetwork[]>({ method: 'GET', path: '/networks', signal });
    const model = joinSharedNetworks(input.model, project, networks.map(toObservedNetwork));
    const runCompose = (): Promise<void> =>
      mutateProject(input, () => withEngine(host, signal, (signal) => compose.up({ ...input, model, signal })));
    await addresses.guardUp(input, () =>
      reportCreated({ client, inspect }, input, () => scratchNetworks.guardUp({ ...input, model }, runCompose)),
    );
  }

  /** Throws only if it was cancelled or the engine is unavailable. */
  async function tryComposeDown(project: string, signal: AbortSignal): Promise<void> {
    await withEngine(host, signal, (signal) => compose.down(project, signal)).catch((error: unknown) => {
      if (error instanceof Fault && isEngineUnavailable(error.code) && !signal.aborted) throw error;
    });
    if (signal.aborted) throw toAbortFault(signal);
  }

  async function down(project: string, signal: AbortSignal): Promise<void> {
    await mutateProject({ project, signal }, async () => {
      const query = { filters: JSON.stringify({ label: [`${composeLabel.project}=${project}`] }) };
      const listContainers = (): Promise<readonly ApiContainer[]> =>
        client.json({ method: 'GET', path: '/containers/json', query: { ...query, all: 1 }, signal });
      // Compose is needed only to stop containers in the order of their dependencies.
      if ((await listContainers()).some(isListedAlive)) await tryComposeDown(project, signal);
      // Remove the service and job containers that Compose has left. Other containers with the project's label stay, as
      // they do after `docker compose down`.
      const left = (await listContainers()).filter(
        ({ Labels }) => Labels?.[composeLabel.configHash] || Labels?.[composeLabel.oneOff] === 'True',
      );
      await forEachConcurrently(left, limits.inspectConcurrency, ({ Id }) => removeContainer(Id, signal));
      const networks = await client.json<readonly ApiNetwork[]>({ method: 'GET', path: '/networks', query, signal });
      for (const { Id } of networks) {
        const users = await client.json<readonly ApiContainer[]>({
          method: 'GET',
          path: '/containers/json',
          query: { filters: JSON.stringify({ network: [Id] }) },
          signal,
        });
        // A network that other projects still use stays, as after `docker compose down`.
        if (users.length === 0) await removeNetwork(Id, signal);
      }
    });
  }

  async function update(id: string, resources: Resources, signal: AbortSignal, swapBytes?: number): Promise<void> {
    const before = await client.json<ApiInspect>({ method: 'GET', path: containerPath(id, '/json'), signal });
    const current = toContainerDetail(before).resources;
    // The update API treats zero as "unchanged", so it cannot remove a limit.
    const removedLimits = (
      ['memoryBytes', 'memoryReservationBytes', 'nanoCpus', 'cpuShares', 'cpuset'] as const
    ).filter((field) => !resources[field] && current[field]);
    if (removedLimits.length > 0) {
      throw new Fault(
        'ENGINE_REFUSED',
        `Docker cannot remove limits from an existing container: ${removedLimits.join(', ')}`,
        {
          data: { reason: 'recreate', container: id, fields: removedLimits },
        },
      );
    }
    const body = {
      Memory: resources.memoryBytes,
      MemoryReservation: resources.memoryReservationBytes,
      // The memory limit must not exceed the swap limit, which is twice the memory by default.
      ...(resources.memoryBytes > 0
        ? { MemorySwap: swapBytes ?? (before.HostConfig?.MemorySwap === -1 ? -1 : 2 * resources.memoryBytes) }
        : {}),
      NanoCpus: resources.nanoCpus,
      CpuShares: resources.cpuShares,
      CpusetCpus: resources.cpuset,
      PidsLimit: resources.pidsLimit > 0 ? resources.pidsLimit : current.pidsLimit > 0 ? -1 : undefined,
      RestartPolicy: toRestartPolicy(resources.restart),
    };
    await sendUpdate(id, body, signal);
  }

  async function* logs(id: string, input: LogOptions): AsyncGenerator<LogLine> {
    const { signal } = input;
    const container = await client.json<ApiInspect>({ method: 'GET', path: containerPath(id, '/json'), signal });
    yield* readLogs(client, containerPath(id, '/logs'), Boolean(container.Config?.Tty), input, redact);
  }

  return {
    async info(signal): Promise<EngineInfo> {
      const [engine, { version: composeVersion }] = await awaitAll([identify(signal), compose.identify(signal)]);
      return { id: engine.id, name: engine.name, version: engine.version, apiVersion: engine.api, composeVersion };
    },
    composeVersion: async (signal) => (await compose.identify(signal)).build,
    observe,
    observeProject,
    observeImages,
    readFile: (id, path, signal) => readFile(client, id, path, signal),
    listChangedPaths: (id, signal) => listChangedPaths(client, id, signal),
    readFileStart: (id, path, maxBytes, signal) => readFileStart(client, id, path, maxBytes, signal),
    listProcesses: (id, signal) => listProcesses(client, id, signal),
    readUsage: (id, signal) => readUsage(client, id, signal),
    readSettings: (id, signal) => readSettings(client, id, signal),
    events: (signal): AsyncIterable<EngineEvent> => readEvents(client, cache, findProject, () => clock.nowMs(), signal),
    resolve: (input: ResolveInput) => resolveSlots.run(() => compose.resolve(input)),
    up,
    down,
    build: (input) => withEngine(host, input.signal, (signal) => compose.build({ ...input, signal })),
    buildxVersion: (signal) => readBuildxVersion(run, environment, signal),
    pull: (image, signal, platform, note) =>
      withRegistryAuth(image, { environment, run, signal, note }, (auth) =>
        pullImage(client, image, auth, signal, platform),
      ),
    readRegistryDigest: (image, signal) =>
      withRegistryAuth(image, { environment, run, signal }, (auth) =>
        digests.read({ client, image, auth, isOnThisHost: options.isOnThisHost, signal }),
      ),
    findImageId: (image, signal) => findImageId(client, image, signal),
    listImageVolumes: (image, signal) => listImageVolumes(client, image, signal),
    readImageDefaults: (image, signal) => readImageDefaults(client, image, signal),
    digestImageContent: (id, signal, platform) => digestImageContent(client, id, signal, platform),
    findEqualImage: (container, signal) => findEqualImage(client, container, signal),
    digestImageFiles: (input, signal) => digestImageFiles(client, input, signal),
    digestFile: (id, path, signal) => digestFile(client, id, path, signal),
    tagImage: (id, reference, signal) => tagImage(client, id, reference, signal),
    saveImage: (id, signal) => saveImage(client, id, signal),
    loadImage: (image, signal) => loadImage(client, image, signal),
    removeImage: (id, signal) => removeImage(client, id, signal),
    start: (id, signal) => startContainer(id, '/start', signal),
    async stop(id, signal) {
      await requestStop(id, [304], signal);
      await waitUntilStopped(id, signal);
    },
    restart: (id, signal) => startContainer(id, '/restart', signal),
    kill: (id, signalName, signal) =>
      mutateContainer(id, { method: 'POST', path: containerPath(id, '/kill'), query: { signal: signalName }, signal }),
    pause: (id, signal) => mutateContainer(id, { method: 'POST', path: containerPath(id, '/pause'), signal }),
    unpause: (id, signal) => mutateContainer(id, { method: 'POST', path: containerPath(id, '/unpause'), signal }),
    rename: (id, name, signal) =>
      mutateContainer(id, { method: 'POST', path: containerPath(id, '/rename'), query: { name }, signal }),
    remove: removeContainer,
    update,
    setRestartPolicy: (id, policy, signal) => sendUpdate(id, { RestartPolicy: toRestartPolicy(policy) }, signal),
    async connect(id, network, endpoint, signal) {
      const body = { Container: id, EndpointConfig: toEndpointConfig(endpoint) };
      await mutateContainer(id, {
        method: 'POST',
        path: `/networks/${encodeURIComponent(network)}/connect`,
        body,
        signal,
      });
    },
    async disconnect(id, network, signal) {
      const body = { Container: id, Force: false };
      await mutateContainer(id, {
        method: 'POST',
        path: `/networks/${encodeURIComponent(network)}/disconnect`,
        body,
        signal,
      });
    },
    createNetwork: (spec, signal) => scratchNetworks.create(spec, signal),
    removeNetwork,
    hasFilesOf: (volume, uid, image, signal) => hasFilesOf(client, volume, uid, image, signal),
    chownVolume: (volume, owner, image, signal) => chownVolumeRoot(client, volume, owner, image, signal),
    logs,
    exec: (id, input: ExecInput): Promise<RunResult> => execInContainer(client, clock, id, input),
    hasMarked: (id, mark) => hasMarkedProcess(client, clock, id, mark),
    endMarked: (id, mark, signal) => killMarkedInContainer(client, clock, id, mark, signal),
    async close() {
      client.close();
    },
  };
}
