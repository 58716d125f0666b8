// Implements the ContainerEngine port on a SimWorld, which records every call and can inject a fault or crash into it.

import { join } from 'node:path';
import { toAbortFault } from '../../../src/adapters/docker/api/client.ts';
import { composeLabel, toObservedNetwork, toObservedVolume } from '../../../src/adapters/docker/api/objects.ts';
import { ContainerCache } from '../../../src/adapters/docker/container-cache.ts';
import { Fault } from '../../../src/core/fault.ts';
import { separateKeepTags } from '../../../src/core/images/keep-tags.ts';
import { parseRawJson, toJs } from '../../../src/core/render/raw-json.ts';
import { joinSharedNetworks } from '../../../src/core/render/shared-networks.ts';
import type { ContainerDetail, EngineEvent, ObservedImage } from '../../../src/core/state/observed.ts';
import type { ContainerEngine, LogLine } from '../../../src/ports/container-engine.ts';
import { readScript } from './behaviour.ts';
import { getServiceImage, invalidProjectFault, readEnvFile, resolveProject } from './compose-config.ts';
import { simulateDown, simulateUp } from './compose-up.ts';
import { isAlive, type SimContainer, type SimEvent } from './engine-state.ts';
import { buildSimImage, pullSimImage, readSimDigest, removeSimImage, type SimBuild } from './images.ts';
import { CrashError, type SimWorld } from './world.ts';

function listImages(engine: SimWorld['engine']): readonly ObservedImage[] {
  const tags = new Map<string, string[]>();
  for (const [tag, id] of engine.tags) tags.set(id, [...(tags.get(id) ?? []), tag]);
  return [...engine.images.values()].map(({ id, digests, labels, builtAtMs }) =>
    separateKeepTags({ id, tags: tags.get(id) ?? [], digests, labels, ...(builtAtMs ? { builtAtMs } : {}) }),
  );
}

const createGlobalEvent = (action: string, atMs: number): EngineEvent => ({
  kind: 'container',
  action,
  id: '',
  project: '',
  service: '',
  names: [],
  atMs,
  exitCode: null,
});

