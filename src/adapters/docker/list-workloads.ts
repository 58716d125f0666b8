// Lists all containers and Swarm services of an engine with their labels, whoever created them.
import type { Workload } from '../../core/init/engine-projects.ts';
import { openApiClient } from './api/client.ts';
import type { EngineHost } from './api/endpoint.ts';
import { type ApiContainer, toObservedContainer } from './api/objects.ts';

const LIMITS = { deadlineMs: 30_000, maxBytes: 64 * 1024 * 1024, maxSockets: 2 };

interface ApiService {
  readonly CreatedAt: string;
  readonly Spec: {
    readonly Name: string;
    readonly Labels?: Workload['labels'] | null;
    readonly TaskTemplate: { readonly ContainerSpec?: { readonly Image: string } };
  };
}

export async function listWorkloads(host: EngineHost, isManager: boolean, signal: AbortSignal): Promise<Workload[]> {
  const client = openApiClient(host, LIMITS);
  try {
    const [containers, services] = await Promise.all([
      client.json<readonly ApiContainer[]>({ method: 'GET', path: '/containers/json', query: { all: 1 }, signal }),
      isManager ? client.json<readonly ApiService[]>({ method: 'GET', path: '/services', signal }) : [],
    ]);
    return [
      ...containers.map((container): Workload => {
        const { name, image, state, createdAtMs, labels } = toObservedContainer(container, false, null);
        const isRunning = ['running', 'restarting', 'paused'].includes(state);
        return { kind: 'container', name, image, isRunning, createdAtMs, labels };
      }),
      ...services.map(
        ({ CreatedAt, Spec }): Workload => ({
          kind: 'service',
          name: Spec.Name,
          image: Spec.TaskTemplate.ContainerSpec?.Image ?? '',
          isRunning: true,
          createdAtMs: Date.parse(CreatedAt),
          labels: Spec.Labels ?? {},
        }),
      ),
    ];
  } finally {
    client.close();
  }
}
