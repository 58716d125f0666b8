// Simulates a container engine without Compose. It is deterministic: the clock is injected and IDs come from a seed.

import { createHash } from 'node:crypto';
import { composeLabel } from '../../../src/adapters/docker/api/objects.ts';
import { Fault } from '../../../src/core/fault.ts';
import type { Resources } from '../../../src/core/state/desired.ts';
import type { ContainerDetail, ContainerState, ObservedContainer } from '../../../src/core/state/observed.ts';
import { subnetsOverlap } from '../../../src/core/subnets.ts';
import type { ContainerSettings } from '../../../src/core/takeover/settings.ts';
import type { Clock } from '../../../src/ports/clock.ts';
import type { LogLine } from '../../../src/ports/container-engine.ts';
import { type Behaviour, readScript } from './behaviour.ts';

export interface SimPort {
  readonly hostIp: string;
  /** The host port. If it is 0, the engine assigns one when the container starts. */
  readonly published: number;
  readonly target: number;
  readonly protocol: string;
}

export interface ContainerSpec {
  readonly name: string;
  readonly image: string;
  readonly imageId: string;
  readonly labels: Readonly<Record<string, string>>;
  readonly command: readonly string[] | null;
  readonly networks: readonly { readonly name: string; readonly id: string; readonly aliases: readonly string[] }[];
  readonly mounts: ObservedContainer['mounts'];
  readonly ports: readonly SimPort[];
  readonly resources: Resources;
  readonly hasHealthcheck: boolean;
  readonly autoRemove?: true;
  /** Absent for a container that a test created without Compose. */
  readonly settings?: ContainerSettings;
  readonly shares?: ContainerDetail['shares'];
}

interface ScheduledChange {
  readonly atMs: number;
  readonly apply: () => void;
}

export interface SimContainer {
  readonly id: string;
  readonly spec: ContainerSpec;
  name: string;
  state: ContainerState;
  health: ObservedContainer['health'];
  exitCode: number | null;
  readonly createdAtMs: number;
  startedAtMs: number;
  /** An engine-wide sequence number that orders starts within the same millisecond. */
  startOrder: number;
  finishedAtMs: number;
  /** Set by a test. The next start ends it. */
  coveredMounts?: ObservedContainer['coveredMounts'];
  restartCount: number;
  /** The restarts since the last long run, which set the delay. Such a run does not reset `restartCount`. */
  quickRestarts: number;
  error: string;
  resources: Resources;
  networks: { name: string; id: string; aliases: readonly string[] }[];
  ports: readonly SimPort[];
  due: ScheduledChange[];
  readonly logs: { readonly atMs: number; readonly line: LogLine }[];
}

export interface SimNetwork {
  readonly id: string;
  readonly name: string;
  readonly internal: boolean;
  readonly subnets?: readonly string[];
  readonly labels: Readonly<Record<string, string>>;
}

export interface SimVolume {
  readonly createdAt: string;
  readonly options?: Readonly<Record<string, string>>;
  readonly name: string;
  readonly labels: Readonly<Record<string, string>>;
  owner: { readonly mode: string; readonly uid: number; readonly gid: number } | null;
}

export interface SimImage {
  readonly id: string;
  readonly digests: readonly string[];
  readonly labels: Readonly<Record<string, string>>;
  readonly behaviour: Behaviour | null;
  readonly builtAtMs?: number | undefined;
}

export interface SimEvent {
  readonly kind: 'container' | 'network' | 'volume' | 'image';
  readonly action: string;
  readonly id: string;
  readonly containerId: string;
  readonly project: string;
  readonly service: string;
  readonly names: readonly string[];
  readonly signal: string;
  readonly exitCode: number | null;
  readonly atMs: number;
}

const zeroTime = '0001-01-01T00:00:00Z';
const MAX_LOG_LINES = 10_000;
const INITIAL_RESTART_DELAY_MS = 100;
const MAX_RESTART_DELAY_MS = 60_000;
const RESTART_RESET_MS = 10_000;

