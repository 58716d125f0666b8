// Flattens a service spec to `path → value`, in the terms of the Compose file. Specs that mean the same get the same
// fields, whatever defaults the engine has filled in and however a client has ordered the lists.
import { NAMESPACE_LABEL, type ServiceSpec, type TaskSpec } from './objects.ts';

export type SpecFields = ReadonlyMap<string, string>;

/** The project folder of the Windlass that last sent the service. It shows ownership after the state is lost. */
export const OWNER_LABEL = 'dev.windlass.project-dir';
/** The Swarm node on which a service with a local volume ran before it was scaled to 0. */
export const DATA_NODE_LABEL = 'dev.windlass.data-node';
export const IMAGE_LABEL = 'com.docker.stack.image';

const CONTAINER = 'TaskTemplate.ContainerSpec';

/** The Compose key of each API field whose name differs by more than its spelling. */
const NAMES: Readonly<Record<string, string>> = {
  Labels: 'deploy.labels',
  UpdateConfig: 'deploy.update_config',
  RollbackConfig: 'deploy.rollback_config',
  'EndpointSpec.Mode': 'deploy.endpoint_mode',
  'EndpointSpec.Ports': 'ports',
  TaskTemplate: '',
  'TaskTemplate.LogDriver': 'logging',
  'TaskTemplate.LogDriver.Name': 'logging.driver',
  'TaskTemplate.Placement': 'deploy.placement',
  'TaskTemplate.Resources': 'deploy.resources',
  'TaskTemplate.RestartPolicy': 'deploy.restart_policy',
  [CONTAINER]: '',
  [`${CONTAINER}.Args`]: 'command',
  [`${CONTAINER}.CapabilityAdd`]: 'cap_add',
  [`${CONTAINER}.CapabilityDrop`]: 'cap_drop',
  [`${CONTAINER}.Command`]: 'entrypoint',
  [`${CONTAINER}.Dir`]: 'working_dir',
  [`${CONTAINER}.Env`]: 'environment',
  [`${CONTAINER}.Groups`]: 'group_add',
  [`${CONTAINER}.Hosts`]: 'extra_hosts',
  [`${CONTAINER}.Mounts`]: 'volumes',
  [`${CONTAINER}.OpenStdin`]: 'stdin_open',
};

/** Fields that the cluster or the Docker CLI maintains, or that the engine does not store. */
const IGNORED =
  /^(?:Name|Mode|TaskTemplate\.(?:ForceUpdate|Placement\.Platforms|Networks\.Target))$|\.(?:ConfigID|SecretID|Consistency|Mounts\.Target|File\.Name|Ulimits\.Name)$/;
const IGNORED_LABELS: ReadonlySet<string> = new Set([NAMESPACE_LABEL, IMAGE_LABEL, OWNER_LABEL, DATA_NODE_LABEL]);
/** Objects whose keys are the user's. */
const USER_KEYS = /(?:^|\.)(?:Labels|Sysctls|DriverOpts|LogDriver\.Options|DriverConfig\.Options)$/;
const UNORDERED = /\.(?:Aliases|CapabilityAdd|CapabilityDrop)$/;
const DURATION = /(?:Delay|Monitor|Window|Period|Interval|Timeout)$/;

/** What an absent field means, where that is not zero. */
const DEFAULTS: Readonly<Record<string, unknown>> = {
  'EndpointSpec.Mode': 'vip',
  'EndpointSpec.Ports.Protocol': 'tcp',
  'EndpointSpec.Ports.PublishMode': 'ingress',
  'TaskTemplate.Runtime': 'container',
  'TaskTemplate.RestartPolicy.Condition': 'any',
  'TaskTemplate.RestartPolicy.Delay': 5e9,
  [`${CONTAINER}.Isolation`]: 'default',
  [`${CONTAINER}.StopGracePeriod`]: 10e9,
  [`${CONTAINER}.Mounts.BindOptions.Propagation`]: 'rprivate',
  ...Object.fromEntries(
    ['UpdateConfig', 'RollbackConfig'].flatMap((config) => [
      [`${config}.Parallelism`, 1],
      [`${config}.FailureAction`, 'pause'],
      [`${config}.Order`, 'stop-first'],
    ]),
  ),
};

type Item = Readonly<Record<string, unknown>>;

const getFileKey = (item: Item): unknown => (item['File'] as Item | undefined)?.['Name'] ?? 'runtime';

