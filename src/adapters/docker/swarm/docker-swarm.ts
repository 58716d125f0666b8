// Implements the Swarm port with the Engine API of its managers.

import { DOCKER_WORDINGS } from '../../../core/docker-wordings.ts';
import { isEngineUnavailable } from '../../../core/engine-availability.ts';
import { Fault } from '../../../core/fault.ts';
import type { ServiceSpec, SwarmTask } from '../../../core/swarm/objects.ts';
import { hasWording, type Wording } from '../../../core/wording.ts';
import type { LogLine, LogOptions } from '../../../ports/container-engine.ts';
import type { ClusterCheck, Swarm } from '../../../ports/swarm.ts';
import type { Run } from '../../process/run.ts';
import { type ApiRequest, openApiClient } from '../api/client.ts';
import type { EngineHost, Environment } from '../api/endpoint.ts';
import { readLogs } from '../api/read-logs.ts';
import { addLogin, readRegistryAuth, withRegistryAuth } from '../registry-auth.ts';
import { inspectRegistryImage, RegistryDigests } from '../registry-digests.ts';
import { type ManagerLimits, Managers } from './managers.ts';
import { listTasks, readCluster, readNodeId } from './read-cluster.ts';
import { toSwarmFault } from './swarm-errors.ts';

export interface DockerSwarmOptions {
  /** The node's own engine. */
  readonly host: EngineHost;
  /** Other managers of the same Swarm, which are used when the node's own engine does not answer. */
  readonly otherManagers?: readonly EngineHost[];
  /**
   * Checks that a manager belongs to the cluster that is recorded for the node. Without it, any cluster is accepted.
   */
  readonly cluster?: ClusterCheck;
  readonly run: Run;
  /** Supplies PATH, HOME and DOCKER_CONFIG. It defaults to `process.env`. */
  readonly environment?: Environment;
  readonly redact?: (text: string) => string;
  /** Whether the node's own engine runs on this host. */
  readonly isOnThisHost?: () => Promise<boolean>;
  readonly limits?: Partial<ManagerLimits>;
}

export interface DockerSwarm extends Swarm {
  close(): void;
}

const CLIENT_LIMITS = { deadlineMs: 30_000, maxBytes: 256 * 1024 * 1024, maxSockets: 16 };
const ANY_CLUSTER: ClusterCheck = { isKnown: () => false, verify: () => {} };
/**
 * The Swarm events to watch. Network events are left out, because each task on the manager raises several, and the
 * engine's ordinary event stream has them already.
 */
const EVENT_FILTERS = JSON.stringify({ type: ['service', 'node', 'config', 'secret'] });

const objectPath = (kind: string, id: string, suffix = ''): string => `/${kind}s/${encodeURIComponent(id)}${suffix}`;

const isRefusal = (error: unknown, wordings: readonly Wording[]): boolean =>
  error instanceof Fault && error.code === 'ENGINE_REFUSED' && hasWording(wordings, error.message);

