// Lets tests script images, drift, outages, faults and crashes on a simulated engine, and inspect the calls made to it.

import { createHash } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { Fault } from '../../../src/core/fault.ts';
import type { Resources } from '../../../src/core/state/desired.ts';
import type { Clock } from '../../../src/ports/clock.ts';
import type { ContainerEngine, LogLine } from '../../../src/ports/container-engine.ts';
import type { PageRequest, PageResponse } from '../../../src/ports/port-relay.ts';
import type { Swarm } from '../../../src/ports/swarm.ts';
import { SimSwarm } from '../swarm.ts';
import type { Behaviour } from './behaviour.ts';
import { type SimContainer, SimEngine } from './engine-state.ts';

/** Simulates a process crash. The crashing call and all later calls on that adapter throw it. It is not a Fault. */
export class CrashError extends Error {
  override readonly name = 'CrashError';
}

export interface SimCall {
  /** The call's position among all calls, starting at 1. */
  readonly number: number;
  readonly method: string;
  readonly mutating: boolean;
  /** The project, service list, container ID or image that the call acted on. */
  readonly target: string;
  readonly atMs: number;
  /** The outcome is null while the call is in progress. */
  outcome: 'done' | 'fault' | 'crash' | null;
}

export type Counting = 'all' | 'mutating';

export interface SimExecResult {
  readonly exitCode: number;
  readonly lines?: readonly LogLine[];
  readonly durationMs?: number;
}

export interface SimOptions {
  readonly clock: Clock;
  readonly seed?: string;
  /** The image tags that exist initially. The default is `testImages`. */
  readonly images?: readonly string[];
  /** Reads a Compose file, or returns null if it does not exist. By default, files are read from disk. */
  readonly readFile?: (path: string) => string | null;
  readonly composeVersion?: string;
}

interface InjectedFailure {
  readonly at: number;
  readonly counting: Counting;
  readonly effect:
    | { readonly kind: 'fault'; readonly fault: Fault }
    | { readonly kind: 'crash'; readonly when: 'before' | 'during' | 'after' };
}

export const testImages = [
  'windlass-test/busybox:1',
  'windlass-test/busybox:2',
  'windlass-test/web:1',
  'windlass-test/web:2',
];

export class SimWorld {
  readonly engine: SimEngine;
  readonly swarm: SimSwarm;
  readonly clock: Clock;
  readonly calls: SimCall[] = [];
  readonly readFile: (path: string) => string | null;
  composeVersion: string;
  /** The IDs of the images that can be pulled, by reference. */
  readonly registry = new Map<string, string>();
  /** Every image that was ever published, which stays available by its digest. */
  readonly published = new Set<string>();
  /** Scripts the ports on which a running container listens, and their responses. */
  serve: (container: SimContainer) => Readonly<Record<number, (page: PageRequest) => PageResponse>> = () => ({});
  /** Whether the container's ports listen only on loopback. */
  isOnLoopback: (container: SimContainer) => boolean = () => false;
  /** The pages that containers were asked for. */
  readonly requests: { readonly project: string; readonly port: number; readonly url: string }[] = [];
  /** Scripts the command lines in the container with that ID, which may be that of a Swarm task. */
  listProcesses: (id: string) => readonly string[] | undefined = () => undefined;
  /** Scripts the result of `exec`. If it returns undefined, the command is interpreted by `readScript`. */
  execResult: (container: SimContainer, command: readonly string[]) => SimExecResult | undefined = () => undefined;
  readonly #injectedFailures: InjectedFailure[] = [];
  readonly #nextFaults: { method: string; fault: Fault; times: number }[] = [];
  readonly #outageListeners = new Set<() => void>();
  #isReachable = true;
  #allCalls = 0;
  #mutatingCalls = 0;

  /** By the ID of a built image, what it contains apart from its labels. */
  readonly builtContents = new Map<string, string>();

  constructor(options: SimOptions) {
    this.clock = options.clock;
    this.engine = new SimEngine(options.clock, options.seed ?? 'world');
    this.swarm = new SimSwarm(this);
    this.readFile = options.readFile ?? readFromDisk;
    this.composeVersion = options.composeVersion ?? '2.40.3';
    for (const tag of options.images ?? testImages) this.addImage(tag);
  }

