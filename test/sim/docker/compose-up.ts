// Simulates `docker compose up` and `down` with the ordering, partial failures and quirks measured on real Compose.

import { composeLabel } from '../../../src/adapters/docker/api/objects.ts';
import { Fault } from '../../../src/core/fault.ts';
import { type Hashes, hashProject, hashWithIds } from '../../../src/core/render/config-hash.ts';
import { parseRawJson, toJs } from '../../../src/core/render/raw-json.ts';
import type { Resources } from '../../../src/core/state/desired.ts';
import type { ContainerDetail } from '../../../src/core/state/observed.ts';
import { readServiceSettings } from '../../../src/core/takeover/settings.ts';
import type { Clock } from '../../../src/ports/clock.ts';
import type { UpInput } from '../../../src/ports/container-engine.ts';
import { getServiceImage } from './compose-config.ts';
import { isAlive, type SimContainer, type SimEngine, type SimNetwork } from './engine-state.ts';

// biome-ignore lint/suspicious/noExplicitAny: a resolved model, as JSON
type Loose = any;

const imageLabel = 'com.docker.compose.image';
const dependencyPollMs = 500;

interface Project {
  readonly input: UpInput;
  readonly model: Loose;
  readonly hashes: Hashes;
  /** The selected services, with dependencies first. */
  readonly order: readonly string[];
}

/** With `createOnly`, containers are created but not started, as if the process had crashed midway. */
export async function simulateUp(engine: SimEngine, clock: Clock, input: UpInput, createOnly: boolean): Promise<void> {
  // Compose escapes `$` as `$$` when it prints a model and unescapes it when it reads one.
  const text = input.model.text;
  const model: Loose = toJs(parseRawJson(text.replace(/\$\$/g, () => '$')));
  for (const name of input.services) {
    if (model.services?.[name] === undefined) throw new Fault('COMPOSE_FAILED', `no such service: ${name}`);
  }
  const project: Project = { input, model, hashes: hashProject(text), order: dependencyOrder(model, input.services) };
  const networks = ensureNetworks(engine, project);
  const changed = ensureVolumes(engine, project);
  for (const name of project.order) ensureService(engine, project, name, networks);
  if (createOnly) return;
  if (!input.noStart) for (const name of project.order) await startService(engine, clock, project, name);
  // Compose keeps a volume whose definition changed and continues, so the error is reported only at the end.
  if (changed !== null) {
    throw new Fault(
      'VOLUME_CHANGED',
      `the definition of volume ${changed} changed, but the existing volume was not recreated`,
      {
        data: { volume: changed },
      },
    );
  }
}

export function simulateDown(engine: SimEngine, project: string): void {
  for (const container of [...engine.containers.values()]) {
    const { labels } = container.spec;
    const isOwn = Boolean(labels[composeLabel.configHash]) || labels[composeLabel.oneOff] === 'True';
    if (labels[composeLabel.project] === project && isOwn) engine.remove(container);
  }
  for (const network of [...engine.networks.values()]) {
    const isUsed = [...engine.containers.values()].some(
      (container) => isAlive(container) && container.networks.some(({ id }) => id === network.id),
    );
    if (network.labels[composeLabel.project] === project && !isUsed) engine.removeNetwork(network.id);
  }
}

function dependencyOrder(model: Loose, selected: readonly string[]): string[] {
  const order: string[] = [];
  const visit = (name: string, path: readonly string[]) => {
    if (path.includes(name))
      throw new Fault('COMPOSE_FAILED', `dependency cycle detected: ${[...path, name].join(' -> ')}`);
    for (const other of Object.keys(model.services[name]?.depends_on ?? {}).sort()) visit(other, [...path, name]);
    if (!order.includes(name)) order.push(name);
  };
  for (const name of [...selected].sort()) visit(name, []);
  return order.filter((name) => selected.includes(name));
}