/** Does not connect until the first call. */
export function openDockerSwarm(options: DockerSwarmOptions): DockerSwarm {
  const { host, run, environment = process.env, redact = (text) => text } = options;
  const own = openApiClient(host, CLIENT_LIMITS, redact);
  const others = (options.otherManagers ?? []).map((other) => openApiClient(other, CLIENT_LIMITS, redact));
  const managers = new Managers(own, others, options.cluster ?? ANY_CLUSTER, options.limits);
  const digests = new RegistryDigests(environment);

  /** Swarm stores the credentials with the service, and gives them to the nodes that pull its image. */
  async function getAuthHeaders(spec: ServiceSpec, signal: AbortSignal): Promise<Record<string, string>> {
    const auth = await readRegistryAuth(spec.TaskTemplate.ContainerSpec.Image, environment, run, signal);
    return auth === null ? {} : { 'x-registry-auth': auth };
  }

  async function create(
    kind: string,
    signal: AbortSignal,
    request: Pick<ApiRequest, 'body' | 'headers'>,
  ): Promise<string> {
    const created = await managers.mutate(signal, (client) =>
      client.json<{ ID?: string; Id?: string }>({ method: 'POST', path: `/${kind}s/create`, signal, ...request }),
    );
    return created.ID ?? created.Id ?? '';
  }

  async function remove(kind: string, id: string, signal: AbortSignal): Promise<void> {
    await managers.mutate(signal, (client) =>
      client.send({ method: 'DELETE', path: objectPath(kind, id), accept: [404], signal }),
    );
  }

  async function removeIfUnused(kind: string, id: string, signal: AbortSignal): Promise<boolean> {
    try {
      await remove(kind, id, signal);
      return true;
    } catch (error) {
      if (isRefusal(error, DOCKER_WORDINGS.inUse)) return false;
      throw error;
    }
  }

  async function* taskLogs(id: string, input: LogOptions): AsyncGenerator<LogLine> {
    const { client, task } = await managers.read(input.signal, async ({ client }, signal) => ({
      client,
      task: await client.json<SwarmTask>({ method: 'GET', path: objectPath('task', id), signal }),
    }));
    try {
      yield* readLogs(client, objectPath('task', id, '/logs'), task.Spec.ContainerSpec['TTY'] === true, input, redact);
    } catch (error) {
      throw input.signal?.aborted ? error : toSwarmFault(error, host.node);
    }
  }

  return {
    observe: (signal) => managers.read(signal, readCluster),
    listTasks: (signal) => managers.read(signal, ({ client }, signal) => listTasks(client, signal)),
    async watch(onChange, signal) {
      const { client } = await managers.select(signal);
      const body = await client.stream({ method: 'GET', path: '/events', query: { filters: EVENT_FILTERS }, signal });
      onChange();
      await new Promise((resolve) => body.on('data', onChange).on('error', resolve).on('close', resolve));
    },
    readNodeId: (signal) => readNodeId(own, signal),
    async readRegistryDigest(image, signal) {
      const { client, isOwn } = await managers.select(signal);
      const isOnThisHost = isOwn ? options.isOnThisHost : undefined;
      return withRegistryAuth(image, { environment, run, signal }, (auth) =>
        digests.read({ client, image, auth, isOnThisHost, signal }),
      );
    },
    async resolveImage(reference, signal, note) {
      const auth = await readRegistryAuth(reference, environment, run, signal);
      const { client } = await managers.select(signal);
      try {
        return await inspectRegistryImage(client, reference, auth, signal);
      } catch (error) {
        if (signal.aborted || !(error instanceof Fault) || isEngineUnavailable(error.code)) throw error;
        const refusal = addLogin(error, reference, environment, auth !== null);
        if (refusal !== error) note?.(refusal.message);
        return null;
      }
    },
    createService: async (spec, signal) =>
      create('service', signal, { body: spec, headers: await getAuthHeaders(spec, signal) }),
    async updateService({ ID, Version }, spec, signal) {
      // Without the header, the service keeps the credentials that it has.
      const headers = await getAuthHeaders(spec, signal);
      const request = { path: objectPath('service', ID, '/update'), query: { version: Version.Index }, body: spec };
      try {
        await managers.mutate(signal, (client) => client.send({ method: 'POST', ...request, headers, signal }));
        return true;
      } catch (error) {
        if (isRefusal(error, DOCKER_WORDINGS.staleService)) return false;
        throw error;
      }
    },
    removeService: (id, signal) => remove('service', id, signal),
    createNetwork: (spec, signal) => create('network', signal, { body: { CheckDuplicate: true, ...spec } }),
    removeNetwork: (id, signal) => removeIfUnused('network', id, signal),
    createFile: (kind, spec, content, signal) =>
      create(kind, signal, { body: { ...spec, Data: Buffer.from(content).toString('base64') } }),
    removeFile: removeIfUnused,
    taskLogs,
    close() {
      for (const client of [own, ...others]) client.close();
    },
  };
}
