// DockerEngine implements the ContainerEngine port, with Docker Compose for projects and the Engine API for the rest.
import { Fault } from '../../core/fault.ts';
import { joinSharedNetworks } from '../../core/render/shared-networks.ts';
import type { Resources } from '../../core/state/desired.ts';
import type { ContainerDetail, EngineEvent, Observed, ObservedContainer } from '../../core/state/observed.ts';
import type { Clock } from '../../ports/clock.ts';
import type {
  EngineInfo,
  LogLine,
  LogOptions,
  ObserveOptions,
  ResolveInput,
  RunResult,
  Runtime,
  UpInput,
} from '../../ports/runtime.ts';
import type { Run } from '../process/run.ts';
import { type ApiRequest, aborted, openApiClient } from './api-client.ts';
import { readEvents } from './events.ts';
import { type ExecInput, endMarkedIn, execIn } from './exec.ts';
import { type Environment, findHost } from './host.ts';
import { pullImage } from './image-pull.ts';
import { FrameReader, PlainReader } from './lines.ts';
import { deafPorts } from './listening.ts';
import { Memory } from './memory.ts';
import { openCompose } from './plugin.ts';
import {
  type ApiContainer,
  type ApiImage,
  type ApiInspect,
  type ApiNetwork,
  type ApiVolume,
  composeLabel,
  containerOf,
  detailOf,
  imageOf,
  networkOf,
  volumeOf,
} from './reading.ts';
import { registryAuth } from './registry-auth.ts';
import { chownVolumeRoot } from './volume-owner.ts';

export interface RuntimeLimits {
  /** The deadline for an ordinary API call. */
  readonly callMs: number;
  /** The deadline for a call that waits for a container's stop grace period. */
  readonly stopMs: number;
  readonly resolveMs: number;
  readonly upMs: number;
  readonly buildMs: number;
  /** The maximum size of a list or inspect response. */
  readonly answerBytes: number;
  /** The maximum size of a resolved project. */
  readonly modelBytes: number;
  readonly inspectsAtOnce: number;
}

export interface RuntimeOptions {
  /** A `unix://` or `tcp://` address. By default it is resolved as the Docker CLI does. */
  readonly host?: string;
  readonly run: Run;
  readonly clock: Clock;
  /** Supplies PATH, HOME and the DOCKER_* variables. It defaults to `process.env`. */
  readonly environment?: Environment;
  /** Redacts log lines and engine errors. `run` already redacts the output of Compose. */
  readonly redact?: (text: string) => string;
  readonly limits?: Partial<RuntimeLimits>;
}

const DEFAULT_LIMITS: RuntimeLimits = {
  callMs: 30_000,
  stopMs: 15 * 60_000,
  resolveMs: 60_000,
  upMs: 60 * 60_000,
  buildMs: 60 * 60_000,
  answerBytes: 256 * 1024 * 1024,
  modelBytes: 16 * 1024 * 1024,
  inspectsAtOnce: 8,
};