export class SimEngine {
  readonly id: string;
  readonly containers = new Map<string, SimContainer>();
  readonly networks = new Map<string, SimNetwork>();
  readonly volumes = new Map<string, SimVolume>();
  readonly images = new Map<string, SimImage>();
  readonly tags = new Map<string, string>();
  /** The host ports that processes outside the engine listen on. */
  readonly externalPorts = new Set<number>();
  /** Behaviour overrides, keyed by `project/service` or image name. */
  /** What every failing health check prints. */
  healthCheckOutput = 'the check failed';
  readonly behaviours = new Map<string, Behaviour>();
  /** The files that each container has written outside its mounts, by its ID and their path. */
  readonly layers = new Map<
    string,
    Record<string, { content: Buffer; modifiedAtMs: number; isInImage?: true; owner?: string }>
  >();
  readonly listeners = new Set<(event: SimEvent) => void>();
  readonly #clock: Clock;
  readonly #seed: string;
  readonly #waiting = new Set<SimContainer>();
  #counter = 0;
  #nextPort = 32768;
  #starts = 0;

  constructor(clock: Clock, seed: string) {
    this.#clock = clock;
    this.#seed = seed;
    this.id = this.nextId();
    for (const name of ['bridge', 'host', 'none']) this.addNetwork({ name, internal: false, labels: {} });
  }

  nextId(): string {
    this.#counter += 1;
    return createHash('sha256').update(`${this.#seed}/${this.#counter}`).digest('hex');
  }

  /** Applies all scheduled changes that are due, in time order. */
  applyDueChanges(): void {
    const nowMs = this.#clock.nowMs();
    for (;;) {
      let next: { container: SimContainer; due: ScheduledChange } | null = null;
      for (const container of this.#waiting) {
        for (const due of container.due) {
          if (due.atMs <= nowMs && (next === null || due.atMs < next.due.atMs)) next = { container, due };
        }
      }
      if (next === null) return;
      const { container, due } = next;
      container.due = container.due.filter((other) => other !== due);
      if (container.due.length === 0) this.#waiting.delete(container);
      due.apply();
    }
  }

  container(id: string): SimContainer {
    const found = this.containers.get(id) ?? [...this.containers.values()].find((container) => container.name === id);
    if (found === undefined) throw new Fault('ENGINE_REFUSED', `No such container: ${id}`, { data: { status: 404 } });
    return found;
  }

  network(idOrName: string): SimNetwork {
    const found = this.networks.get(idOrName) ?? this.findNetwork(idOrName);
    if (found === undefined)
      throw new Fault('ENGINE_REFUSED', `network ${idOrName} not found`, { data: { status: 404 } });
    return found;
  }

  findNetwork(name: string): SimNetwork | undefined {
    for (const network of this.networks.values()) if (network.name === name) return network;
    return undefined;
  }

