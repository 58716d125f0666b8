// Builds the specification of a job container from the job's settings and its service in the resolved project.

import { isAbsolute, join } from 'node:path';
import { Fault } from '../../../core/fault.ts';
import { createsHostPath, type MountOptions, parseJobMount, parseMountOptions } from '../../../core/hook/mount.ts';
import { isStrictlyWithin } from '../../../core/paths.ts';
import { parseRawJson, toJs } from '../../../core/render/raw-json.ts';
import type { Sandbox } from '../../../core/state/desired.ts';
import { locateBindSource } from '../../../core/state/relative-bind.ts';
import type { JobInput } from '../../../ports/job-runner.ts';
import { composeLabel } from '../api/objects.ts';

// biome-ignore lint/suspicious/noExplicitAny: a resolved project, as JSON
export type ComposeJson = any;

export const jobLabels = { owner: 'dev.windlass.job', ttl: 'dev.windlass.job.ttl' } as const;

/**
 * Checks whether a container belongs to a project under `home`. It uses a label, which survives the loss of stored
 * state.
 */
export function isProjectUnder(home: string, labels: Readonly<Record<string, string>> | null | undefined): boolean {
  return isStrictlyWithin(labels?.[composeLabel.workingDir] ?? '', home);
}

export interface JobContainerMount {
  readonly kind: 'bind' | 'volume' | 'tmpfs' | 'image';
  /** The source is empty for anonymous volumes and tmpfs. */
  readonly source: string;
  readonly target: string;
  readonly readOnly: boolean;
  /** The Compose key of a named volume, which may need to be created. Other mounts have null. */
  readonly key: string | null;
  readonly createsHostPath: boolean;
  readonly options: MountOptions;
}

/** An entry of `volumes_from`. */
export interface VolumesFrom {
  readonly kind: 'service' | 'container';
  readonly name: string;
  readonly readOnly: boolean;
}

export interface JobContainerFile {
  readonly path: string;
  readonly mode: number;
  readonly uid: number;
  readonly gid: number;
  readonly content: string;
}

/** A job never inherits its service's ports, labels, aliases, healthcheck, restart policy or resource limits. */
export interface JobContainerSpec {
  readonly name: string;
  readonly image: string;
  readonly entrypoint: readonly string[] | null;
  readonly command: readonly string[] | null;
  readonly user: string;
  readonly workingDir: string;
  readonly environment: Readonly<Record<string, string>>;
  /** The Compose keys of the networks to join. */
  readonly networks: readonly string[];
  /** `host`, `none` or `service:NAME`. If it is null, the container joins `networks`. */
  readonly networkMode: string | null;
  readonly mounts: readonly JobContainerMount[];
  readonly volumesFrom: readonly VolumesFrom[];
  /** Configs and secrets that have no host file to mount and are copied into the container. */
  readonly files: readonly JobContainerFile[];
  readonly labels: Readonly<Record<string, string>>;
  /** The resolved service, which supplies further settings such as capabilities and DNS. */
  readonly service: ComposeJson;
  /** The resolved project, which supplies the network and volume definitions. */
  readonly project: ComposeJson;
  readonly sandbox?: Sandbox | undefined;
}

/** Throws COMPOSE_INVALID if the job refers to something that the project does not define. */
export function buildJobContainerSpec(input: JobInput): JobContainerSpec {
  const { desired } = input;
  // `docker compose config` escapes every dollar sign by doubling it.
  const project: ComposeJson = toJs(parseRawJson(input.model.text.replace(/\$\$/g, () => '$')));
  const fail = (reason: string): never => {
    throw new Fault('COMPOSE_INVALID', `cannot create job container ${input.name}: ${reason}`, {
      data: { stack: desired.stack },
    });
  };
  const service: ComposeJson = input.service === null ? {} : (project.services?.[input.service] ?? null);
  if (service === null) fail(`the project has no service ${input.service}`);
  const image =
    input.image ?? service.image ?? desired.services.find((candidate) => candidate.name === input.service)?.image;
  if (!image) fail('neither the job nor its service has an image');
  const networkMode: string | null = input.networks === null ? (service.network_mode ?? null) : null;
  const networks = input.networks ?? (networkMode === null ? Object.keys(service.networks ?? {}) : []);
  for (const key of networks) if (!project.networks?.[key]) fail(`the project has no network ${key}`);
  const { mounts, files } = collectMountsAndFiles(input, project, service, fail);
  return {
    name: input.name,
    image,
    entrypoint: input.entrypoint ?? service.entrypoint ?? null,
    // The service's command is meant for the service's entrypoint, so overriding the entrypoint drops it.
    command: input.command ?? (input.entrypoint === null ? (service.command ?? null) : null),
    user: input.user ?? service.user ?? '',
    workingDir: input.workingDir ?? service.working_dir ?? '',
    environment: { ...dropUnsetVariables(service.environment), ...input.environment },
    networks,
    networkMode,
    mounts,
    volumesFrom: input.volumes === null ? listVolumesFrom(service) : [],
    files,
    labels: {
      [composeLabel.project]: desired.project,
      [composeLabel.service]: input.service ?? 'windlass-job',
      [composeLabel.oneOff]: 'True',
      [composeLabel.workingDir]: desired.projectDir,
      [jobLabels.owner]: input.owner,
      ...(input.ttlMs === null ? {} : { [jobLabels.ttl]: String(input.ttlMs) }),
    },
    service,
    project,
    sandbox: desired.sandbox,
  };
}

