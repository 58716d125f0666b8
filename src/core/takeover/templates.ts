// Pairs the fields of a service, as its Compose files write them, with what a running container has there.
import { getFilePath, type ServiceFile } from '../compose/project.ts';
import { asList, asMap, type UnknownMap } from '../json.ts';
import type { Lookup } from '../render/interpolation.ts';
import type { ServiceSpec } from '../swarm/objects.ts';
import type { PortConfig } from '../swarm/translate/networks.ts';
import type { Template } from './infer-values.ts';
import { type ContainerSettings, formatPort, parseVariables } from './settings.ts';

/** One of the definitions that Compose merges into a service. */
export interface WrittenService {
  readonly fields: UnknownMap;
  readonly lookup: Lookup;
}

export interface RunningService extends ContainerSettings {
  readonly container_name?: string;
  readonly deployLabels?: ContainerSettings['labels'];
  /** The bind mounts from outside the project's folder. */
  readonly binds: readonly { readonly source: string; readonly target: string }[];
}

export const toVariables = (value: unknown): Readonly<Record<string, unknown>> =>
  Array.isArray(value) ? parseVariables(value.map(String)) : ((value ?? {}) as Record<string, unknown>);

export function listTemplates(parts: readonly WrittenService[], running: RunningService): readonly Template[] {
  // A later definition of the same field replaces an earlier one.
  const templates = new Map<string, Template>();
  for (const { fields, lookup } of parts) {
    const add = (path: string, text: unknown, ...candidates: (string | null | undefined)[]): void => {
      if (typeof text === 'string' && candidates.some(Boolean))
        templates.set(path, { text, lookup, candidates: candidates.filter((other) => typeof other === 'string') });
      else if (text !== undefined) templates.delete(path);
    };
    for (const [name, text] of Object.entries(toVariables(fields.environment)))
      add(`environment.${name}`, text ?? `\${${name}}`, running.environment?.[name]);
    for (const [name, text] of Object.entries(toVariables(fields.labels)))
      add(`labels.${name}`, text, running.labels?.[name]);
    for (const [name, text] of Object.entries(toVariables(asMap(fields.deploy).labels)))
      add(`deploy.labels.${name}`, text, running.deployLabels?.[name]);
    for (const key of ['image', 'user', 'hostname', 'working_dir', 'container_name'] as const)
      add(key, fields[key], running[key]);
    for (const key of ['command', 'entrypoint'] as const)
      if (!Array.isArray(fields[key]))
        add(key, typeof fields[key] === 'string' ? fields[key].trim() : undefined, running[key]?.join(' '));
      else if (fields[key].length === running[key]?.length)
        for (const [index, text] of fields[key].entries()) add(`${key}.${index}`, text, running[key]?.[index]);
    for (const port of asList(fields.ports))
      add(`ports.${port}`, String(port).replace(/\/tcp$/, ''), ...(running.ports ?? []).map(formatPort));
    for (const volume of asList(fields.volumes)) {
      const { source, target } = asMap(volume);
      const text = typeof volume === 'string' ? volume.replace(/:[a-zA-Z,]+$/, '') : `${source}:${target}`;
      add(`volumes.${text}`, text, ...running.binds.map(({ source, target }) => `${source}:${target}`));
    }
  }
  return [...templates.values()];
}

/** Lists the configs and secrets of a service as it is written, where the short syntax is allowed. */
export const listFileUses = (fields: UnknownMap): readonly Pick<ServiceFile, 'kind' | 'source' | 'path'>[] =>
  (['config', 'secret'] as const).flatMap((kind) =>
    asList(fields[`${kind}s`]).map((use) => {
      const { source = use, target = source } = asMap(use);
      return { kind, source: String(source), path: getFilePath(kind, String(target)) };
    }),
  );

export function describeSwarmService({ Labels, TaskTemplate, EndpointSpec }: ServiceSpec): RunningService {
  const container = TaskTemplate.ContainerSpec;
  const ports = asList(asMap(EndpointSpec).Ports) as readonly PortConfig[];
  return {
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
    binds: (TaskTemplate.ContainerSpec.Mounts ?? [])
      .filter(({ Type }) => Type === 'bind')
      .map(({ Source = '', Target }) => ({ source: Source, target: Target })),
  };
}