/** Throws ENGINE_UNREACHABLE if the address cannot be resolved. It does not connect until the first call. */
export function openRuntime(options: RuntimeOptions): Runtime {
  const { run, clock } = options;
  const environment = options.environment ?? process.env;
  const limits = { ...DEFAULT_LIMITS, ...options.limits };
  const redact = options.redact ?? ((text: string) => text);
  const host =
    options.host === undefined
      ? findHost(environment)
      : { ...findHost({ ...environment, DOCKER_HOST: options.host }), url: options.host };
  const isLocal = host.url.startsWith('unix://');
  const client = openApiClient(
    host,
    { deadlineMs: limits.callMs, maxBytes: limits.answerBytes, maxSockets: limits.inspectsAtOnce + 8 },
    redact,
  );
  const compose = openCompose({ run, environment, host, limits });
  const cache = new Memory(() => clock.nowMs());
  let owners: { readonly network: ReadonlyMap<string, string>; readonly volume: ReadonlyMap<string, string> } = {
    network: new Map(),
    volume: new Map(),
  };
  let identity: { readonly id: string; readonly name: string; readonly api: string; readonly version: string } | null =
    null;

  async function identify(signal: AbortSignal | undefined) {
    const { api, engine } = await client.version();
    const { ID, Name } = await client.json<{ ID?: string; Name?: string }>({ method: 'GET', path: '/info', signal });
    identity = { id: ID ?? '', name: Name ?? '', api, version: engine };
    return identity;
  }

  const containerPath = (id: string, rest = '') => `/containers/${encodeURIComponent(id)}${rest}`;

  /** Sends a request that changes a container, and invalidates its cached details before and after. */
  async function mutateContainer(id: string, request: ApiRequest): Promise<void> {
    cache.forget(id);
    try {
      await cache.asOurs(id, () => client.send(request));
    } finally {
      cache.forget(id);
    }
  }

  async function inspect(id: string, signal: AbortSignal | undefined): Promise<ApiInspect | null> {
    try {
      return await client.json<ApiInspect>({ method: 'GET', path: containerPath(id, '/json'), signal });
    } catch (error) {
      if (isNotFound(error)) return null;
      throw error;
    }
  }

  async function observe(input: ObserveOptions): Promise<Observed> {
    const { signal } = input;
    const atMs = clock.nowMs();
    const list = <T>(listPath: string, query?: ApiRequest['query']) =>
      client.json<T>({ method: 'GET', path: listPath, signal, ...(query ? { query } : {}) });
    const [engine, containers, networks, volumes, images] = await awaitAll([
      identity ?? identify(signal),
      list<readonly ApiContainer[]>('/containers/json', { all: 1 }),
      list<readonly ApiNetwork[]>('/networks'),
      list<{ readonly Volumes?: readonly ApiVolume[] | null }>('/volumes'),
      list<readonly ApiImage[]>('/images/json'),
    ]).catch((error: unknown) => {
      // A different engine may be at this address after reconnecting.
      if (error instanceof Fault && error.code === 'ENGINE_UNREACHABLE') identity = null;
      throw error;
    });
    const observedNetworks = networks.map(networkOf);
    const observedVolumes = (volumes.Volumes ?? []).map(volumeOf);
    owners = {
      network: new Map(observedNetworks.map((network) => [network.id, network.project])),
      volume: new Map(observedVolumes.map((volume) => [volume.name, volume.project])),
    };
    cache.saw(new Map(containers.map((container) => [container.Id, container.Labels?.[composeLabel.project] ?? ''])));

    const wanted = typeof input.inspect === 'string' ? null : new Set(input.inspect);
    const missing = containers.filter(
      (container) =>
        input.inspect !== 'known' &&
        cache.detail(container.Id) === null &&
        (wanted === null || wanted.has(container.Labels?.[composeLabel.project] ?? '')),
    );
    const fresh = new Map<string, ContainerDetail | null>();
    const loadDetail = async (container: ApiContainer): Promise<void> => {
      const version = cache.ticket(container.Id);
      const found = await inspect(container.Id, signal).catch((error: unknown) => {
        // The engine has just responded, so one hanging inspect only leaves that container's details unknown.
        if (error instanceof Fault && error.code === 'ENGINE_TIMEOUT') return undefined;
        throw error;
      });
      if (found === undefined) return;
      const detail = found === null ? null : detailOf(found);
      fresh.set(container.Id, detail);
      if (detail !== null) cache.remember(container.Id, version, detail);
    };
    await forEachConcurrently(missing, limits.inspectsAtOnce, loadDetail);
    const shared = new Set(
      containers
        .filter((container) => wanted?.has(container.Labels?.[composeLabel.project] ?? ''))
        .flatMap(({ Id }) => (fresh.get(Id) ?? cache.detail(Id))?.shares.map(({ id }) => id) ?? []),
    );
    const others = containers.filter(({ Id }) => shared.has(Id) && !fresh.has(Id) && cache.detail(Id) === null);
    await forEachConcurrently(others, limits.inspectsAtOnce, loadDetail);

    const portsWithoutListener = isLocal
      ? await deafPorts(containers, networks, () => list<readonly ApiContainer[]>('/containers/json'))
      : new Map<string, readonly number[]>();
    const observed: ObservedContainer[] = [];
    for (const container of containers) {
      const inspected = fresh.get(container.Id);
      // The container was removed between the list and the inspect.
      if (inspected === null) continue;
      observed.push(
        containerOf(
          container,
          cache.stoppedByHand(container.Id),
          inspected ?? cache.detail(container.Id),
          portsWithoutListener.get(container.Id),
        ),
      );
    }
    return {
      engineId: engine.id,
      atMs,
      containers: observed,
      networks: observedNetworks,
      volumes: observedVolumes,
      images: images.map(imageOf),
    };
  }

  async function mutateProject(
    input: { readonly project: string; readonly signal: AbortSignal },
    work: () => Promise<void>,
  ): Promise<void> {
    cache.forgetProject(input.project);
    try {
      await cache.asOurs(input.project, work);
    } finally {
      cache.forgetProject(input.project);
    }
  }

  async function removeContainer(id: string, signal: AbortSignal): Promise<void> {
    // Try a graceful stop first. A paused or dead container cannot be stopped and is removed by force.
    try {
      await mutateContainer(id, {
        method: 'POST',
        path: containerPath(id, '/stop'),
        accept: [304, 404],
        deadlineMs: limits.stopMs,
        signal,
      });
    } catch (error) {
      if (!(error instanceof Fault) || error.code !== 'ENGINE_REFUSED') throw error;
    }
    try {
      await mutateContainer(id, {
        method: 'DELETE',
        path: containerPath(id),
        query: { force: true, v: false },
        accept: [404],
        signal,
      });
    } catch (error) {
      if (!(error instanceof Fault) || !/already in progress/.test(error.message)) throw error;
      await waitUntilRemoved(id, signal);
    }
  }

  // The engine confirms a stop shortly before the container list reflects it.
  async function waitUntilStopped(id: string, signal: AbortSignal): Promise<void> {
    const query = { all: 1, filters: JSON.stringify({ id: [id] }) };
    const untilMs = clock.nowMs() + limits.callMs;
    for (;;) {
      const found = await client.json<readonly ApiContainer[]>({
        method: 'GET',
        path: '/containers/json',
        query,
        signal,
      });
      if (!found.some((container) => ['running', 'paused', 'restarting'].includes(container.State))) return;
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
    const model = joinSharedNetworks(input.model, project, networks.map(networkOf));
    await mutateProject(input, () => compose.up({ ...input, model }));
  }

  async function down(project: string, signal: AbortSignal): Promise<void> {
    await mutateProject({ project, signal }, async () => {
      const failure = await compose.down(project, signal).then(
        () => null,
        (error: unknown) => error,
      );
      if (signal.aborted) throw aborted(signal);
      if (failure instanceof Fault && failure.code === 'ENGINE_UNREACHABLE') throw failure;
      // Compose ignores containers without a config hash label, so remove whatever is left.
      const query = { filters: JSON.stringify({ label: [`${composeLabel.project}=${project}`] }) };
      const containers = await client.json<readonly ApiContainer[]>({
        method: 'GET',
        path: '/containers/json',
        query: { ...query, all: 1 },
        signal,
      });
      for (const { Id } of containers) await removeContainer(Id, signal);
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

  async function update(id: string, resources: Resources, signal: AbortSignal): Promise<void> {
    const before = await client.json<ApiInspect>({ method: 'GET', path: containerPath(id, '/json'), signal });
    const current = detailOf(before).resources;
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
    const [policy = 'no', maxRetries = '0'] = resources.restart.split(':');
    await mutateContainer(id, {
      method: 'POST',
      path: containerPath(id, '/update'),
      body: {
        Memory: resources.memoryBytes,
        MemoryReservation: resources.memoryReservationBytes,
        // The memory limit must not exceed the swap limit, which is twice the memory unless it is unlimited.
        ...(resources.memoryBytes > 0
          ? { MemorySwap: before.HostConfig?.MemorySwap === -1 ? -1 : 2 * resources.memoryBytes }
          : {}),
        NanoCpus: resources.nanoCpus,
        CpuShares: resources.cpuShares,
        CpusetCpus: resources.cpuset,
        PidsLimit: resources.pidsLimit > 0 ? resources.pidsLimit : current.pidsLimit > 0 ? -1 : undefined,
        RestartPolicy: { Name: policy, MaximumRetryCount: policy === 'on-failure' ? Number(maxRetries) : 0 },
      },
      signal,
    });
  }

  async function* logs(id: string, input: LogOptions): AsyncGenerator<LogLine> {
    const { signal } = input;
    const container = await client.json<ApiInspect>({ method: 'GET', path: containerPath(id, '/json'), signal });
    const reader = container.Config?.Tty ? new PlainReader() : new FrameReader();
    const body = await client.stream({
      method: 'GET',
      path: containerPath(id, '/logs'),
      query: {
        stdout: true,
        stderr: true,
        tail: Math.max(0, Math.floor(input.tail)),
        since: input.sinceMs === undefined ? undefined : (input.sinceMs / 1000).toFixed(3),
        follow: input.follow ?? false,
      },
      signal,
    });
    const redactLine = (line: LogLine): LogLine => ({ stream: line.stream, text: redact(line.text) });
    try {
      for await (const chunk of body as AsyncIterable<Buffer>)
        for (const line of reader.push(chunk)) yield redactLine(line);
      for (const line of reader.flush()) yield redactLine(line);
    } catch (error) {
      if (signal?.aborted) return;
      throw new Fault('ENGINE_UNREACHABLE', 'lost the connection to the Docker engine while reading logs', {
        cause: error,
      });
    } finally {
      body.destroy();
    }
  }

  return {
    async info(signal): Promise<EngineInfo> {
      const [engine, composeVersion] = await awaitAll([identify(signal), compose.version(signal)]);
      return { id: engine.id, name: engine.name, version: engine.version, apiVersion: engine.api, composeVersion };
    },
    observe,
    events: (signal): AsyncIterable<EngineEvent> =>
      readEvents(
        client,
        cache,
        (kind, id) => owners[kind].get(id) ?? '',
        () => clock.nowMs(),
        signal,
      ),
    resolve: (input: ResolveInput) => compose.resolve(input),
    up,
    stopServices: (input) => mutateProject(input, () => compose.stop(input)),
    down,
    build: (input) => compose.build(input),
    async pull(image, signal, platform) {
      await pullImage(client, image, await registryAuth(image, environment, run, signal), signal, platform);
    },
    start: (id, signal) =>
      mutateContainer(id, {
        method: 'POST',
        path: containerPath(id, '/start'),
        accept: [304],
        deadlineMs: limits.stopMs,
        signal,
      }),
    async stop(id, signal) {
      await mutateContainer(id, {
        method: 'POST',
        path: containerPath(id, '/stop'),
        accept: [304],
        deadlineMs: limits.stopMs,
        signal,
      });
      await waitUntilStopped(id, signal);
    },
    restart: (id, signal) =>
      mutateContainer(id, { method: 'POST', path: containerPath(id, '/restart'), deadlineMs: limits.stopMs, signal }),
    kill: (id, signalName, signal) =>
      mutateContainer(id, { method: 'POST', path: containerPath(id, '/kill'), query: { signal: signalName }, signal }),
    pause: (id, signal) => mutateContainer(id, { method: 'POST', path: containerPath(id, '/pause'), signal }),
    unpause: (id, signal) => mutateContainer(id, { method: 'POST', path: containerPath(id, '/unpause'), signal }),
    rename: (id, name, signal) =>
      mutateContainer(id, { method: 'POST', path: containerPath(id, '/rename'), query: { name }, signal }),
    remove: removeContainer,
    update,
    async connect(id, network, aliases, signal) {
      const body = { Container: id, EndpointConfig: { Aliases: aliases } };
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
    removeNetwork,
    async removeVolume(name, signal) {
      await client.send({ method: 'DELETE', path: `/volumes/${encodeURIComponent(name)}`, accept: [404], signal });
    },
    chownVolume: (volume, owner, image, signal) => chownVolumeRoot(client, volume, owner, image, signal),
    logs,
    exec: (id, input: ExecInput): Promise<RunResult> => execIn(client, clock, id, input),
    endMarked: (id, mark, signal) => endMarkedIn(client, clock, id, mark, signal),
    async close() {
      client.close();
    },
  };
}

function isNotFound(error: unknown): boolean {
  return error instanceof Fault && error.data['status'] === 404;
}

/** Works like Promise.all, but waits for every promise before it throws, so that no call outlives its caller. */
async function awaitAll<const T extends readonly unknown[] | []>(
  work: T,
): Promise<{ -readonly [K in keyof T]: Awaited<T[K]> }> {
  const results: readonly PromiseSettledResult<unknown>[] = await Promise.allSettled(work);
  return results.map((result) => {
    if (result.status === 'rejected') throw result.reason;
    return result.value;
  }) as never;
}

/** After the first failure no new work starts. That failure is thrown once the running work has finished. */
async function forEachConcurrently<T>(
  items: readonly T[],
  concurrency: number,
  work: (item: T) => Promise<void>,
): Promise<void> {
  let next = 0;
  const failures: unknown[] = [];
  const worker = async () => {
    while (next < items.length && failures.length === 0) {
      const item = items[next]!;
      next += 1;
      await work(item).catch((error: unknown) => failures.push(error));
    }
  };
  await Promise.all(Array.from({ length: Math.min(concurrency, items.length) }, worker));
  if (failures.length > 0) throw failures[0];
}