  addNetwork(network: Omit<SimNetwork, 'id'>): SimNetwork {
    assertValidName(network.name);
    const taken = [...this.networks.values()].flatMap(({ subnets = [] }) => subnets);
    if (network.subnets?.some((subnet) => taken.some((other) => subnetsOverlap(subnet, other))))
      throw new Fault('COMPOSE_FAILED', 'invalid pool request: Pool overlaps with other one on this address space');
    const added = { ...network, id: this.nextId() };
    this.networks.set(added.id, added);
    this.#emit({
      kind: 'network',
      action: 'create',
      id: added.id,
      project: network.labels[composeLabel.project] ?? '',
    });
    return added;
  }

  removeNetwork(id: string): void {
    const network = this.networks.get(id) ?? this.findNetwork(id);
    if (network === undefined) return;
    for (const container of this.containers.values()) {
      if (isAlive(container) && container.networks.some((attached) => attached.id === network.id)) {
        throw new Fault(
          'ENGINE_REFUSED',
          `error while removing network: network ${network.name} has active endpoints`,
          { data: { status: 403 } },
        );
      }
    }
    this.networks.delete(network.id);
    this.#emit({
      kind: 'network',
      action: 'destroy',
      id: network.id,
      project: network.labels[composeLabel.project] ?? '',
    });
  }

  addVolume(name: string, labels: Readonly<Record<string, string>>, options?: SimVolume['options']): SimVolume {
    assertValidName(name);
    const createdAt = new Date(this.#clock.nowMs()).toISOString();
    const volume: SimVolume = { name, labels, createdAt, owner: null, ...(options && { options }) };
    this.volumes.set(name, volume);
    this.#emit({ kind: 'volume', action: 'create', id: name, project: labels[composeLabel.project] ?? '' });
    return volume;
  }

  removeVolume(name: string): void {
    const volume = this.volumes.get(name);
    if (volume === undefined) return;
    for (const container of this.containers.values()) {
      if (container.spec.mounts.some((mount) => mount.kind === 'volume' && mount.name === name)) {
        throw new Fault('ENGINE_REFUSED', `remove ${name}: volume is in use - [${container.id}]`, {
          data: { status: 409 },
        });
      }
    }
    this.volumes.delete(name);
    this.#emit({ kind: 'volume', action: 'destroy', id: name, project: volume.labels[composeLabel.project] ?? '' });
  }

  addImage(image: SimImage, tag: string | null): void {
    // An `@` is valid only before a digest.
    if (tag !== null) assertValidName(tag.replace('@sha256:', ':'));
    this.images.set(image.id, image);
    if (tag !== null) this.tags.set(tag, image.id);
    this.#emit({ kind: 'image', action: 'tag', id: image.id });
  }

  untag(tag: string): void {
    const id = this.tags.get(tag);
    if (id === undefined) return;
    this.tags.delete(tag);
    this.#emit({ kind: 'image', action: 'untag', id });
  }

  imageId(reference: string): string | null {
    return (
      this.tags.get(reference) ??
      this.tags.get(`${reference}:latest`) ??
      [...this.images.values()].find(({ id, digests }) => id === reference || digests.includes(reference))?.id ??
      null
    );
  }

  create(spec: ContainerSpec): SimContainer {
    assertValidName(spec.name);
    assertValidName(spec.labels[composeLabel.project] ?? '');
    const taken = [...this.containers.values()].find((container) => container.name === spec.name);
    if (taken !== undefined) {
      throw new Fault(
        'ENGINE_REFUSED',
        `Conflict. The container name "/${spec.name}" is already in use by container "${taken.id}".`,
        {
          data: { status: 409, reason: 'name-taken', name: spec.name, container: taken.id },
        },
      );
    }
    const container: SimContainer = {
      id: this.nextId(),
      spec,
      name: spec.name,
      state: 'created',
      health: 'none',
      exitCode: null,
      createdAtMs: this.#clock.nowMs(),
      startedAtMs: 0,
      startOrder: 0,
      finishedAtMs: 0,
      restartCount: 0,
      quickRestarts: 0,
      error: '',
      resources: spec.resources,
      networks: spec.networks.map((network) => ({ ...network })),
      ports: spec.ports,
      due: [],
      logs: [],
    };
    this.containers.set(container.id, container);
    this.emitContainerEvent(container, 'create');
    return container;
  }

  /** Does nothing if the container is already running. */
  start(container: SimContainer): void {
    if (!isAlive(container)) container.coveredMounts = undefined;
    if (container.state === 'running') return;
    if (container.state === 'paused') {
      throw new Fault('ENGINE_REFUSED', 'cannot start a paused container, try unpause instead', {
        data: { status: 409, reason: 'paused' },
      });
    }
    const behaviour = this.#getBehaviour(container);
    const refuse = (fault: Fault): never => {
      container.error = fault.message;
      throw fault;
    };
    for (const attached of container.networks) {
      if (!this.networks.has(attached.id))
        refuse(new Fault('ENGINE_REFUSED', `network ${attached.id} not found`, { data: { status: 404 } }));
    }
    for (const { what, id } of container.spec.shares ?? []) {
      const other = this.containers.get(id);
      if (what === 'volumes' || (other && isAlive(other))) continue;
      const message = other
        ? `cannot join ${what} namespace of a non running container: ${id}`
        : `No such container: ${id}`;
      refuse(new Fault('ENGINE_REFUSED', message, { data: { status: 409 } }));
    }
    const ports = container.ports.map((port) => this.#bind(container, port, refuse));
    if (behaviour.kind === 'refuse') refuse(new Fault('ENGINE_REFUSED', behaviour.message, { data: { status: 400 } }));
    container.ports = ports;
    container.restartCount = 0;
    container.quickRestarts = 0;
    this.#run(container);
  }

  stop(container: SimContainer): void {
    this.applyDueChanges();
    if (container.state !== 'running' && container.state !== 'paused' && container.state !== 'restarting') return;
    this.emitContainerEvent(container, 'kill', { signal: '15' });
    this.#exit(container, 143, false);
    this.emitContainerEvent(container, 'stop');
  }

  kill(container: SimContainer, signalName: string): void {
    this.applyDueChanges();
    if (container.state !== 'running' && container.state !== 'paused') {
      throw new Fault('ENGINE_REFUSED', `cannot kill container: ${container.id}: container is not running`, {
        data: { status: 409 },
      });
    }
    const name = signalName.replace(/^SIG/, '').toUpperCase();
    const number = { HUP: 1, INT: 2, QUIT: 3, KILL: 9, USR1: 10, USR2: 12, TERM: 15 }[name];
    if (number === undefined)
      throw new Fault('ENGINE_REFUSED', `Invalid signal: ${signalName}`, { data: { status: 400 } });
    this.emitContainerEvent(container, 'kill', { signal: String(number) });
    if ([2, 3, 9, 15].includes(number)) this.#exit(container, 128 + number, false);
  }

  /** Makes the container exit on its own, so that its restart policy applies. */
  crash(container: SimContainer, code: number): void {
    if (container.state === 'running') this.#exit(container, code, true);
  }

  pause(container: SimContainer): void {
    if (container.state !== 'running')
      throw new Fault('ENGINE_REFUSED', `container ${container.id} is not running`, { data: { status: 409 } });
    container.state = 'paused';
    this.emitContainerEvent(container, 'pause');
  }

  unpause(container: SimContainer): void {
    if (container.state !== 'paused')
      throw new Fault('ENGINE_REFUSED', `container ${container.id} is not paused`, { data: { status: 409 } });
    container.state = 'running';
    this.emitContainerEvent(container, 'unpause');
  }

  rename(container: SimContainer, name: string): void {
    assertValidName(name);
    if ([...this.containers.values()].some((other) => other.name === name)) {
      throw new Fault('ENGINE_REFUSED', `Conflict. The container name "/${name}" is already in use`, {
        data: { status: 409, reason: 'name-taken' },
      });
    }
    const names = [name, container.name];
    container.name = name;
    this.emitContainerEvent(container, 'rename', { names });
  }

  remove(container: SimContainer): void {
    this.stop(container);
    this.#cancel(container);
    this.containers.delete(container.id);
    this.emitContainerEvent(container, 'destroy');
  }

  update(container: SimContainer, resources: Resources): void {
    container.resources = resources;
    this.emitContainerEvent(container, 'update');
  }

  connect(container: SimContainer, network: SimNetwork, aliases: readonly string[]): void {
    if (container.networks.some((attached) => attached.id === network.id)) {
      throw new Fault(
        'ENGINE_REFUSED',
        `endpoint with name ${container.name} already exists in network ${network.name}`,
        { data: { status: 403 } },
      );
    }
    container.networks.push({ name: network.name, id: network.id, aliases: [container.name, ...aliases] });
    this.#emitNetwork(container, network.id, 'connect');
  }

  disconnect(container: SimContainer, networkId: string): void {
    const before = container.networks.length;
    container.networks = container.networks.filter(
      (attached) => attached.id !== networkId && attached.name !== networkId,
    );
    if (container.networks.length === before) {
      throw new Fault('ENGINE_REFUSED', `container ${container.id} is not connected to network ${networkId}`, {
        data: { status: 403 },
      });
    }
    this.#emitNetwork(container, networkId, 'disconnect');
  }

  appendLog(container: SimContainer, line: LogLine, atMs = this.#clock.nowMs()): void {
    container.logs.push({ atMs, line });
    if (container.logs.length > MAX_LOG_LINES) container.logs.shift();
  }

  emitContainerEvent(
    container: SimContainer,
    action: string,
    extra: { signal?: string; exitCode?: number; atMs?: number; names?: readonly string[] } = {},
  ): void {
    this.#emit({
      kind: 'container',
      action,
      id: container.id,
      containerId: container.id,
      project: container.spec.labels[composeLabel.project] ?? '',
      service: container.spec.labels[composeLabel.service] ?? '',
      names: [container.name],
      ...extra,
    });
  }

  observed(container: SimContainer, stoppedByHand: boolean, detail: ContainerDetail | null): ObservedContainer {
    const { labels } = container.spec;
    return {
      id: container.id,
      name: container.name,
      project: labels[composeLabel.project] ?? '',
      service: labels[composeLabel.service] ?? '',
      number: Number(labels[composeLabel.number]) || 0,
      oneOff: labels[composeLabel.oneOff] === 'True',
      configHash: labels[composeLabel.configHash] ?? '',
      state: container.state,
      health: container.state === 'running' ? container.health : 'none',
      exitCode: container.state === 'exited' || container.state === 'restarting' ? container.exitCode : null,
      // Docker shows the image ID once the tag points to a different image.
      image:
        this.imageId(container.spec.image) === container.spec.imageId ? container.spec.image : container.spec.imageId,
      imageId: container.spec.imageId,
      workingDir: labels[composeLabel.workingDir] ?? '',
      labels,
      networks: container.networks.map(({ name, id }) => ({ name, id })),
      mounts: container.spec.mounts,
      createdAtMs: container.createdAtMs,
      ports: isAlive(container) ? container.ports : [],
      deafPorts: [],
      ...(isAlive(container) && container.coveredMounts && { coveredMounts: container.coveredMounts }),
      stoppedByHand,
      detail,
    };
  }

  detail(container: SimContainer): ContainerDetail {
    const time = (ms: number) => (ms === 0 ? zeroTime : new Date(ms).toISOString());
    const { hostname = '' } = container.spec.settings ?? {};
    return {
      ...(/^[0-9a-f]{12}$/.test(hostname) && { inheritedHostname: hostname }),
      resources: container.resources,
      aliases: Object.fromEntries(container.networks.map(({ name, aliases }) => [name, aliases])),
      shares: container.spec.shares ?? [],
      // Docker reports nanoseconds, so the start order fills the extra digits.
      startedAt: time(container.startedAtMs).replace(
        /(\.\d+)Z$/,
        `$1${String(container.startOrder).padStart(6, '0')}Z`,
      ),
      finishedAt: time(container.finishedAtMs),
      restartCount: container.restartCount,
      oomKilled: false,
      imageName: container.spec.image,
      ...(container.health === 'unhealthy' ? { healthCheck: this.healthCheckOutput } : {}),
      ...(container.spec.autoRemove ? { autoRemove: true } : {}),
      error: container.error,
    };
  }

  #getBehaviour(container: SimContainer): Behaviour {
    const { labels, image, imageId, command } = container.spec;
    const configured =
      this.behaviours.get(`${labels[composeLabel.project] ?? ''}/${labels[composeLabel.service] ?? ''}`) ??
      this.behaviours.get(image) ??
      this.images.get(imageId)?.behaviour;
    if (configured) return configured;
    const { end } = readScript(command ?? []);
    return end === null ? { kind: 'serve' } : { kind: 'exit', code: end.code, afterMs: end.atMs };
  }

  #bind(container: SimContainer, port: SimPort, refuse: (fault: Fault) => never): SimPort {
    if (port.published === 0) {
      this.#nextPort += 1;
      return { ...port, published: this.#nextPort };
    }
    const isTaken =
      this.externalPorts.has(port.published) ||
      [...this.containers.values()].some(
        (other) =>
          other !== container &&
          isAlive(other) &&
          other.ports.some(
            (otherPort) =>
              otherPort.published === port.published &&
              otherPort.protocol === port.protocol &&
              overlap(otherPort.hostIp, port.hostIp),
          ),
      );
    if (!isTaken) return port;
    return refuse(
      new Fault(
        'PORT_TAKEN',
        `Bind for ${port.hostIp || '0.0.0.0'}:${port.published} failed: port is already allocated`,
        {
          data: { port: port.published, hostIp: port.hostIp || '0.0.0.0' },
        },
      ),
    );
  }

  #run(container: SimContainer, atMs = this.#clock.nowMs()): void {
    this.#cancel(container);
    const behaviour = this.#getBehaviour(container);
    container.state = 'running';
    container.exitCode = null;
    container.error = '';
    container.startedAtMs = atMs;
    this.#starts += 1;
    container.startOrder = this.#starts;
    container.health = container.spec.hasHealthcheck ? 'starting' : 'none';
    this.emitContainerEvent(container, 'start', { atMs });
    for (const { atMs: afterMs, line } of readScript(container.spec.command ?? []).lines) {
      if (afterMs === 0) this.appendLog(container, line, atMs);
      else this.#schedule(container, atMs + afterMs, () => this.appendLog(container, line, atMs + afterMs));
    }
    const scheduleHealth = (health: 'healthy' | 'unhealthy', afterMs: number) => {
      if (!container.spec.hasHealthcheck) return;
      this.#schedule(container, atMs + afterMs, () => {
        container.health = health;
        this.emitContainerEvent(container, `health_status: ${health}`, { atMs: atMs + afterMs });
      });
    };
    switch (behaviour.kind) {
      case 'serve':
        scheduleHealth('healthy', behaviour.readyMs ?? 500);
        break;
      case 'unhealthy':
        scheduleHealth('unhealthy', behaviour.afterMs ?? 500);
        break;
      case 'exit': {
        const endMs = atMs + (behaviour.afterMs ?? 0);
        this.#schedule(container, endMs, () => this.#exit(container, behaviour.code, true, endMs));
        break;
      }
      case 'refuse':
        break;
    }
  }

  #exit(container: SimContainer, code: number, exitedOnItsOwn: boolean, atMs = this.#clock.nowMs()): void {
    this.#cancel(container);
    const ranMs = atMs - container.startedAtMs;
    container.state = 'exited';
    container.exitCode = code;
    container.finishedAtMs = atMs;
    container.health = 'none';
    this.emitContainerEvent(container, 'die', { exitCode: code, atMs });
    // When the init process of a PID namespace exits, the kernel kills all other processes in it.
    for (const other of this.containers.values())
      if (isAlive(other) && other.spec.shares?.some(({ what, id }) => what === 'pid' && id === container.id))
        this.#exit(other, 137, true, atMs);
    if (!exitedOnItsOwn || !this.#shouldRestart(container, code)) return;
    if (ranMs >= RESTART_RESET_MS) container.quickRestarts = 0;
    container.state = 'restarting';
    const restartAtMs = atMs + Math.min(INITIAL_RESTART_DELAY_MS * 2 ** container.quickRestarts, MAX_RESTART_DELAY_MS);
    container.restartCount += 1;
    container.quickRestarts += 1;
    this.#schedule(container, restartAtMs, () => this.#run(container, restartAtMs));
  }

  #shouldRestart(container: SimContainer, code: number): boolean {
    const [policy = 'no', tries] = container.resources.restart.split(':');
    if (policy === 'always' || policy === 'unless-stopped') return true;
    return policy === 'on-failure' && code !== 0 && (tries === undefined || container.restartCount < Number(tries));
  }

  #schedule(container: SimContainer, atMs: number, apply: () => void): void {
    container.due.push({ atMs, apply });
    this.#waiting.add(container);
    // Set a timer so that the change happens and emits its event even if nothing polls the engine.
    this.#clock.sleep(Math.max(0, atMs - this.#clock.nowMs()), undefined, true).then(
      () => this.applyDueChanges(),
      () => {},
    );
  }

  #cancel(container: SimContainer): void {
    container.due = [];
    this.#waiting.delete(container);
  }

  #emitNetwork(container: SimContainer, networkId: string, action: string): void {
    this.#emit({
      kind: 'network',
      action,
      id: networkId,
      containerId: container.id,
      project: container.spec.labels[composeLabel.project] ?? '',
    });
  }

  #emit(event: Partial<SimEvent> & Pick<SimEvent, 'kind' | 'action' | 'id'>): void {
    const full: SimEvent = {
      containerId: '',
      project: '',
      service: '',
      names: [],
      signal: '',
      exitCode: null,
      atMs: this.#clock.nowMs(),
      ...event,
    };
    for (const listener of [...this.listeners]) listener(full);
  }
}

/** Docker and Compose reject an `@` too. Here it means that a stack's ID was used as its project name. */
export function assertValidName(name: string): void {
  if (name.includes('@')) throw new Fault('ENGINE_REFUSED', `invalid name ${name}: it must not contain "@"`);
}

export function isAlive(container: SimContainer): boolean {
  return container.state === 'running' || container.state === 'paused' || container.state === 'restarting';
}

function overlap(left: string, right: string): boolean {
  const isAny = (ip: string) => ip === '' || ip === '0.0.0.0' || ip === '::';
  return isAny(left) || isAny(right) || left === right;
}