/** The identity of each item, for the lists whose order means nothing. */
const ITEM_KEYS: Readonly<Record<string, (item: Item) => unknown>> = {
  'EndpointSpec.Ports': (port) =>
    `${port['PublishedPort'] || 'auto'}:${port['TargetPort']}/${port['Protocol'] || 'tcp'}`,
  'TaskTemplate.Networks': (network) => network['Target'],
  [`${CONTAINER}.Mounts`]: (mount) => mount['Target'],
  [`${CONTAINER}.Configs`]: getFileKey,
  [`${CONTAINER}.Secrets`]: getFileKey,
  [`${CONTAINER}.Ulimits`]: (limit) => limit['Name'],
};

const toSnakeCase = (name: string): string =>
  name
    .replace('CPUs', 'Cpus')
    .replace(/([a-z\d])([A-Z])|([A-Z])([A-Z][a-z])/g, '$1$3_$2$4')
    .toLowerCase();

export function getMode({ Mode }: ServiceSpec): 'replicated' | 'global' | 'replicated-job' | 'global-job' {
  if (Mode?.Global) return 'global';
  if (Mode?.ReplicatedJob) return 'replicated-job';
  return Mode?.GlobalJob ? 'global-job' : 'replicated';
}

/** Returns how many tasks must run or complete, or null if that depends on the nodes. */
export function getReplicas(spec: ServiceSpec): number | null {
  const job = spec.Mode?.ReplicatedJob;
  if (job) return job.TotalCompletions ?? job.MaxConcurrent ?? 1;
  return getMode(spec) === 'replicated' ? (spec.Mode?.Replicated?.Replicas ?? 1) : null;
}

export function flattenSpec(spec: ServiceSpec): SpecFields {
  const fields = new Map<string, string>([['deploy.mode', getMode(spec)]]);
  const replicas = getReplicas(spec);
  if (replicas !== null) fields.set('deploy.replicas', String(replicas));
  if (spec.Mode?.ReplicatedJob) fields.set('deploy.max_concurrent', String(spec.Mode.ReplicatedJob.MaxConcurrent ?? 1));
  addFields(fields, { ...spec, ...normalizeUpdateConfigs(spec) }, '', '');
  return fields;
}

/** The fields that a task is created from. */
export function flattenTaskSpec(template: TaskSpec): SpecFields {
  const fields = new Map<string, string>();
  addFields(fields, template, 'TaskTemplate', '');
  return fields;
}

/** In a config that is present, an absent parallelism means unlimited, and a monitor of 0 means 5 seconds. */
function normalizeUpdateConfigs(spec: ServiceSpec): Item {
  const entries = ['UpdateConfig', 'RollbackConfig'].flatMap((name) => {
    const config = spec[name] as Item | undefined;
    const Monitor = config?.['Monitor'] === 5e9 ? 0 : config?.['Monitor'];
    return config ? [[name, { Parallelism: 0, ...config, Monitor }]] : [];
  });
  return Object.fromEntries(entries);
}

/** `field` is the API's path without list positions, and `path` is the path that a plan shows. */
function addFields(fields: Map<string, string>, value: unknown, field: string, path: string): void {
  if (value === null || value === undefined || value === '' || IGNORED.test(field)) return;
  if (Array.isArray(value)) addItems(fields, value, field, path);
  else if (typeof value !== 'object') {
    if (value === (DEFAULTS[field] ?? (typeof value === 'number' ? 0 : false))) return;
    fields.set(path, typeof value === 'number' && DURATION.test(field) ? `${value / 1e9}s` : String(value));
  } else if (USER_KEYS.test(field)) {
    for (const [key, text] of Object.entries(value)) if (!IGNORED_LABELS.has(key)) fields.set(`${path}.${key}`, text);
  } else
    for (const [key, child] of Object.entries(value)) {
      const childField = field === '' ? key : `${field}.${key}`;
      const childPath = NAMES[childField] ?? (path === '' ? toSnakeCase(key) : `${path}.${toSnakeCase(key)}`);
      addFields(fields, child, childField, childPath);
    }
}

function addItems(fields: Map<string, string>, items: readonly unknown[], field: string, path: string): void {
  for (const [index, item] of (UNORDERED.test(field) ? [...new Set(items)].sort() : items).entries()) {
    if (field === `${CONTAINER}.Env`) {
      const [name, ...value] = String(item).split('=');
      fields.set(`${path}.${name}`, value.length === 0 ? '(unset)' : value.join('='));
    } else if (typeof item !== 'object') fields.set(`${path}.${index}`, String(item));
    else {
      const itemPath = `${path}.${ITEM_KEYS[field]?.(item as Item) ?? index}`;
      // An attachment may have no other field.
      if (field === 'TaskTemplate.Networks') fields.set(itemPath, 'attached');
      addFields(fields, item, field, itemPath);
    }
  }
}
