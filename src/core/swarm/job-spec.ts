// Builds the spec of the Swarm service that runs a hook job, from the job's settings and those of its service.
import type { ComposeProject } from '../compose/project.ts';
import { Fault } from '../fault.ts';
import type { ContainerJob } from '../hook/job.ts';
import { toComposeMount } from '../hook/mount.ts';
import type { Desired } from '../state/desired.ts';
import { locateBindSource } from '../state/relative-bind.ts';
import type { SwarmModel } from './desired.ts';
import { JOB_LABELS, toJobServiceName } from './job-service.ts';
import type { ContainerSpec, Mount, ServiceSpec } from './objects.ts';
import { translateMount } from './translate/mounts.ts';

export interface JobSpecInput {
  readonly name: string;
  readonly owner: string;
  readonly home: string;
  /** All references in its environment are resolved. */
  readonly job: ContainerJob;
  readonly desired: Pick<Desired, 'project' | 'projectDir' | 'networks' | 'privatePaths' | 'sandbox'>;
  readonly model: SwarmModel;
  readonly project: ComposeProject;
}

const STOP_GRACE_NS = 5e9;

/** A job never inherits its service's ports, labels, aliases, healthcheck, restart policy or resource limits. */
export function buildJobSpec(input: JobSpecInput): ServiceSpec {
  const { job, desired } = input;
  const template = job.service === null ? undefined : input.model.services.get(job.service)?.TaskTemplate;
  if (job.service !== null && !template) fail(job, `the stack has no service ${job.service}`);
  const labels = {
    [JOB_LABELS.owner]: input.owner,
    [JOB_LABELS.project]: desired.project,
    [JOB_LABELS.home]: input.home,
  };
  const networks = job.networks?.map(
    (key) =>
      desired.networks.find((network) => network.key === key)?.name ?? fail(job, `the stack has no network ${key}`),
  );
  return {
    Name: toJobServiceName(input.name),
    Labels: labels,
    Mode: { ReplicatedJob: { MaxConcurrent: 1, TotalCompletions: 1 } },
    EndpointSpec: { Mode: 'dnsrr' },
    TaskTemplate: {
      ContainerSpec: { ...buildContainerSpec(input, template?.ContainerSpec), Labels: labels },
      Networks: (networks ?? template?.Networks?.map(({ Target }) => Target) ?? []).map((Target) => ({ Target })),
      Placement: { Constraints: template?.Placement?.Constraints ?? [] },
      ...(desired.sandbox?.rehearsal
        ? { Resources: { Limits: { MemoryBytes: desired.sandbox.rehearsal.memoryBytes } } }
        : {}),
      RestartPolicy: { Condition: 'none' },
      // Hook signals are read from the log, so the service's log driver is not used.
      LogDriver: { Name: 'json-file', Options: { 'max-size': '64m', 'max-file': '2' } },
    },
  };
}

function buildContainerSpec(input: JobSpecInput, service: ContainerSpec | undefined): ContainerSpec {
  const { job } = input;
  const { Hostname, TTY, OpenStdin, StopSignal, Configs, Secrets, ...inherited } = service ?? { Image: '' };
  // Only Compose's output names the image that the service is pinned to.
  const image: string = job.image ?? input.project.services[job.service ?? '']?.image ?? inherited.Image;
  if (image === '') fail(job, 'neither the job nor its service has an image');
  return {
    ...inherited,
    Image: image,
    ...buildCommand(job),
    ...(job.user === null ? {} : { User: job.user }),
    ...(job.workingDir === null ? {} : { Dir: job.workingDir }),
    Env: [
      ...(service?.Env ?? []).filter((entry) => !Object.hasOwn(job.environment, entry.split('=', 1)[0]!)),
      ...Object.entries(job.environment).map(([name, value]) => `${name}=${escapeTemplate(value)}`),
    ],
    // As on Compose, a job's own `volumes` replace the configs and secrets too.
    ...(job.volumes === null
      ? { Configs: Configs ?? [], Secrets: Secrets ?? [] }
      : { Mounts: buildMounts(input, job.volumes, service?.Mounts ?? []) }),
    ...(input.desired.sandbox && !service ? { CapabilityDrop: ['CAP_NET_RAW'] } : {}),
    Healthcheck: { Test: ['NONE'] },
    // An init process reaps the orphaned children of a script.
    Init: true,
    StopGracePeriod: STOP_GRACE_NS,
  };
}

/** Swarm calls the entrypoint `Command` and the command `Args`. */
function buildCommand({ entrypoint, command }: ContainerJob): object {
  if (entrypoint === null) return command === null ? {} : { Args: command };
  if (entrypoint.length > 0) return { Command: entrypoint, Args: command ?? [] };
  return { Command: command ?? [''], Args: [] };
}

/** Swarm expands Go templates in the environment, which would corrupt a secret or an output that contains `{{`. */
const escapeTemplate = (value: string): string => value.replaceAll('{{', '{{"{{"}}');

function buildMounts(input: JobSpecInput, volumes: readonly string[], inherited: readonly Mount[]): readonly Mount[] {
  const own = volumes.map((text) => buildMount(input, text));
  const tmpfs = inherited.filter(
    ({ Type, Target }) => Type === 'tmpfs' && !own.some((mount) => mount.Target === Target),
  );
  return [...own, ...tmpfs];
}

function buildMount({ job, desired, project }: JobSpecInput, text: string): Mount {
  const locate = (source: string): string =>
    source.startsWith('/')
      ? locateBindSource(desired, source)
      : fail(job, `${source} is not on the nodes of the Swarm`);
  const mount = toComposeMount(text, locate) ?? fail(job, `invalid mount: ${text}`);
  const { type, source } = mount;
  if (type === 'volume' && source && !project.volumes?.[source]) fail(job, `the stack has no volume ${source}`);
  return translateMount(project, desired.project, mount);
}

function fail(job: ContainerJob, reason: string): never {
  throw new Fault('HOOK_FAILED', `cannot create job ${job.name}: ${reason}`);
}