export function openSimContainerEngine(world: SimWorld): ContainerEngine {
  const { engine, clock } = world;
  const memory = new ContainerCache(() => clock.nowMs(), 0);
  const closing = new AbortController();
  let hasCrashed = false;

  function crash(): never {
    hasCrashed = true;
    closing.abort();
    throw new CrashError('the simulated process crashed during this call');
  }

  async function call<T>(
    request: {
      readonly method: keyof ContainerEngine;
      readonly mutating: boolean;
      readonly target: string;
      readonly signal?: AbortSignal | undefined;
      readonly needsEngine?: boolean;
    },
    effect: (createOnly: boolean) => T | Promise<T>,
  ): Promise<T> {
    // Real calls never complete synchronously.
    await Promise.resolve();
    if (hasCrashed) throw new CrashError('the simulated process has already crashed');
    const { call: entry, trap } = world.recordCall(request.method, request.mutating, request.target);
    try {
      if (trap?.kind === 'crash' && trap.when === 'before') crash();
      if (request.signal?.aborted) throw toAbortFault(request.signal);
      if (trap?.kind === 'fault') throw trap.fault;
      if (request.needsEngine !== false && !world.isReachable) throw unreachable();
      const result = await effect(trap?.kind === 'crash' && trap.when === 'during');
      if (trap?.kind === 'crash') crash();
      entry.outcome = 'done';
      return result;
    } catch (error) {
      entry.outcome = error instanceof CrashError ? 'crash' : 'fault';
      if (request.signal?.aborted && !(error instanceof Fault) && !(error instanceof CrashError))
        throw toAbortFault(request.signal);
      throw error;
    }
  }

  /** Performs a mutating call on one container. */
  function mutateContainer(
    method: keyof ContainerEngine,
    id: string,
    signal: AbortSignal,
    effect: (container: SimContainer) => void,
  ): Promise<void> {
    return call({ method, mutating: true, target: id, signal }, () =>
      memory.runOwnOperation(id, async () => {
        memory.invalidate(id);
        effect(engine.container(id));
      }),
    );
  }

  async function* events(signal: AbortSignal): AsyncGenerator<EngineEvent> {
    await call({ method: 'events', mutating: false, target: '', signal }, () => {});
    const queue: EngineEvent[] = [createGlobalEvent('connected', clock.nowMs())];
    let wake = () => {};
    let ended: 'outage' | 'asked' | null = null;
    const end = (reason: 'outage' | 'asked') => {
      if (ended !== null) return;
      ended = reason;
      memory.streamClosed();
      wake();
    };
    const listener = (event: SimEvent) => {
      memory.recordEvent(
        {
          kind: event.kind,
          action: event.action,
          containerId: event.containerId,
          signal: event.signal,
          atMs: event.atMs,
        },
        event.project,
      );
      const { kind, action, id, project, service, names, atMs, exitCode } = event;
      queue.push({ kind, action, id, project, service, names, atMs, exitCode });
      wake();
    };
    memory.streamOpened();
    engine.listeners.add(listener);
    const unsubscribe = world.onOutage(() => end('outage'));
    const stops = [signal, closing.signal];
    const onAbort = () => end('asked');
    for (const stop of stops) stop.addEventListener('abort', onAbort, { once: true });
    if (stops.some((stop) => stop.aborted)) end('asked');
    try {
      for (;;) {
        const event = queue.shift();
        if (event !== undefined) {
          yield event;
          continue;
        }
        if (ended !== null) break;
        await new Promise<void>((resolve) => {
          wake = resolve;
        });
      }
    } finally {
      end('asked');
      engine.listeners.delete(listener);
      unsubscribe();
      for (const stop of stops) stop.removeEventListener('abort', onAbort);
    }
    if (hasCrashed) throw new CrashError('the simulated process has already crashed');
    if ((ended as string | null) === 'outage') throw unreachable();
  }

  async function* logs(id: string, input: Parameters<ContainerEngine['logs']>[1]): AsyncGenerator<LogLine> {
    const container = await call({ method: 'logs', mutating: false, target: id, signal: input.signal }, () =>
      engine.container(id),
    );
    const since = container.logs.filter(({ atMs }) => input.sinceMs === undefined || atMs >= input.sinceMs);
    let last = container.logs.at(-1);
    const format = ({ line, atMs }: (typeof since)[number]): LogLine => (input.timestamps ? { ...line, atMs } : line);
    yield* (input.tail > 0 ? since.slice(-input.tail) : []).map(format);
    if (!input.follow) return;
    for (;;) {
      engine.applyDueChanges();
      const from = last === undefined ? 0 : container.logs.indexOf(last) + 1;
      for (const entry of container.logs.slice(from)) {
        last = entry;
        yield format(entry);
      }
      if (!isAlive(container) || input.signal?.aborted || closing.signal.aborted) return;
      if (!world.isReachable) throw unreachable();
      await clock.sleep(50, input.signal).catch(() => {});
    }
  }

  return {
    info: (signal) =>
      call({ method: 'info', mutating: false, target: '', signal }, () => ({
        id: engine.id,
        name: 'simulated',
        version: '26.1.5',
        apiVersion: '1.45',
        composeVersion: world.composeVersion,
      })),

    buildxVersion: async () => '0.29.1',

    composeVersion: async () => world.composeVersion,

    observeProject: (project, signal, inspect = 'all') =>
      call({ method: 'observe', mutating: false, target: `only ${project}`, signal }, () =>
        [...engine.containers.values()]
          .filter(({ spec }) => spec.labels[composeLabel.project] === project)
          .map((container) =>
            engine.observed(
              container,
              memory.wasStoppedManually(container.id),
              memory.getDetail(container.id) ?? (inspect === 'all' ? engine.detail(container) : null),
            ),
          ),
      ),

    // The simulated images have no files.
    readFile: async () => null,

    listChangedPaths: async (id) =>
      Object.entries(engine.layers.get(id) ?? {}).map(([path, { isInImage }]) => ({ path, isAdded: !isInImage })),

    async readFileStart(id, path, maxBytes) {
      const file = engine.layers.get(id)?.[path];
      if (!file) return null;
      return {
        bytes: file.content.subarray(0, maxBytes),
        sizeBytes: file.content.length,
        modifiedAtMs: file.modifiedAtMs,
        owner: file.owner,
      };
    },

    listProcesses: (id, signal) =>
      call({ method: 'observe', mutating: false, target: `processes of ${id}`, signal }, () => {
        const scripted = world.listProcesses(id);
        if (scripted) return scripted;
        const container = engine.containers.get(id);
        if (container?.state === 'running') return [(container.spec.command ?? []).join(' ')];
        throw new Fault('ENGINE_REFUSED', `container ${id} is not running`, {
          data: { status: container ? 409 : 404 },
        });
      }),

    readUsage: (id, signal) =>
      call({ method: 'readUsage', mutating: false, target: id, signal }, () =>
        engine.containers.get(id)?.state === 'running'
          ? { cpuPercent: 1, memoryBytes: 2 ** 20, memoryLimitBytes: 2 ** 30 }
          : null,
      ),

    readSettings: (id, signal) =>
      call({ method: 'observe', mutating: false, target: `settings of ${id}`, signal }, () => {
        const spec = engine.containers.get(id)?.spec;
        if (!spec) throw new Fault('ENGINE_REFUSED', `No such container: ${id}`, { data: { status: 404 } });
        return { container: spec.settings ?? { image: spec.image }, image: {} };
      }),

    observeImages: (signal) =>
      call({ method: 'observe', mutating: false, target: 'images', signal }, () => listImages(engine)),

    observe: (options) =>
      call({ method: 'observe', mutating: false, target: String(options.inspect), signal: options.signal }, () => {
        const wanted = typeof options.inspect === 'string' ? null : new Set(options.inspect);
        const { onlyProjects } = options;
        const getProject = (container: SimContainer) => container.spec.labels[composeLabel.project] ?? '';
        const all = [...engine.containers.values()].filter(
          (found) => onlyProjects?.includes(getProject(found)) ?? true,
        );
        memory.syncContainers(new Map(all.map((container) => [container.id, getProject(container)])), !onlyProjects);
        const shared = new Set(
          all
            .filter((container) => wanted?.has(getProject(container)))
            .flatMap(({ spec }) => spec.shares?.map(({ id }) => id) ?? []),
        );
        return {
          atMs: clock.nowMs(),
          ...(onlyProjects ? { onlyProjects } : {}),
          containers: all.map((container) => {
            let detail: ContainerDetail | null = memory.getDetail(container.id);
            if (
              detail === null &&
              options.inspect !== 'known' &&
              (wanted === null || wanted.has(getProject(container)) || shared.has(container.id))
            ) {
              detail = engine.detail(container);
              memory.putDetail(container.id, memory.getVersion(container.id), detail);
            }
            return engine.observed(container, memory.wasStoppedManually(container.id), detail);
          }),
          networks: [...engine.networks.values()].map(({ id, name, labels, internal, subnets = [] }) =>
            toObservedNetwork({
              Id: id,
              Name: name,
              Labels: labels,
              Internal: internal,
              ...(subnets.length > 0 && { IPAM: { Config: subnets.map((Subnet) => ({ Subnet })) } }),
            }),
          ),
          volumes: [...engine.volumes.values()].map(({ name, labels, options, createdAt }) =>
            toObservedVolume({ Name: name, CreatedAt: createdAt, Labels: labels, Options: options ?? null }),
          ),
          images: listImages(engine),
        };
      }),

    events,

    resolve: (input) =>
      call(
        { method: 'resolve', mutating: false, target: input.project, signal: input.signal, needsEngine: false },
        () => {
          const texts =
            input.text === undefined
              ? input.files.map((path) => {
                  const text = world.readFile(path);
                  if (text === null) throw invalidProjectFault(`open ${path}: no such file or directory`);
                  return { name: path.replace(`${input.directory}/`, ''), text };
                })
              : [{ name: '-', text: input.text }];
          const overrides = (input.overrides ?? []).map((text, index) => ({
            name: `override-${index + 1}.json`,
            text,
          }));
          const dotEnv = (input.envFiles ?? [join(input.directory, '.env')])
            .map((path) => world.readFile(path) ?? '')
            .join('\n');
          return resolveProject({
            project: input.project,
            directory: input.directory,
            texts: [...texts, ...overrides],
            profiles: input.profiles,
            skipConsistency: input.skipConsistency,
            variables: {
              ...readEnvFile(dotEnv),
              COMPOSE_PROJECT_NAME: input.project,
              ...input.environment,
            },
            readFile: world.readFile,
          });
        },
      ),

    up: (input) =>
      call(
        { method: 'up', mutating: true, target: `${input.project}: ${input.services.join(' ')}`, signal: input.signal },
        (createOnly) =>
          memory.runOwnOperation(input.project, async () => {
            memory.invalidateProject(input.project);
            const existing = new Set(engine.containers.keys());
            try {
              const networks = [...engine.networks.values()].map(({ name, labels }) => ({
                name,
                project: labels[composeLabel.project] ?? '',
                key: labels[composeLabel.network] ?? '',
                configHash: labels[composeLabel.configHash] ?? '',
              }));
              const model = joinSharedNetworks(input.model, input.project, networks);
              if (input.services.length > 0) await simulateUp(engine, clock, { ...input, model }, createOnly);
            } finally {
              if (!createOnly)
                input.model.recordCreated?.(
                  [...engine.containers.values()]
                    .filter(({ spec }) => spec.labels[composeLabel.project] === input.project)
                    .map((container) => ({
                      service: container.spec.labels[composeLabel.service] ?? '',
                      configHash: container.spec.labels[composeLabel.configHash] ?? '',
                      isNew: !existing.has(container.id),
                      resources: engine.detail(container).resources,
                    })),
                );
              memory.invalidateProject(input.project);
            }
          }),
      ),

    down: (project, signal) =>
      call({ method: 'down', mutating: true, target: project, signal }, () =>
        memory.runOwnOperation(project, async () => simulateDown(engine, project)),
      ),

    build: (input) =>
      call(
        {
          method: 'build',
          mutating: true,
          target: `${input.project}: ${input.services.join(' ')}`,
          signal: input.signal,
        },
        () => {
          const model = toJs(parseRawJson(input.model.text)) as {
            services?: Record<string, { build?: SimBuild }>;
          };
          for (const name of input.services) {
            const service = model.services?.[name];
            if (service === undefined) throw new Fault('BUILD_FAILED', `no such service: ${name}`);
            if (service.build === undefined) continue;
            const reference = getServiceImage(input.project, name, service);
            buildSimImage(world, reference, service.build);
            input.note?.(`${name} Built`);
          }
        },
      ),

    pull: (image, signal) =>
      call({ method: 'pull', mutating: true, target: image, signal }, () => pullSimImage(world, image)),
    readRegistryDigest: (image, signal) =>
      call({ method: 'readRegistryDigest', mutating: false, target: image, signal }, () => readSimDigest(world, image)),
    findImageId: (image, signal) =>
      call({ method: 'observe', mutating: false, target: 'images', signal }, () => engine.imageId(image)),
    listImageVolumes: () => Promise.reject(new Fault('ENGINE_REFUSED', 'the simulator knows no image volumes')),
    readImageDefaults: async () => ({ environment: {}, user: '', command: [] }),
    digestImageContent: (id, signal) =>
      call({ method: 'digestImageContent', mutating: false, target: id, signal }, () => {
        const found = engine.images.has(id) ? id : engine.imageId(id);
        return found === null ? null : (world.builtContents.get(found) ?? found);
      }),
    // A simulated build of the same content gets the same ID.
    findEqualImage: async () => null,
    // Simulated images have no files.
    digestImageFiles: async () => new Map(),
    digestFile: async () => null,
    tagImage: (id, reference, signal) =>
      call({ method: 'tagImage', mutating: true, target: reference, signal }, () => {
        const image = engine.images.get(id);
        if (!image) throw new Fault('IMAGE_MISSING', `No such image: ${id}`, { data: { image: id } });
        engine.addImage(image, reference);
      }),
    async *saveImage(id, signal) {
      yield await call({ method: 'saveImage', mutating: false, target: id, signal }, () => {
        const image = engine.images.get(id);
        if (!image) throw new Fault('IMAGE_MISSING', `No such image: ${id}`, { data: { image: id } });
        return Buffer.from(JSON.stringify({ ...image, digests: [] }));
      });
    },
    async loadImage(stream, signal) {
      const chunks: Uint8Array[] = [];
      for await (const chunk of stream) chunks.push(chunk);
      await call({ method: 'loadImage', mutating: true, target: '', signal }, () => {
        engine.addImage(JSON.parse(Buffer.concat(chunks).toString()), null);
      });
    },
    removeImage: (id, signal) =>
      call({ method: 'removeImage', mutating: true, target: id, signal }, () => removeSimImage(world, id)),

    start: (id, signal) => mutateContainer('start', id, signal, (container) => engine.start(container)),
    stop: (id, signal) => mutateContainer('stop', id, signal, (container) => engine.stop(container)),
    restart: (id, signal) =>
      mutateContainer('restart', id, signal, (container) => {
        engine.stop(container);
        engine.start(container);
      }),
    kill: (id, signalName, signal) =>
      mutateContainer('kill', id, signal, (container) => engine.kill(container, signalName)),
    pause: (id, signal) => mutateContainer('pause', id, signal, (container) => engine.pause(container)),
    unpause: (id, signal) => mutateContainer('unpause', id, signal, (container) => engine.unpause(container)),
    rename: (id, name, signal) => mutateContainer('rename', id, signal, (container) => engine.rename(container, name)),
    remove: (id, signal) =>
      call({ method: 'remove', mutating: true, target: id, signal }, () =>
        memory.runOwnOperation(id, async () => {
          const container = engine.containers.get(id);
          if (container !== undefined) engine.remove(container);
        }),
      ),
    setRestartPolicy: (id, restart, signal) =>
      mutateContainer('setRestartPolicy', id, signal, (container) =>
        engine.update(container, { ...container.resources, restart }),
      ),
    update: (id, resources, signal) =>
      mutateContainer('update', id, signal, (container) => {
        const fields = (['memoryBytes', 'memoryReservationBytes', 'nanoCpus', 'cpuShares', 'cpuset'] as const).filter(
          (field) => !resources[field] && container.resources[field],
        );
        if (fields.length > 0) {
          throw new Fault(
            'ENGINE_REFUSED',
            `Docker cannot remove limits from an existing container: ${fields.join(', ')}`,
            {
              data: { reason: 'recreate', container: id, fields },
            },
          );
        }
        engine.update(container, resources);
      }),
    connect: (id, network, { aliases }, signal) =>
      mutateContainer('connect', id, signal, (container) =>
        engine.connect(container, engine.network(network), aliases),
      ),
    disconnect: (id, network, signal) =>
      mutateContainer('disconnect', id, signal, (container) => engine.disconnect(container, network)),
    createNetwork: ({ Name: name, Labels, Internal, IPAM }, signal) =>
      call({ method: 'createNetwork', mutating: true, target: name, signal }, () => {
        const subnets = ((IPAM as { Config?: { Subnet?: string }[] })?.Config ?? []).flatMap(
          (pool) => pool.Subnet ?? [],
        );
        engine.addNetwork({ name, internal: Internal === true, labels: Labels ?? {}, subnets });
      }),
    removeNetwork: (id, signal) =>
      call({ method: 'removeNetwork', mutating: true, target: id, signal }, () => engine.removeNetwork(id)),
    // Simulated files have no owners.
    hasFilesOf: async () => false,
    chownVolume: (volume, owner, image, signal) =>
      call({ method: 'chownVolume', mutating: true, target: volume, signal }, () => {
        const found = engine.volumes.get(volume);
        if (found === undefined)
          throw new Fault('ENGINE_REFUSED', `get ${volume}: no such volume`, { data: { status: 404 } });
        if (engine.imageId(image) === null)
          throw new Fault('IMAGE_MISSING', `No such image: ${image}`, { data: { image } });
        found.owner = { mode: owner.mode, uid: owner.uid, gid: owner.gid };
      }),

    logs,

    exec: (id, input) =>
      call({ method: 'exec', mutating: true, target: id }, async () => {
        if (input.signal.aborted) return { exitCode: -1, timedOut: true };
        const container = engine.container(id);
        if (container.state !== 'running') {
          throw new Fault('ENGINE_REFUSED', `container ${id} is not running`, { data: { status: 409 } });
        }
        const result = world.execResult(container, input.command) ?? simulateCommand(input.command);
        const untilMs = clock.nowMs() + (result.durationMs ?? 0);
        for (const line of result.lines ?? []) input.onLine(line);
        while (clock.nowMs() < untilMs) {
          if (container.state !== 'running') return { exitCode: 137, timedOut: false };
          const isAborted = await clock.sleep(Math.min(untilMs - clock.nowMs(), 1000), input.signal).then(
            () => false,
            () => true,
          );
          if (isAborted) return { exitCode: 137, timedOut: true };
        }
        return { exitCode: result.exitCode, timedOut: false };
      }),
    // There is nothing to kill, because simulated commands end with the process that started them.
    hasMarked: async () => false,
    endMarked: (id, _mark, signal) => call({ method: 'endMarked', mutating: true, target: id, signal }, () => {}),

    async close() {
      closing.abort();
    },
  };
}

function simulateCommand(command: readonly string[]) {
  const script = readScript(command);
  const [program = ''] = command;
  if (script.end === null && program.startsWith('/')) {
    return {
      exitCode: 127,
      lines: [{ stream: 'stderr', text: `exec: "${program}": no such file or directory` } as const],
    };
  }
  return {
    exitCode: script.end?.code ?? 0,
    lines: script.lines.map(({ line }) => line),
    durationMs: script.end?.atMs ?? 0,
  };
}

function unreachable(): Fault {
  return new Fault('ENGINE_UNREACHABLE', 'the simulated engine cannot be reached', { data: { host: 'sim' } });
}
