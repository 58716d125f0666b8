// A simulated Swarm. Tasks follow the world's clock and its behaviours (`setBehaviour`), and need the world's images.
import { createHash } from 'node:crypto';
import { Fault } from '../../src/core/fault.ts';
import type { SwarmFileKind } from '../../src/core/swarm/desired.ts';
import type {
  NamedSpec,
  ObservedSwarm,
  ServiceSpec,
  SwarmFile,
  SwarmNetwork,
  SwarmNode,
  SwarmTask,
} from '../../src/core/swarm/objects.ts';
import type { Behaviour } from './docker/behaviour.ts';
import type { SimWorld } from './docker/world.ts';
import {
  isJob,
  isTaskLive,
  listSlots,
  type Mutable,
  type SimService,
  type SimTask,
  stepService,
} from './swarm-tasks.ts';

const STEP_MS = 100;
/** After a long jump of the clock, only this much of it is simulated. */
const MAX_CATCH_UP_MS = 60_000;

const refuse = (message: string, status: number): Fault => new Fault('ENGINE_REFUSED', message, { data: { status } });

export class SimSwarm {
  readonly world: SimWorld;
  /** The ID of the world's engine in a Swarm. Set it on another world to make that a worker of this cluster. */
  localNodeId: string | null = 'node-sim';
  /** With any other value than `manager`, every call fails as on a real engine. */
  condition: 'manager' | 'not-manager' | 'no-quorum' = 'manager';
  /** It starts with one manager, whose host name is `sim`. */
  readonly nodes: Mutable<SwarmNode>[] = [];
  services: SimService[] = [];
  tasks: SimTask[] = [];
  networks: SwarmNetwork[] = [];
  readonly files: Record<SwarmFileKind, SwarmFile[]> = { config: [], secret: [] };
  /** The content of configs and secrets, by ID. */
  readonly contents = new Map<string, Uint8Array>();
  /** A task keeps the behaviour that it started with. */
  readonly taskBehaviours = new WeakMap<SwarmTask, Behaviour>();
  apiVersion = '1.51';
  /** The platforms of every image in the registry. */
  imagePlatforms = [{ Architecture: 'amd64', OS: 'linux' }];
  /** Lets the cluster answer while the world's engine is unreachable. */
  hasOtherManagers = false;
  /** Called for the events of services. Tasks raise none. */
  readonly listeners = new Set<() => void>();
  #index = 0;
  #atMs: number;

  constructor(world: SimWorld) {
    this.world = world;
    this.#atMs = world.clock.nowMs();
    this.addNode('sim', { role: 'manager' });
  }

  createId(): string {
    return `s${String(++this.#index).padStart(24, '0')}`;
  }

