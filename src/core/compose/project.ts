// The typed view of Compose's model, as `docker compose config --format json` prints it, and the one reader of its mounts.
// The view holds real values, so mask them on output and never store it. Hashes come from the text, not from the view.
import { posix } from 'node:path';

type Named<Value> = Readonly<Record<string, Value>>;
/** Optional keys of one type. Compose omits a key that is not set. */
type Keys<Name extends string, Value = string> = { readonly [Key in Name]?: Value };
/** Compose prints sizes as strings, and some numbers too in older versions. */
type Quantity = number | string;

export interface ComposeProject extends Keys<'configs' | 'secrets', Named<ComposeFile>> {
  readonly name?: string;
  readonly models?: object;
  readonly services: Named<ComposeService>;
  readonly networks?: Named<ComposeNetwork | null>;
  readonly volumes?: Named<ComposeResource | null>;
}

/** Only the keys that Windlass reads are typed. The parsed object keeps all others too. */
export interface ComposeService
  extends Keys<'image' | 'platform' | 'pull_policy' | 'container_name' | 'hostname' | 'user' | 'working_dir'>,
    Keys<'restart' | 'stop_signal' | 'stop_grace_period' | 'network_mode' | 'pid' | 'ipc' | 'userns_mode'>,
    Keys<'isolation' | 'cpuset'>,
    Keys<'provider' | 'models', object>,
    Keys<'init' | 'tty' | 'stdin_open' | 'read_only' | 'privileged' | 'use_api_socket', boolean>,
    Keys<'cpus' | 'cpu_shares' | 'pids_limit' | 'oom_score_adj', Quantity>,
    Keys<'mem_limit' | 'mem_reservation' | 'mem_swappiness' | 'memswap_limit' | 'shm_size', Quantity>,
    Keys<
      'cap_add' | 'cap_drop' | 'group_add' | 'security_opt' | 'profiles' | 'tmpfs' | 'volumes_from',
      readonly string[]
    >,
    Keys<'dns' | 'dns_opt' | 'dns_search' | 'extra_hosts' | 'links' | 'external_links', readonly string[]>,
    Keys<'command' | 'entrypoint', readonly string[] | null>,
    Keys<'labels' | 'sysctls', Named<string>>,
    Keys<'configs' | 'secrets', readonly ComposeFileUse[]> {
  readonly build?: ComposeBuild;
  readonly deploy?: ComposeDeploy;
  readonly scale?: number;
  /** A variable is null if it was to be passed through and is not set. */
  readonly environment?: Named<string | null>;
  readonly depends_on?: Named<(Keys<'condition'> & Keys<'restart' | 'required', boolean>) | null>;
  readonly healthcheck?: ComposeHealthcheck;
  readonly volumes?: readonly ComposeMount[];
  readonly ports?: readonly ComposePort[];
  readonly networks?: Named<ComposeAttachment | null>;
  readonly devices?: readonly (string | (Keys<'target' | 'permissions'> & { readonly source: string }))[];
  readonly gpus?: readonly DeviceRequest[];
  readonly blkio_config?: Named<number | readonly object[]>;
  readonly ulimits?: Named<number | Keys<'soft' | 'hard', number>>;
  readonly logging?: Keys<'driver'> & Keys<'options', Named<string>>;
  readonly credential_spec?: Keys<'file' | 'registry'>;
  readonly pre_start?: readonly PreStartHook[];
  readonly post_start?: readonly ComposeHook[];
  readonly pre_stop?: readonly ComposeHook[];
}

export type PreStartHook = Partial<ComposeHook> & Keys<'image'>;

export interface ComposeHook extends Keys<'user' | 'working_dir'>, Keys<'privileged', boolean> {
  readonly command: readonly string[];
  readonly environment?: Named<string | null>;
}

export interface ComposeBuild
  extends Keys<'dockerfile' | 'dockerfile_inline'>,
    Pick<ComposeService, 'labels' | 'secrets' | 'ulimits'> {
  readonly context: string;
  readonly additional_contexts?: Named<string>;
  readonly args?: Named<string | null>;
  readonly ssh?: readonly string[];
  readonly tags?: readonly string[];
}

export interface ComposeDeploy
  extends Keys<'mode' | 'endpoint_mode'>,
    Keys<'update_config' | 'rollback_config', Update> {
  readonly replicas?: number;
  readonly labels?: Named<string>;
  readonly restart_policy?: Keys<'condition' | 'delay' | 'window'> & Keys<'max_attempts', number>;
  readonly resources?: Keys<'limits' | 'reservations', Allocation>;
  readonly placement?: Keys<'constraints', readonly string[]> &
    Keys<'preferences', readonly Keys<'spread'>[]> &
    Keys<'max_replicas_per_node', number>;
}

type Update = Keys<'delay' | 'monitor' | 'order' | 'failure_action'> &
  Keys<'parallelism' | 'max_failure_ratio', number>;
type DeviceRequest = Keys<'device_ids', readonly string[]> & Keys<'count', number>;
type Allocation = Keys<'cpus' | 'memory' | 'pids', Quantity> &
  Keys<'devices', readonly DeviceRequest[]> &
  Keys<'generic_resources', readonly Keys<'discrete_resource_spec', Keys<'kind'> & Keys<'value', number>>[]>;

