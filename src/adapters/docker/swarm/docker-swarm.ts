// Implements the Swarm port with the Engine API of a manager.
import { createHash } from 'node:crypto';
import { isEngineUnavailable } from '../../../core/engine-availability.ts';
import { Fault } from '../../../core/fault.ts';
import type { ObservedSwarm, ServiceSpec, SwarmNetwork, SwarmTask } from '../../../core/swarm/objects.ts';
import type { LogLine, LogOptions } from '../../../ports/container-engine.ts';
import type { Swarm } from '../../../ports/swarm.ts';
import type { Run } from '../../process/run.ts';
import { type ApiClient, type ApiRequest, openApiClient } from '../api/client.ts';
import type { EngineHost, Environment } from '../api/endpoint.ts';
import { readLogs } from '../api/read-logs.ts';
import { readRegistryDigest } from '../images.ts';
import { readRegistryAuth } from '../registry-auth.ts';
import { toSwarmFault } from './swarm-errors.ts';

export interface DockerSwarmOptions {
  readonly host: EngineHost;
  readonly run: Run;
  /** Supplies PATH, HOME and DOCKER_CONFIG. It defaults to `process.env`. */
  readonly environment?: Environment;
  readonly redact?: (text: string) => string;
  /** The deadline for a read. A manager without a quorum holds each call for up to 20 seconds. */
  readonly readMs?: number;
}

export interface DockerSwarm extends Swarm {
  close(): void;
}

interface ApiInfo {
  readonly Swarm?: { readonly NodeID?: string };
}

const CLIENT_LIMITS = { deadlineMs: 30_000, maxBytes: 256 * 1024 * 1024, maxSockets: 16 };
const DEFAULT_READ_MS = 10_000;
const IN_USE = /is in use by|are in use by|has active endpoints/i;

const objectPath = (kind: string, id: string, suffix = ''): string => `/${kind}s/${encodeURIComponent(id)}${suffix}`;

const isRefusal = (error: unknown, pattern: RegExp): boolean =>
  error instanceof Fault && error.code === 'ENGINE_REFUSED' && pattern.test(error.message);

/** Does not connect until the first call. */
export function openDockerSwarm(options: DockerSwarmOptions): DockerSwarm {
  const { host, run, environment = process.env, redact = (text) => text, readMs = DEFAULT_READ_MS } = options;
  const client = openApiClient(host, CLIENT_LIMITS, redact);

  async function call<T>(work: (client: ApiClient) => Promise<T>): Promise<T> {
    try {
      return await work(client);
    } catch (error) {
      throw toSwarmFault(error, host.node);
    }
  }

  async function readCluster(client: ApiClient, signal: AbortSignal | undefined): Promise<ObservedSwarm> {
    const ended = new AbortController();
    const read = <T>(path: string, query: ApiRequest['query'] = {}) =>
      client.json<T>({
        method: 'GET',
        path,
        query,
        deadlineMs: readMs,
        signal: signal ? AbortSignal.any([signal, ended.signal]) : ended.signal,
      });
    const list = async <Key extends Exclude<keyof ObservedSwarm, 'clusterId' | 'localNodeId'>>(
      key: Key,
      query?: ApiRequest['query'],
    ) => (await read<ObservedSwarm[Key] | null>(`/${key}`, query)) ?? [];
    try {
      const [{ ID }, info, services, nodes, networks, configs, secrets] = await Promise.all([
        read<{ readonly ID: string }>('/swarm'),
        read<ApiInfo>('/info'),
        list('services', { status: true }),
        list('nodes'),
        list('networks', { filters: JSON.stringify({ scope: ['swarm'] }) }),
        list('configs'),
        list('secrets'),
      ]);
      // Tasks are read last, so that they are never older than their services. The call also proves that the cluster
      // was up while the networks were listed: that list omits the cluster's networks instead of failing.
      const tasks = await list('tasks');
      return {
        clusterId: ID,
        localNodeId: info.Swarm?.NodeID ?? '',
        services,
        tasks,
        nodes,
        networks: networks as readonly SwarmNetwork[],
        configs: configs.map(({ Spec: { Data, ...Spec }, ...config }) => ({
          ...config,
          Spec,
          contentDigest: createHash('sha256')
            .update(String(Data ?? ''), 'base64')
            .digest('hex'),
        })),
        secrets,
      };
    } finally {
      ended.abort();
    }
  }

  /** Swarm stores the credentials with the service, and gives them to the nodes that pull its image. */
  async function getAuthHeaders(spec: ServiceSpec, signal: AbortSignal): Promise<Record<string, string>> {
    const auth = await readRegistryAuth(spec.TaskTemplate.ContainerSpec.Image, environment, run, signal);
    return auth === null ? {} : { 'x-registry-auth': auth };
  }

  async function create(kind: string, request: Pick<ApiRequest, 'body' | 'headers' | 'signal'>): Promise<string> {
    const created = await call((client) =>
      client.json<{ ID?: string; Id?: string }>({ method: 'POST', path: `/${kind}s/create`, ...request }),
    );
    return created.ID ?? created.Id ?? '';
  }

  async function remove(kind: string, id: string, signal: AbortSignal): Promise<boolean> {
    try {
      await call((client) => client.send({ method: 'DELETE', path: objectPath(kind, id), accept: [404], signal }));
      return true;
    } catch (error) {
      if (kind !== 'service' && isRefusal(error, IN_USE)) return false;
      throw error;
    }
  }

  async function* taskLogs(id: string, input: LogOptions): AsyncGenerator<LogLine> {
    const { client: manager, task } = await call(async (client) => ({
      client,
      task: await client.json<SwarmTask>({ method: 'GET', path: objectPath('task', id), signal: input.signal }),
    }));
    const hasTty = task.Spec.ContainerSpec['TTY'] === true;
    try {
      yield* readLogs(manager, objectPath('task', id, '/logs'), hasTty, input, redact);
    } catch (error) {
      throw toSwarmFault(error, host.node);
    }
  }

  return {
    observe: (signal) => call((client) => readCluster(client, signal)),
    readNodeId: async (signal) =>
      (await client.json<ApiInfo>({ method: 'GET', path: '/info', signal })).Swarm?.NodeID || null,
    async resolveImage(reference, signal) {
      const auth = await readRegistryAuth(reference, environment, run, signal);
      try {
        return await readRegistryDigest(client, reference, auth, signal);
      } catch (error) {
        if (signal.aborted || !(error instanceof Fault) || isEngineUnavailable(error.code)) throw error;
        return null;
      }
    },
    createService: async (spec, signal) =>
      create('service', { body: spec, headers: await getAuthHeaders(spec, signal), signal }),
    async updateService({ ID, Version }, spec, signal) {
      // Without the header, the service keeps the credentials that it has.
      const headers = await getAuthHeaders(spec, signal);
      const path = objectPath('service', ID, '/update');
      try {
        const query = { version: Version.Index };
        await call((client) => client.send({ method: 'POST', path, query, body: spec, headers, signal }));
        return true;
      } catch (error) {
        if (isRefusal(error, /update out of sequence|service \S+ not found/i)) return false;
        throw error;
      }
    },
    removeService: async (id, signal) => void (await remove('service', id, signal)),
    createNetwork: (spec, signal) => create('network', { body: { CheckDuplicate: true, ...spec }, signal }),
    removeNetwork: (id, signal) => remove('network', id, signal),
    createFile: (kind, spec, content, signal) =>
      create(kind, { body: { ...spec, Data: Buffer.from(content).toString('base64') }, signal }),
    removeFile: remove,
    taskLogs,
    close: () => client.close(),
  };
}