function ensureNetworks(engine: SimEngine, project: Project): Map<string, SimNetwork> {
  const { model, input, hashes } = project;
  const networks = new Map<string, SimNetwork>();
  const used = new Set(project.order.flatMap((name) => Object.keys(model.services[name].networks ?? {})));
  for (const key of used) {
    const definition = model.networks?.[key] ?? {};
    const name: string = definition.name ?? `${input.project}_${key}`;
    const found = engine.findNetwork(name);
    if (definition.external) {
      if (found === undefined)
        throw new Fault('COMPOSE_FAILED', `network ${name} declared as external, but could not be found`);
      networks.set(key, found);
      continue;
    }
    if (found !== undefined && found.labels[composeLabel.network] !== key) {
      const label = found.labels[composeLabel.network] ?? '';
      throw new Fault(
        'NETWORK_CONFLICT',
        `network ${name} was found but has incorrect label ${composeLabel.network} set to "${label}" (expected: "${key}")`,
        {
          data: { network: name },
        },
      );
    }
    const hash = hashes.networks.get(key) ?? '';
    const createNetwork = () =>
      engine.addNetwork({
        name,
        internal: Boolean(definition.internal),
        subnets: (definition.ipam?.config ?? []).flatMap(({ subnet }: Loose) => subnet ?? []),
        labels: {
          ...(definition.labels ?? {}),
          [composeLabel.project]: input.project,
          [composeLabel.network]: key,
          [composeLabel.configHash]: hash,
        },
      });
    if (found === undefined) {
      networks.set(key, createNetwork());
      input.note?.(`Network ${name} Created`);
    } else if (found.labels[composeLabel.configHash] !== hash) {
      networks.set(key, replaceNetwork(engine, found, createNetwork));
      input.note?.(`Network ${name} Recreated`);
    } else {
      networks.set(key, found);
    }
  }
  return networks;
}

// Compose reconnects and restarts the containers without their aliases, so their service names no longer resolve.
function replaceNetwork(engine: SimEngine, old: SimNetwork, createNetwork: () => SimNetwork): SimNetwork {
  const users = [...engine.containers.values()].filter((container) =>
    container.networks.some((attached) => attached.id === old.id),
  );
  const running = users.filter(isAlive);
  for (const container of running) engine.stop(container);
  for (const container of users) engine.disconnect(container, old.id);
  engine.removeNetwork(old.id);
  const network = createNetwork();
  for (const container of users) engine.connect(container, network, []);
  for (const container of running) engine.start(container);
  return network;
}

function ensureVolumes(engine: SimEngine, { model, input, hashes, order }: Project): string | null {
  let changed: string | null = null;
  for (const service of order) {
    for (const mount of model.services[service].volumes ?? []) {
      if (mount.type !== 'volume' || !mount.source) continue;
      const definition = model.volumes?.[mount.source] ?? {};
      const name: string = definition.name ?? `${input.project}_${mount.source}`;
      const found = engine.volumes.get(name);
      if (definition.external) {
        if (found === undefined) throw new Fault('COMPOSE_FAILED', `external volume "${name}" not found`);
        continue;
      }
      const hash = hashes.volumes.get(mount.source) ?? '';
      if (found === undefined) {
        engine.addVolume(
          name,
          {
            ...(definition.labels ?? {}),
            [composeLabel.project]: input.project,
            [composeLabel.volume]: mount.source,
            [composeLabel.configHash]: hash,
          },
          definition.driver_opts,
        );
        input.note?.(`Volume ${name} Created`);
      } else if (
        found.labels[composeLabel.project] === input.project &&
        found.labels[composeLabel.configHash] !== hash
      ) {
        changed = name;
      }
    }
  }
  return changed;
}

function listContainers(engine: SimEngine, project: string, service: string): SimContainer[] {
  return [...engine.containers.values()].filter(
    ({ spec: { labels } }) =>
      labels[composeLabel.project] === project &&
      labels[composeLabel.service] === service &&
      // Compose ignores containers that lack the config hash label.
      labels[composeLabel.configHash] !== undefined &&
      labels[composeLabel.oneOff] !== 'True',
  );
}

function firstByName(containers: readonly SimContainer[]): SimContainer | undefined {
  return [...containers].sort((left, right) => (left.name < right.name ? -1 : 1))[0];
}

