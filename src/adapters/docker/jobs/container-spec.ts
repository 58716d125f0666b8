// Builds the specification of a job container from the job's settings and its service in the resolved project.

import {
  type ComposeMount,
  type ComposeProject,
  type ComposeService,
  getResourceName,
  listMounts,
  listServiceFiles,
  listVolumesFrom,
  parseProject,
  type VolumesFrom,
} from '../../../core/compose/project.ts';
import { Fault } from '../../../core/fault.ts';
import { createsHostPath, type MountOptions, toComposeMount } from '../../../core/hook/mount.ts';
import { isStrictlyWithin } from '../../../core/paths.ts';
import type { Sandbox } from '../../../core/state/desired.ts';
import { locateBindSource } from '../../../core/state/relative-bind.ts';
import type { JobFile, JobInput } from '../../../ports/job-runner.ts';
import { composeLabel } from '../api/objects.ts';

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

/**
 * A job never inherits its service's ports, labels, aliases, healthcheck or restart policy. It gets the service's
 * memory and CPU limits only with `isExpendableServer`.
 */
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
  readonly files: readonly JobFile[];
  readonly labels: Readonly<Record<string, string>>;
  /** The resolved service, which supplies further settings such as capabilities and DNS. */
  readonly service: ComposeService;
  /** The resolved project, which supplies the network and volume definitions. */
  readonly project: ComposeProject;
  readonly sandbox?: Sandbox | undefined;
  readonly interactive?: JobInput['interactive'];
  readonly isExpendableServer?: boolean | undefined;
}

/** Throws COMPOSE_INVALID if the job refers to something that the project does not define. */
export function buildJobContainerSpec(input: JobInput): JobContainerSpec {
  const { desired } = input;
  const project = { ...parseProject(input.model.text), name: desired.project };
  const fail = (reason: string): never => {
    throw new Fault('COMPOSE_INVALID', `cannot create job container ${input.name}: ${reason}`, {
      data: { stack: desired.stack },
    });
  };
  const service =
    input.service === null
      ? {}
      : (project.services[input.service] ?? fail(`the project has no service ${input.service}`));
  const declared = desired.services.find(({ name }) => name === input.service);
  const image =
    (input.image ?? service.image ?? declared?.image) || fail('neither the job nor its service has an image');
  const networkMode: string | null = input.networks === null ? (service.network_mode ?? null) : null;
  const networks = input.networks ?? (networkMode === null ? Object.keys(service.networks ?? {}) : []);
  for (const key of networks) if (!project.networks?.[key]) fail(`the project has no network ${key}`);
  const { mounts, files } = collectMountsAndFiles(input, project, fail);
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
    interactive: input.interactive,
    isExpendableServer: input.isExpendableServer,
  };
}

/** Drops variables without a value, which Compose could not resolve either. */
const dropUnsetVariables = (environment: ComposeService['environment'] = {}): Record<string, string> =>
  Object.fromEntries(Object.entries(environment).flatMap(([name, value]) => (value === null ? [] : [[name, value]])));

/**
 * Lists a service's mounts, including those that it inherits through `volumes_from`. They come from the Compose
 * project, because before a deploy the other services' containers are missing or out of date.
 */
function listVolumes(project: ComposeProject, service: string): readonly ComposeMount[] {
  const inherited = listVolumesFrom(project.services[service] ?? {})
    .filter(({ kind }) => kind === 'service')
    .flatMap(({ name, readOnly }) =>
      listVolumes(project, name)
        .filter((volume) => volume.source)
        .map((volume) => (readOnly ? { ...volume, read_only: true } : volume)),
    );
  return [...new Map([...inherited, ...listMounts(project, service)].map((mount) => [mount.target, mount])).values()];
}

type Fail = (reason: string) => never;

function toJobMount(project: ComposeProject, options: ComposeMount, fail: Fail): JobContainerMount {
  const { type: kind, source = '', target, read_only: readOnly = false } = options;
  if (kind !== 'bind' && kind !== 'volume' && kind !== 'tmpfs' && kind !== 'image')
    fail(`jobs do not support mounts of type ${kind}`);
  const key = kind === 'volume' && source !== '' ? source : null;
  if (key !== null && !project.volumes?.[key]) fail(`the project has no volume ${key}`);
  const name = key !== null ? getResourceName(project, 'volumes', key) : kind === 'tmpfs' ? '' : source;
  return {
    kind,
    source: name,
    target,
    readOnly,
    key,
    options,
    createsHostPath: kind === 'bind' && createsHostPath(options),
  };
}

function collectMountsAndFiles(
  input: JobInput,
  project: ComposeProject,
  fail: Fail,
): Pick<JobContainerSpec, 'mounts' | 'files'> {
  const locate = (source: string): string => locateBindSource(input.desired, source);
  const own = input.volumes?.map((text) => toComposeMount(text, locate) ?? fail(`invalid mount: ${text}`));
  const mounts = own ?? [...listVolumes(project, input.service ?? '')];
  const files = [...(input.files ?? [])];
  const uses = own ? [] : listServiceFiles(project, input.service ?? '');
  for (const { kind, source, path, definition, mode = '444', uid = 0, gid = 0 } of uses) {
    const content = definition.content ?? input.model.environment?.[definition.environment ?? ''];
    if (definition.file) mounts.push({ type: 'bind', source: definition.file, target: path, read_only: true });
    else if (content === undefined) fail(`${kind} ${source} has no file, content or environment value`);
    // Compose prints the mode as octal digits.
    else files.push({ path, mode: Number.parseInt(mode, 8), uid: Number(uid), gid: Number(gid), content });
  }
  // Compose drops a volume that no service mounts, so its model lacks those that replace only a job's host folder.
  const emptyVolumes = Object.values(input.desired.sandbox?.jobFolders ?? {}).map((key) => [key, {}]);
  const volumes = { ...Object.fromEntries(emptyVolumes), ...project.volumes };
  return { mounts: mounts.map((mount) => toJobMount({ ...project, volumes }, mount, fail)), files };
}