  // --- Images ---

  /** With it, an image's ID is its digest, and every image has one. */
  hasContainerdStore = false;

  /** Returns the image ID, which depends only on the reference and `version`. */
  addImage(
    reference: string,
    options: {
      readonly version?: string;
      readonly behaviour?: Behaviour;
      readonly labels?: Readonly<Record<string, string>>;
      readonly builtAtMs?: number | undefined;
    } = {},
  ): string {
    const id = computeSimImageId(reference, options.version ?? '1');
    const digests = this.hasContainerdStore ? [`${reference.replace(/:[^:/]*$/, '')}@${id}`] : [];
    this.engine.addImage(
      { id, digests, labels: options.labels ?? {}, behaviour: options.behaviour ?? null, builtAtMs: options.builtAtMs },
      reference,
    );
    return id;
  }

  /** Points the tag to a different image. */
  moveTag(reference: string, version: string): string {
    return this.addImage(reference, { version });
  }

  untag(reference: string): void {
    this.engine.untag(reference);
  }

  /** Adds an image to the registry but not to the engine. */
  publish(reference: string, version = '1'): void {
    this.registry.set(reference, computeSimImageId(reference, version));
    this.published.add(computeSimImageId(reference, version));
  }

  /** Takes effect at the next start. `key` is an image reference or `project/service`, which has precedence. */
  setBehaviour(key: string, behaviour: Behaviour | null): void {
    if (behaviour === null) this.engine.behaviours.delete(key);
    else this.engine.behaviours.set(key, behaviour);
  }

  // --- Manual changes made outside Windlass ---

  container(idOrName: string): SimContainer {
    this.engine.applyDueChanges();
    return this.engine.container(idOrName);
  }

  containersOf(project: string): readonly SimContainer[] {
    this.engine.applyDueChanges();
    return [...this.engine.containers.values()].filter(
      (container) => container.spec.labels['com.docker.compose.project'] === project,
    );
  }

  kill(idOrName: string): void {
    this.engine.kill(this.container(idOrName), 'KILL');
  }

  stop(idOrName: string): void {
    this.engine.stop(this.container(idOrName));
  }

  start(idOrName: string): void {
    this.engine.start(this.container(idOrName));
  }

  /** Makes the container exit on its own with `code`. */
  crash(idOrName: string, code = 1): void {
    this.engine.crash(this.container(idOrName), code);
  }

  remove(idOrName: string): void {
    this.engine.remove(this.container(idOrName));
  }

  rename(idOrName: string, name: string): void {
    this.engine.rename(this.container(idOrName), name);
  }

  pause(idOrName: string): void {
    this.engine.pause(this.container(idOrName));
  }

  disconnect(idOrName: string, network: string): void {
    this.engine.disconnect(this.container(idOrName), network);
  }

  /** Like `docker network connect`, this adds only the aliases that are given. */
  connect(idOrName: string, network: string, aliases: readonly string[] = []): void {
    this.engine.connect(this.container(idOrName), this.engine.network(network), aliases);
  }

  update(idOrName: string, resources: Partial<Resources>): void {
    const container = this.container(idOrName);
    this.engine.update(container, { ...container.resources, ...resources });
  }

  /** Sets the result of the container's healthcheck. */
  setHealth(idOrName: string, health: 'healthy' | 'unhealthy'): void {
    const container = this.container(idOrName);
    container.health = health;
    this.engine.emitContainerEvent(container, `health_status: ${health}`);
  }