/** Drops variables without a value, which Compose could not resolve either. */
function dropUnsetVariables(environment: ComposeJson): Record<string, string> {
  return Object.fromEntries(
    Object.entries<ComposeJson>(environment ?? {}).flatMap(([name, value]) =>
      value === null || value === undefined ? [] : [[name, String(value)]],
    ),
  );
}

function listVolumesFrom(service: { readonly volumes_from?: readonly string[] }): readonly VolumesFrom[] {
  return (service.volumes_from ?? []).map((entry) => {
    const [name = '', mode] = entry.replace(/^container:/, '').split(':');
    return { kind: entry.startsWith('container:') ? 'container' : 'service', name, readOnly: mode === 'ro' };
  });
}

/** Includes what `volumes_from` services declare: before a deploy, their containers are missing or out of date. */
function listVolumes(project: ComposeJson, service: ComposeJson): ComposeJson[] {
  const inherited = listVolumesFrom(service)
    .filter(({ kind }) => kind === 'service')
    .flatMap(({ name, readOnly }) =>
      listVolumes(project, project.services[name] ?? {})
        .filter((volume) => volume.source)
        .map((volume) => (readOnly ? { ...volume, read_only: true } : volume)),
    );
  return [...new Map([...inherited, ...(service.volumes ?? [])].map((volume) => [volume.target, volume])).values()];
}

function collectMountsAndFiles(
  input: JobInput,
  project: ComposeJson,
  service: ComposeJson,
  fail: (reason: string) => never,
): { readonly mounts: readonly JobContainerMount[]; readonly files: readonly JobContainerFile[] } {
  const declared: ComposeJson[] =
    input.volumes === null
      ? listVolumes(project, service)
      : input.volumes.map((text) => parseShortVolume(text, input, fail));
  const mounts: JobContainerMount[] = declared.map((volume) => {
    const common = { target: String(volume.target), readOnly: volume.read_only === true, options: volume };
    switch (volume.type) {
      case 'bind':
        return {
          ...common,
          kind: 'bind',
          source: String(volume.source),
          key: null,
          createsHostPath: createsHostPath(volume),
        };
      case 'volume': {
        if (!volume.source) return { ...common, kind: 'volume', source: '', key: null, createsHostPath: false };
        const definition = project.volumes?.[volume.source] ?? fail(`the project has no volume ${volume.source}`);
        const name = definition.name ?? `${input.desired.project}_${volume.source}`;
        return { ...common, kind: 'volume', source: name, key: volume.source, createsHostPath: false };
      }
      case 'tmpfs':
        return { ...common, kind: 'tmpfs', source: '', key: null, createsHostPath: false };
      case 'image':
        return { ...common, kind: 'image', source: String(volume.source), key: null, createsHostPath: false };
      default:
        return fail(`jobs do not support mounts of type ${volume.type}`);
    }
  });
  const files: JobContainerFile[] = [];
  if (input.volumes === null)
    for (const kind of ['configs', 'secrets'] as const)
      for (const reference of (service[kind] ?? []) as ComposeJson[]) {
        const definition = project[kind]?.[reference.source] ?? {};
        const path =
          reference.target ?? (kind === 'secrets' ? `/run/secrets/${reference.source}` : `/${reference.source}`);
        const target = isAbsolute(path) ? path : join('/run/secrets', path);
        if (definition.file)
          mounts.push({
            kind: 'bind',
            source: definition.file,
            target,
            readOnly: true,
            options: {},
            key: null,
            createsHostPath: false,
          });
        else {
          const content = definition.content ?? input.model.environment?.[definition.environment ?? ''];
          if (content === undefined)
            fail(`${kind.slice(0, -1)} ${reference.source} has no file, content or environment value`);
          // Compose prints the mode as octal digits.
          const mode = Number.parseInt(reference.mode ?? '444', 8);
          files.push({ path: target, mode, uid: Number(reference.uid ?? 0), gid: Number(reference.gid ?? 0), content });
        }
      }
  return { mounts, files };
}

function parseShortVolume(text: string, input: JobInput, fail: (reason: string) => never): ComposeJson {
  const { kind, source, target, readOnly } = parseJobMount(text) ?? fail(`invalid mount: ${text}`);
  if (kind === 'volume') return { type: 'volume', source, target, read_only: readOnly, ...parseMountOptions(text) };
  const path = locateBindSource(input.desired, source);
  return { type: 'bind', source: path, target, read_only: readOnly, ...parseMountOptions(text) };
}