function ensureService(
  engine: SimEngine,
  project: Project,
  name: string,
  networks: ReadonlyMap<string, SimNetwork>,
): void {
  const { input, model } = project;
  const service = model.services[name];
  const expected: number = service.scale ?? service.deploy?.replicas ?? 1;
  const image = getServiceImage(input.project, name, service);
  const imageId = engine.imageId(image);
  const hashed = project.hashes.services.get(name)!;
  const ids = new Map<string, string>();
  for (const parent of hashed.parents) {
    const first = firstByName(listContainers(engine, input.project, parent));
    if (first === undefined)
      throw new Fault('COMPOSE_FAILED', `cannot share namespace with service ${parent}: container missing`);
    ids.set(parent, first.id);
  }
  const hash = hashWithIds(hashed, ids) ?? hashed.hash;
  const isObsolete = (container: SimContainer): boolean => {
    if (input.noRecreate) return false;
    const { labels, mounts } = container.spec;
    if (input.forceRecreate || labels[composeLabel.configHash] !== hash) return true;
    if (imageId !== null && labels[imageLabel] !== imageId) return true;
    if (container.state === 'running') {
      for (const key of Object.keys(service.networks ?? {})) {
        if (!container.networks.some((attached) => attached.id === networks.get(key)?.id)) return true;
      }
    }
    return (service.volumes ?? []).some(
      (volume: Loose) =>
        volume.type === 'volume' &&
        volume.source &&
        !mounts.some(
          (mount) => mount.kind === 'volume' && mount.name === volumeName(model, input.project, volume.source),
        ),
    );
  };
  const getNumber = (container: SimContainer) => Number(container.spec.labels[composeLabel.number]) || 0;
  const present = listContainers(engine, input.project, name);
  // Scaling down removes outdated containers first, then those with the highest numbers.
  const kept = [...present].sort(
    (left, right) => Number(isObsolete(left)) - Number(isObsolete(right)) || getNumber(left) - getNumber(right),
  );
  for (const container of kept.splice(expected)) {
    engine.remove(container);
    input.note?.(`Container ${container.name} Removed`);
  }
  const create = (number: number) => {
    if (imageId === null) throw new Fault('IMAGE_MISSING', `No such image: ${image}`, { data: { image } });
    const containerName = service.container_name ?? `${input.project}-${name}-${number}`;
    return engine.create({
      name: containerName,
      image,
      imageId,
      labels: {
        ...(engine.images.get(imageId)?.labels ?? {}),
        ...(service.labels ?? {}),
        [composeLabel.project]: input.project,
        [composeLabel.service]: name,
        [composeLabel.number]: String(number),
        [composeLabel.oneOff]: 'False',
        [composeLabel.configHash]: hash,
        [composeLabel.workingDir]: input.projectDir,
        [imageLabel]: imageId,
      },
      command: buildCommand(service),
      settings: readServiceSettings(model, name),
      networks: Object.entries<Loose>(service.networks ?? {}).map(([key, use]) => {
        const network = networks.get(key)!;
        return { name: network.name, id: network.id, aliases: [containerName, name, ...(use?.aliases ?? [])] };
      }),
      mounts: (service.volumes ?? []).map((volume: Loose) => ({
        kind: volume.type,
        name: volume.type === 'volume' && volume.source ? volumeName(model, input.project, volume.source) : '',
        source: volume.type === 'bind' ? volume.source : '',
        destination: volume.target,
        ...(volume.read_only ? { isReadOnly: true as const } : {}),
      })),
      ports: (service.ports ?? []).map((port: Loose) => ({
        hostIp: port.host_ip ?? '0.0.0.0',
        published: Number(port.published) || 0,
        target: Number(port.target),
        protocol: port.protocol ?? 'tcp',
      })),
      resources: readResources(service),
      hasHealthcheck: Boolean(service.healthcheck && !service.healthcheck.disable),
      shares: resolveShares(service, ids, engine),
    });
  };
  for (const container of kept) {
    if (!isObsolete(container)) continue;
    // Check the image first, so that the old container survives if it is missing.
    if (imageId === null) throw new Fault('IMAGE_MISSING', `No such image: ${image}`, { data: { image } });
    for (const dependent of listRestartedDependents(model, project.order, name)) {
      for (const dependentContainer of listContainers(engine, input.project, dependent))
        engine.stop(dependentContainer);
    }
    engine.remove(container);
    create(getNumber(container));
    input.note?.(`Container ${container.name} Recreated`);
  }
  let next = Math.max(0, ...present.map(getNumber));
  for (let missing = expected - kept.length; missing > 0; missing -= 1) {
    next += 1;
    const container = create(next);
    input.note?.(`Container ${container.name} Created`);
  }
}