  /** Starts a container that belongs to no Compose project. */
  addExternalContainer(
    name: string,
    options: {
      readonly image?: string;
      readonly labels?: Readonly<Record<string, string>>;
      readonly publishedPort?: number;
      readonly network?: string;
    } = {},
  ): string {
    const image = options.image ?? testImages[0]!;
    const network = options.network === undefined ? [] : [this.engine.network(options.network)];
    const container = this.engine.create({
      name,
      image,
      imageId: this.engine.imageId(image) ?? '',
      labels: options.labels ?? {},
      command: null,
      networks: network.map(({ id, name: networkName }) => ({ id, name: networkName, aliases: [] })),
      mounts: [],
      ports:
        options.publishedPort === undefined
          ? []
          : [{ hostIp: '0.0.0.0', published: options.publishedPort, target: 80, protocol: 'tcp' }],
      resources: {
        memoryBytes: 0,
        memoryReservationBytes: 0,
        nanoCpus: 0,
        cpuShares: 0,
        cpuset: '',
        pidsLimit: 0,
        restart: 'no',
      },
      hasHealthcheck: false,
    });
    this.engine.start(container);
    return container.id;
  }

  /** Simulates a process outside the engine that listens on the port. */
  occupyPort(port: number): void {
    this.engine.externalPorts.add(port);
  }

  freePort(port: number): void {
    this.engine.externalPorts.delete(port);
  }

  // --- Outages, faults and crashes ---

  get isReachable(): boolean {
    return this.#isReachable;
  }

  setReachable(isReachable: boolean): void {
    this.#isReachable = isReachable;
    if (!isReachable) for (const listener of [...this.#outageListeners]) listener();
  }

  onOutage(listener: () => void): () => void {
    this.#outageListeners.add(listener);
    return () => this.#outageListeners.delete(listener);
  }

  /** Fails the `n`-th call from now, counting from 1, before it has any effect. */
  failAt(n: number, fault = new Fault('ENGINE_REFUSED', 'injected fault'), counting: Counting = 'all'): void {
    this.#injectedFailures.push({ at: this.#count(counting) + n, counting, effect: { kind: 'fault', fault } });
  }

  /** The next `times` calls of this method fail before they have any effect. */
  failNext(
    method: keyof ContainerEngine | `swarm.${keyof Swarm}`,
    fault = new Fault('ENGINE_REFUSED', 'injected fault'),
    times = 1,
  ): void {
    this.#nextFaults.push({ method, fault, times });
  }

  /** Crashes at the `n`-th call from now. `during` applies to `up`, which then creates containers but starts none. */
  crashAt(n: number, when: 'before' | 'during' | 'after' = 'before', counting: Counting = 'all'): void {
    this.#injectedFailures.push({ at: this.#count(counting) + n, counting, effect: { kind: 'crash', when } });
  }

  clearInjectedFailures(): void {
    this.#injectedFailures.length = 0;
  }

  /** Returns the number of calls so far, so that a test can crash at each of them. */
  count(counting: Counting = 'all'): number {
    return this.#count(counting);
  }

  mutatingCalls(): readonly SimCall[] {
    return this.calls.filter((call) => call.mutating);
  }

  clearCalls(): void {
    this.calls.length = 0;
  }

  /** Records a call from the adapter and returns the fault or crash to inject into it, if any. */
  recordCall(
    method: string,
    mutating: boolean,
    target: string,
  ): { readonly call: SimCall; readonly trap: InjectedFailure['effect'] | null } {
    this.engine.applyDueChanges();
    this.#allCalls += 1;
    if (mutating) this.#mutatingCalls += 1;
    const call: SimCall = { number: this.#allCalls, method, mutating, target, atMs: this.clock.nowMs(), outcome: null };
    this.calls.push(call);
    const next = this.#nextFaults.find((entry) => entry.method === method && entry.times > 0);
    if (next !== undefined) {
      next.times -= 1;
      return { call, trap: { kind: 'fault', fault: next.fault } };
    }
    const index = this.#injectedFailures.findIndex(
      (trap) => (trap.counting === 'all' || mutating) && trap.at === this.#count(trap.counting),
    );
    const [trap] = index < 0 ? [] : this.#injectedFailures.splice(index, 1);
    return { call, trap: trap?.effect ?? null };
  }

  #count(counting: Counting): number {
    return counting === 'all' ? this.#allCalls : this.#mutatingCalls;
  }
}

export function computeSimImageId(reference: string, version: string): string {
  return `sha256:${createHash('sha256').update(`${reference}\0${version}`).digest('hex')}`;
}

function readFromDisk(path: string): string | null {
  try {
    return readFileSync(path, 'utf8');
  } catch {
    return null;
  }
}