export interface ComposeHealthcheck extends Keys<'interval' | 'timeout' | 'start_period' | 'start_interval'> {
  readonly test?: readonly string[];
  readonly retries?: number;
  readonly disable?: boolean;
}

/** An entry of a service's `volumes`, which Compose always prints in the long syntax. */
export interface ComposeMount extends Keys<'source' | 'consistency'> {
  readonly type: string;
  readonly target: string;
  readonly read_only?: boolean;
  readonly bind?: Keys<'propagation' | 'selinux' | 'recursive', string | undefined> & Keys<'create_host_path', boolean>;
  readonly volume?: Keys<'subpath'> & Keys<'nocopy', boolean> & Keys<'labels', Named<string>>;
  readonly tmpfs?: Keys<'size', Quantity> & Keys<'mode', number>;
  readonly image?: Keys<'subpath'>;
}

export type ComposePort = Keys<'mode' | 'host_ip' | 'published' | 'protocol'> & { readonly target: number };
export type ComposeFileUse = Keys<'target' | 'uid' | 'gid' | 'mode'> & { readonly source: string };
export type ComposeAttachment = Keys<'ipv4_address' | 'ipv6_address' | 'interface_name'> &
  Keys<'gw_priority', number> &
  Keys<'aliases' | 'link_local_ips', readonly string[]> &
  Keys<'driver_opts', Named<string>>;

/** A top-level volume, and what networks, configs and secrets have in common with it. */
export interface ComposeResource extends Keys<'name' | 'driver'>, Keys<'driver_opts' | 'labels', Named<string>> {
  readonly external?: boolean;
}

export type ComposeFile = ComposeResource & Keys<'file' | 'content' | 'environment' | 'template_driver'>;

export interface ComposeNetwork
  extends ComposeResource,
    Keys<'internal' | 'attachable' | 'enable_ipv4' | 'enable_ipv6', boolean> {
  readonly ipam?: Keys<'driver'> &
    Keys<'options', Named<string>> &
    Keys<'config', readonly (Keys<'subnet' | 'gateway' | 'ip_range'> & Keys<'aux_addresses', object>)[]>;
}

/** Compose doubles every `$` in its output, in keys too. */
export const unescapeDollars = (text: string): string => text.replaceAll('$$', '$');
export const escapeDollars = (text: string): string => text.replaceAll('$', '$$$$');

/** Returns the values as a container gets them. */
export const parseProject = (text: string): ComposeProject => parseEscapedProject(unescapeDollars(text));

/** Keeps the doubled `$`. It is only for values that are stored, hashed or handed back to Compose in that spelling. */
export function parseEscapedProject(text: string): ComposeProject {
  const project: Partial<ComposeProject> = JSON.parse(text);
  return { ...project, services: project.services ?? {} };
}

/** Returns the engine's name for a top-level volume or network. */
export const getResourceName = (project: ComposeProject, kind: 'volumes' | 'networks', key: string): string =>
  project[kind]?.[key]?.name ?? `${project.name}_${key}`;

export interface ServiceMount extends ComposeMount {
  readonly service: string;
  /** An absolute path, or the key of a volume. It is empty for an anonymous volume and for memory. */
  readonly source: string;
  /** For a named volume, its top-level definition with the name that it has on the engine. */
  readonly named?: ComposeResource & { readonly name: string };
}

/** Lists the `volumes` of one service, or of all. */
export function listMounts(project: ComposeProject, service?: string): readonly ServiceMount[] {
  if (service === undefined) return Object.keys(project.services).flatMap((name) => listMounts(project, name));
  return (project.services[service]?.volumes ?? []).map(({ source = '', target = '', ...options }) => {
    const mount = { ...options, service, source, target };
    if (mount.type !== 'volume' || source === '') return mount;
    return { ...mount, named: { ...project.volumes?.[source], name: getResourceName(project, 'volumes', source) } };
  });
}

export interface ServiceFile extends ComposeFileUse {
  readonly kind: 'config' | 'secret';
  /** The absolute path in the container. */
  readonly path: string;
  readonly definition: ComposeFile;
}

export const getFilePath = (kind: ServiceFile['kind'], target: string): string =>
  posix.resolve(kind === 'config' ? '/' : '/run/secrets', target);

/** Lists the configs and secrets of a service. A container shows those with a `file` as read-only bind mounts. */
export const listServiceFiles = (project: ComposeProject, service: string): readonly ServiceFile[] =>
  (['config', 'secret'] as const).flatMap((kind) =>
    (project.services[service]?.[`${kind}s`] ?? []).map((use) => ({
      ...use,
      kind,
      path: getFilePath(kind, use.target || use.source),
      definition: project[`${kind}s`]?.[use.source] ?? {},
    })),
  );

export interface VolumesFrom {
  readonly kind: 'service' | 'container';
  readonly name: string;
  readonly readOnly: boolean;
}

export const listVolumesFrom = (service: ComposeService): readonly VolumesFrom[] =>
  (service.volumes_from ?? []).map((entry) => {
    const [name = '', mode] = entry.replace(/^(?:container|service):/, '').split(':');
    return { kind: entry.startsWith('container:') ? 'container' : 'service', name, readOnly: mode === 'ro' };
  });