function resolveShares(service: Loose, ids: ReadonlyMap<string, string>, engine: SimEngine): ContainerDetail['shares'] {
  const findIdByName = (name: string): string => {
    const found = [...engine.containers.values()].find((container) => container.name === name);
    if (!found) throw new Fault('ENGINE_REFUSED', `No such container: ${name}`, { data: { status: 404 } });
    return found.id;
  };
  const shares: { what: 'network' | 'pid' | 'ipc' | 'volumes'; id: string }[] = [];
  for (const [key, what] of [['network_mode', 'network'] as const, ['pid', 'pid'] as const, ['ipc', 'ipc'] as const]) {
    const [, kind, name = ''] = /^(service|container):(.+)$/.exec(service[key] ?? '') ?? [];
    const id = kind === 'container' ? findIdByName(name) : ids.get(name);
    if (id !== undefined) shares.push({ what, id });
  }
  for (const from of service.volumes_from ?? []) {
    const id = ids.get(String(from).split(':')[0]!);
    if (id !== undefined) shares.push({ what: 'volumes', id });
  }
  return shares;
}

/** Lists the selected services that restart when `name` is recreated. Compose does not see unselected services. */
function listRestartedDependents(model: Loose, order: readonly string[], name: string): readonly string[] {
  return order.filter((other) => model.services[other].depends_on?.[name]?.restart === true);
}

async function startService(engine: SimEngine, clock: Clock, project: Project, name: string): Promise<void> {
  const { input, model, order } = project;
  for (const [other, rule] of Object.entries<Loose>(model.services[name].depends_on ?? {})) {
    // Compose waits only for selected dependencies, because it does not see the others.
    if (!order.includes(other)) continue;
    await waitFor(engine, clock, input, other, rule.condition).catch((error: unknown) => {
      if (rule.required !== false || input.signal.aborted) throw error;
    });
  }
  for (const container of listContainers(engine, input.project, name)) {
    if (container.state === 'running') continue;
    engine.start(container);
    input.note?.(`Container ${container.name} Started`);
  }
}

async function waitFor(
  engine: SimEngine,
  clock: Clock,
  input: UpInput,
  service: string,
  condition: string,
): Promise<void> {
  if (condition !== 'service_healthy' && condition !== 'service_completed_successfully') return;
  for (;;) {
    engine.applyDueChanges();
    input.signal.throwIfAborted();
    const containers = listContainers(engine, input.project, service);
    if (condition === 'service_healthy') {
      for (const container of containers) {
        // The engine marks a container as unhealthy when it exits, and that holds until it runs again.
        if (container.health === 'unhealthy' || container.state === 'restarting') {
          throw new Fault('SERVICE_UNHEALTHY', `dependency failed to start: container ${container.name} is unhealthy`, {
            data: { container: container.name },
          });
        }
        if (container.state === 'exited') {
          throw new Fault(
            'SERVICE_CRASHED',
            `dependency failed to start: container ${container.name} exited (${container.exitCode})`,
            {
              data: { container: container.name, exitCode: container.exitCode ?? -1 },
            },
          );
        }
      }
      if (containers.every((container) => container.health === 'healthy')) return;
    } else {
      for (const container of containers) {
        if (container.state === 'exited' && container.exitCode !== 0) {
          throw new Fault(
            'ONE_SHOT_FAILED',
            `service "${service}" didn't complete successfully: exit ${container.exitCode}`,
            {
              data: { service, exitCode: container.exitCode ?? -1 },
            },
          );
        }
      }
      if (containers.every((container) => container.state === 'exited')) return;
    }
    await clock.sleep(dependencyPollMs, input.signal);
  }
}

function buildCommand(service: Loose): readonly string[] | null {
  if (service.entrypoint) return [...service.entrypoint, ...(service.command ?? [])];
  return service.command;
}

function volumeName(model: Loose, project: string, key: string): string {
  return model.volumes?.[key]?.name ?? `${project}_${key}`;
}

function readResources(service: Loose): Resources {
  const limits = service.deploy?.resources?.limits ?? {};
  const reservations = service.deploy?.resources?.reservations ?? {};
  const policy = service.deploy?.restart_policy;
  const condition =
    policy === undefined
      ? (service.restart ?? 'no')
      : policy.condition === 'any'
        ? 'always'
        : (policy.condition ?? 'always');
  return {
    memoryBytes: Number(limits.memory ?? service.mem_limit ?? 0),
    memoryReservationBytes: Number(reservations.memory ?? service.mem_reservation ?? 0),
    nanoCpus: Math.round(Number(limits.cpus ?? service.cpus ?? 0) * 1e9),
    cpuShares: Number(service.cpu_shares ?? 0),
    cpuset: service.cpuset ?? '',
    pidsLimit: Math.max(0, Number(limits.pids ?? service.pids_limit ?? 0)),
    restart: condition === 'on-failure' && policy?.max_attempts ? `on-failure:${policy.max_attempts}` : condition,
  };
}
