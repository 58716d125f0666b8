// Reads a whole Swarm from one manager, with the same few calls however many stacks it runs.
import { createHash } from 'node:crypto';
import type {
  ObservedSwarm,
  SwarmFile,
  SwarmNetwork,
  SwarmNode,
  SwarmService,
  SwarmTask,
} from '../../../core/swarm/objects.ts';
import type { ApiClient, ApiRequest } from '../api/client.ts';
import type { Manager } from './managers.ts';

export async function readCluster({ client, isOwn }: Manager, signal: AbortSignal): Promise<ObservedSwarm> {
  const list = async <T>(path: string, query: ApiRequest['query'] = {}): Promise<readonly T[]> =>
    (await client.json<readonly T[] | null>({ method: 'GET', path, query, signal })) ?? [];
  const [localNodeId, services, nodes, networks, configs, secrets] = await Promise.all([
    isOwn ? readNodeId(client, signal) : null,
    list<SwarmService>('/services', { status: true }),
    list<SwarmNode>('/nodes'),
    list<SwarmNetwork>('/networks', { filters: JSON.stringify({ scope: ['swarm'] }) }),
    list<SwarmFile>('/configs'),
    list<SwarmFile>('/secrets'),
  ]);
  // Tasks are read last, so that they are never older than their services. The call also shows that the cluster was up
  // while the networks were listed: that list omits the cluster's networks instead of failing.
  const tasks = await listTasks(client, signal);
  return {
    apiVersion: (await client.version()).api,
    ...(localNodeId === null ? {} : { localNodeId }),
    services,
    tasks,
    nodes,
    networks,
    configs: configs.map(replaceContentByDigest),
    secrets,
  };
}

export async function listTasks(client: ApiClient, signal: AbortSignal): Promise<readonly SwarmTask[]> {
  return (await client.json<readonly SwarmTask[] | null>({ method: 'GET', path: '/tasks', signal })) ?? [];
}

export async function readNodeId(client: ApiClient, signal: AbortSignal | undefined): Promise<string | null> {
  const info = await client.json<{ Swarm?: { NodeID?: string } }>({ method: 'GET', path: '/info', signal });
  return info.Swarm?.NodeID || null;
}

function replaceContentByDigest({ Spec: { Data = '', ...Spec }, ...config }: SwarmFile): SwarmFile {
  return { ...config, Spec, contentDigest: createHash('sha256').update(String(Data), 'base64').digest('hex') };
}
