// Describes a container or a Swarm service in the way in which a Compose file writes it.
import { relative } from 'node:path';
import { asList, asMap, type UnknownMap } from '../json.ts';
import { isWithin } from '../paths.ts';
import type { ObservedContainer } from '../state/observed.ts';
import { NAMESPACE_LABEL, type ServiceSpec } from '../swarm/objects.ts';
import type { PortConfig } from '../swarm/translate/networks.ts';
import { type ContainerSettings, parseVariables, type RunningSettings } from './settings.ts';

type Mounts = readonly { readonly source: string; readonly target: string }[];

export interface RunningService extends ContainerSettings, Pick<RunningSettings, 'others'> {
  readonly project?: string | undefined;
  readonly container_name?: string;
  readonly deployLabels?: ContainerSettings['labels'];
  /** A source in the project's folder starts with `./`. */
  readonly binds: Mounts;
  /** By their names on the engine. */
  readonly volumes?: Mounts;
}

export function describeHealthcheck(check: unknown): UnknownMap {
  const { Interval, Timeout, StartPeriod, StartInterval, Retries } = asMap(check);
  return {
    healthcheck: {
      interval: Interval,
      timeout: Timeout,
      start_period: StartPeriod,
      start_interval: StartInterval,
      retries: Retries,
    },
  };
}

export function describeContainer(
  { name, project, mounts, workingDir }: ObservedContainer,
  { container, others }: RunningSettings,
  replicas: number,
): RunningService {
  const shorten = (path: string): string =>
    workingDir !== '' && isWithin(path, workingDir) ? `./${relative(workingDir, path)}` : path;
  return {
    ...container,
    project,
    container_name: name,
    binds: mounts.flatMap(({ kind, source, destination }) =>
      kind === 'bind' ? { source: shorten(source), target: destination } : [],
    ),
    volumes: mounts.flatMap((mount) =>
      mount.kind === 'volume' ? { source: mount.name, target: mount.destination } : [],
    ),
    others: { ...others, scale: replicas, 'deploy.replicas': replicas },
  };
}

export function describeSwarmService({ Labels, TaskTemplate, EndpointSpec, Mode }: ServiceSpec): RunningService {
  const container = TaskTemplate.ContainerSpec;
  const ports = asList(asMap(EndpointSpec).Ports) as readonly PortConfig[];
  const { Limits, Reservations } = asMap(TaskTemplate.Resources);
  const describeResources = ({ NanoCPUs, MemoryBytes }: UnknownMap) => ({
    cpus: Number(NanoCPUs) / 1e9,
    memory: MemoryBytes,
  });
  const listMounts = (type: string): RunningService['binds'] =>
    (container.Mounts ?? [])
      .filter(({ Type }) => Type === type)
      .map(({ Source = '', Target }) => ({ source: Source, target: Target }));
  return {
    project: Labels?.[NAMESPACE_LABEL],
    healthcheck: { test: asList(asMap(container.Healthcheck).Test).map(String) },
    image: container.Image.split('@')[0],
    command: container.Args,
    entrypoint: container.Command,
    environment: parseVariables(container.Env ?? []),
    labels: container.Labels,
    deployLabels: Labels,
    user: container.User,
    hostname: container.Hostname,
    working_dir: container.Dir,
    ports: ports.map(({ PublishedPort = 0, TargetPort, Protocol }) => ({
      published: String(PublishedPort),
      target: TargetPort,
      protocol: Protocol,
    })),
    binds: listMounts('bind'),
    volumes: listMounts('volume'),
    others: {
      ...describeHealthcheck(container.Healthcheck),
      stop_grace_period: container.StopGracePeriod,
      dns: asMap(container.DNSConfig).Nameservers,
      extra_hosts: asList(container.Hosts).map((line) => String(line).split(' ').reverse().join(':')),
      logging: { driver: asMap(TaskTemplate.LogDriver).Name, options: asMap(TaskTemplate.LogDriver).Options },
      'deploy.replicas': Mode?.Replicated?.Replicas,
      'deploy.placement.constraints': TaskTemplate.Placement?.Constraints,
      'deploy.resources.limits': describeResources(asMap(Limits)),
      'deploy.resources.reservations': describeResources(asMap(Reservations)),
    },
  };
}