  touch(service: SimService, atMs = this.world.clock.nowMs()): void {
    service.Version = { Index: ++this.#index };
    service.UpdatedAt = new Date(atMs).toISOString();
    for (const listener of this.listeners) listener();
  }

  hasImage(image: string): boolean {
    const { engine, registry } = this.world;
    return [image, image.replace(/@.*/, '')].some((name) => engine.imageId(name) || registry.has(name));
  }

  /** Catches up with the clock. */
  advance(): void {
    const nowMs = this.world.clock.nowMs();
    this.#atMs = Math.max(this.#atMs, nowMs - MAX_CATCH_UP_MS);
    while (this.#atMs + STEP_MS <= nowMs) {
      this.#atMs += STEP_MS;
      if (this.condition !== 'no-quorum') for (const service of this.services) stepService(this, service, this.#atMs);
    }
  }

  observe(): ObservedSwarm {
    this.advance();
    const { tasks, nodes, networks, files } = this;
    const services = this.services.map((service) => {
      const count = (State: string) =>
        tasks.filter(
          (task) =>
            task.ServiceID === service.ID &&
            task.Status.State === State &&
            task.JobIteration?.Index === service.JobStatus?.JobIteration.Index,
        ).length;
      const CompletedTasks = isJob(service) ? count('complete') : 0;
      const DesiredTasks = listSlots(this, service).length - CompletedTasks;
      return { ...service, ServiceStatus: { RunningTasks: count('running'), DesiredTasks, CompletedTasks } };
    });
    return structuredClone({
      apiVersion: this.apiVersion,
      ...(this.localNodeId === null || !this.world.isReachable ? {} : { localNodeId: this.localNodeId }),
      services,
      tasks,
      nodes,
      networks,
      configs: files.config,
      secrets: files.secret,
    });
  }

  // --- Nodes and tasks ---

  addNode(hostname: string, options: { role?: string; labels?: Record<string, string> } = {}): SwarmNode {
    const { role = 'worker', labels = {} } = options;
    const node = {
      ID: `node-${hostname}`,
      Spec: { Role: role, Availability: 'active', Labels: labels },
      Description: { Hostname: hostname, Platform: { Architecture: 'x86_64', OS: 'linux' } },
      Status: { State: 'ready', Addr: `10.0.0.${this.nodes.length + 1}` },
      ...(role === 'manager' ? { ManagerStatus: { Leader: this.nodes.length === 0, Reachability: 'reachable' } } : {}),
    };
    this.nodes.push(node);
    return node;
  }

  setNodeState(hostname: string, State: 'ready' | 'down'): void {
    this.advance();
    const node = this.nodes.find(({ Description }) => Description?.Hostname === hostname);
    if (!node) throw new Error(`there is no node ${hostname}`);
    node.Status = { ...node.Status, State };
  }

  service(idOrName: string): SimService {
    this.advance();
    const found = this.services.find(({ ID, Spec }) => ID === idOrName || Spec.Name === idOrName);
    if (!found) throw refuse(`service ${idOrName} not found`, 404);
    return found;
  }

  /** Lists the tasks that Swarm wants to run. */
  liveTasks(service: string): readonly SimTask[] {
    const { ID } = this.service(service);
    return this.tasks.filter((task) => task.ServiceID === ID && isTaskLive(task) && task.DesiredState !== 'shutdown');
  }

  /** Makes a running task exit with `code`. */
  crashTask(task: SwarmTask, code = 137): void {
    this.taskBehaviours.set(task, { kind: 'exit', code, afterMs: 0 });
  }

  // --- Changes, by the port or manually ---

  createService(spec: ServiceSpec): string {
    this.advance();
    if (this.services.some(({ Spec }) => Spec.Name === spec.Name))
      throw refuse(`name conflicts with an existing object: service ${spec.Name} already exists`, 409);
    const CreatedAt = new Date(this.world.clock.nowMs()).toISOString();
    const Spec = this.#normalize(spec);
    const service: SimService = { ID: this.createId(), Version: { Index: 0 }, CreatedAt, UpdatedAt: CreatedAt, Spec };
    if (isJob(service)) service.JobStatus = { JobIteration: { Index: 0 } };
    this.touch(service);
    this.services.push(service);
    return service.ID;
  }

  updateService(idOrName: string, change: (spec: ServiceSpec) => ServiceSpec): void {
    const service = this.service(idOrName);
    const spec = this.#normalize(change(structuredClone(service.Spec)));
    if (Object.keys(spec.Mode ?? {})[0] !== Object.keys(service.Spec.Mode ?? {})[0])
      throw refuse('rpc error: code = Unimplemented desc = service mode change is not allowed', 501);
    service.PreviousSpec = service.Spec;
    service.Spec = spec;
    delete service.UpdateStatus;
    if (service.JobStatus) service.JobStatus = { JobIteration: { Index: service.JobStatus.JobIteration.Index + 1 } };
    this.touch(service);
  }

  scale(idOrName: string, Replicas: number): void {
    this.updateService(idOrName, (spec) => ({ ...spec, Mode: { Replicated: { Replicas } } }));
  }

  removeService(idOrName: string): void {
    const id = this.services.find(({ ID, Spec }) => ID === idOrName || Spec.Name === idOrName)?.ID;
    this.services = this.services.filter(({ ID }) => ID !== id);
    this.tasks = this.tasks.filter(({ ServiceID }) => ServiceID !== id);
    for (const listener of this.listeners) listener();
  }

  createNetwork(spec: NamedSpec): string {
    if (this.networks.some(({ Name }) => Name === spec.Name))
      throw refuse(`network with name ${spec.Name} already exists`, 409);
    const Id = this.createId();
    this.networks.push({ Driver: 'overlay', ...structuredClone(spec), Scope: 'swarm', Id });
    return Id;
  }

  removeNetwork(id: string): boolean {
    if (this.services.some(({ Spec }) => Spec.TaskTemplate.Networks?.some(({ Target }) => Target === id))) return false;
    this.networks = this.networks.filter(({ Id }) => Id !== id);
    return true;
  }

  createFile(kind: SwarmFileKind, spec: NamedSpec, content: Uint8Array): string {
    if (this.files[kind].some(({ Spec }) => Spec.Name === spec.Name))
      throw refuse(`${kind} ${spec.Name} already exists`, 409);
    if (content.length === 0) throw refuse(`${kind} data must be larger than 0 bytes`, 400);
    const ID = this.createId();
    const CreatedAt = new Date(this.world.clock.nowMs()).toISOString();
    this.files[kind].push({
      ID,
      CreatedAt,
      Spec: structuredClone(spec),
      ...(kind === 'config' ? { contentDigest: createHash('sha256').update(content).digest('hex') } : {}),
    });
    this.contents.set(ID, content);
    return ID;
  }

  removeFile(kind: SwarmFileKind, id: string): boolean {
    if (this.services.some(({ Spec }) => listFileReferences(Spec).some((file) => file.id === id))) return false;
    this.files[kind] = this.files[kind].filter(({ ID }) => ID !== id);
    return true;
  }

  /** As the engine does, it checks the references, replaces the names of networks by IDs, and adds some defaults. */
  #normalize(sent: ServiceSpec): ServiceSpec {
    const spec: ServiceSpec = JSON.parse(JSON.stringify(sent));
    for (const { kind, id, name } of listFileReferences(spec))
      if (!this.files[kind].some(({ ID, Spec }) => ID === id && Spec.Name === name))
        throw refuse(`${kind} not found: ${name}`, 400);
    const Networks = spec.TaskTemplate.Networks?.map((attachment) => {
      const found = this.networks.find(({ Id, Name }) => Id === attachment.Target || Name === attachment.Target);
      if (!found) throw refuse(`network ${attachment.Target} not found`, 404);
      return { ...attachment, Target: found.Id };
    });
    const { Mode } = spec;
    const isReplicated = !(Mode?.Global ?? Mode?.GlobalJob ?? Mode?.ReplicatedJob);
    return {
      Labels: {},
      ...spec,
      ...(isReplicated ? { Mode: { Replicated: { Replicas: Mode?.Replicated?.Replicas ?? 1 } } } : {}),
      TaskTemplate: {
        ForceUpdate: 0,
        Runtime: 'container',
        ...spec.TaskTemplate,
        ContainerSpec: { Isolation: 'default', ...spec.TaskTemplate.ContainerSpec },
        ...(Networks ? { Networks } : {}),
      },
    };
  }
}

const listFileReferences = ({ TaskTemplate: { ContainerSpec } }: ServiceSpec) => [
  ...(ContainerSpec.Configs ?? []).map((file) => ({
    kind: 'config' as const,
    id: file.ConfigID,
    name: file.ConfigName,
  })),
  ...(ContainerSpec.Secrets ?? []).map((file) => ({
    kind: 'secret' as const,
    id: file.SecretID,
    name: file.SecretName,
  })),
];
