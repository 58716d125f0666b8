// Lists the ways in which a resolved Compose project reaches the host.

import { posix } from 'node:path';
import { asFields, asList } from '../json.ts';
import { parseGrant } from './grants.ts';
import { type Boundary, checkBind, checkPath, type HostAccess, type Reach } from './host-access.ts';
import { allowKeys, always, applyRules, type Fields, type Rule, type Rules, unless } from './key-rules.ts';

/** Docker grants these anyway, so `cap_add` only undoes a `cap_drop`. */
const DEFAULT_CAPABILITIES =
  /^(?:CAP_)?(?:AUDIT_WRITE|CHOWN|DAC_OVERRIDE|FOWNER|FSETID|KILL|MKNOD|NET_BIND_SERVICE|NET_RAW|SETFCAP|SETGID|SETPCAP|SETUID|SYS_CHROOT)$/i;
const REMOTE_CONTEXT = /^(?:https?:\/\/|docker-image:\/\/|service:)/;
/** An image reference, or the long form of a cache that is not a folder. */
const REGISTRY_CACHE = /^(?:[^=,]+|type=(?:registry|inline)(?:,(?:ref|mode|compression)=[^=,"]+)*)$/;

const shareNamespace = (name: string, grant?: string): Rule =>
  unless(
    /^(?:none|private|shareable|bridge|default|service:.+)$/,
    'namespace',
    (value) => (value === 'host' ? `uses the host's ${name} namespace` : `uses the ${name} namespace of ${value}`),
    (value) => (grant && value === 'host' ? parseGrant('namespaces', grant) : undefined),
  );

const HOOK_RULES: Rules = {
  ...allowKeys('command environment image per_replica user working_dir'),
  privileged: always('privilege', 'runs a privileged command'),
};

const checkHooks: Rule = (hooks, boundary) => asList(hooks).flatMap((hook) => applyRules(HOOK_RULES, hook, boundary));

const checkContext = (context: unknown, boundary: Boundary): readonly Reach[] =>
  REMOTE_CONTEXT.test(String(context)) ? [] : checkPath(context, boundary, 'builds from');

const BUILD_RULES: Rules = {
  ...allowKeys(`args dockerfile_inline extra_hosts isolation labels no_cache no_cache_filter platforms provenance pull
    sbom secrets shm_size tags target ulimits`),
  context: checkContext,
  additional_contexts: (others, boundary) =>
    Object.values(asFields(others)).flatMap((one) => checkContext(one, boundary)),
  dockerfile(file, boundary, { context }) {
    const path = String(file).startsWith('/') ? String(file) : posix.join(String(context), String(file));
    const isReported = checkContext(context, boundary).length > 0;
    return path.startsWith('/') && !isReported ? checkPath(path, boundary, 'builds from') : [];
  },
  cache_from: unless(REGISTRY_CACHE, 'path', () => 'reads a build cache that is not in a registry'),
  cache_to: unless(REGISTRY_CACHE, 'path', () => 'writes a build cache that is not in a registry'),
  network: unless(/^(?:none|default)$/, 'namespace', (name) => `builds in the network ${name}`),
  privileged: always('privilege', 'has a privileged build'),
  entitlements: unless(/^$/, 'privilege', (name) => `builds with the entitlement ${name}`),
  ssh: always('socket', "builds with the controller's SSH agent or keys"),
};

function checkMount(mount: unknown, boundary: Boundary): readonly Reach[] {
  const { type, source, read_only: isReadOnly, bind } = asFields(mount);
  if (type === 'bind') return checkBind(source, boundary, isReadOnly === true, bind);
  const isPrivate = type === 'volume' || type === 'tmpfs' || type === 'image';
  return isPrivate ? [] : [{ kind: 'unknown', description: `has a mount of type ${type}` }];
}

function checkDevice(device: unknown): Reach {
  const [path, ...rest] = typeof device === 'string' ? device.split(':') : [];
  const { source = path, permissions = rest.find((part) => !part.startsWith('/')) } = asFields(device);
  const needs = { ...parseGrant('devices', `${source}:rwm`), mode: String(permissions || 'rwm') };
  return { kind: 'device', description: `uses the device ${asFields(device).source ?? device}`, needs };
}

/** Only NVIDIA's driver counts as a GPU, because another one, such as `cdi`, can hand out any device. */
function checkDeviceRequests(
  requests: unknown,
  description: string,
  implied: readonly string[] = [],
): readonly Reach[] {
  const isGpu = ({ driver = 'nvidia', capabilities, options }: Fields): boolean =>
    driver === 'nvidia' && !options && [...implied, ...asList(capabilities)].includes('gpu');
  const needs = asList(requests).map(asFields).every(isGpu) ? parseGrant('devices', 'gpus') : undefined;
  return asList(requests).length > 0 ? [{ kind: 'device', description, needs }] : [];
}

const SERVICE_RULES: Rules = {
  ...allowKeys(`attach blkio_config cap_drop command configs container_name cpu_count cpu_percent cpu_period cpu_quota
    cpu_rt_period cpu_rt_runtime cpu_shares cpus cpuset depends_on develop dns dns_opt dns_search domainname entrypoint
    env_file environment expose extends external_links extra_hosts group_add healthcheck hostname image init isolation
    label_file labels links mac_address mem_limit mem_reservation mem_swappiness memswap_limit networks oom_kill_disable
    oom_score_adj pids_limit platform ports profiles pull_policy pull_refresh_after read_only restart scale secrets
    shm_size stdin_open stop_grace_period stop_signal storage_opt sysctls tmpfs tty ulimits user working_dir`),
  build: (build, boundary) => applyRules(BUILD_RULES, build, boundary),
  volumes: (mounts, boundary) => asList(mounts).flatMap((mount) => checkMount(mount, boundary)),
  volumes_from: unless(/^(?!container:)/, 'volume', (name) => `mounts the volumes of ${name}`),
  volume_driver: unless(/^local$/, 'volume', (name) => `uses the volume driver ${name}`),
  privileged: always('privilege', 'is privileged'),
  cap_add: unless(
    DEFAULT_CAPABILITIES,
    'privilege',
    (name) => `has the capability ${name}`,
    (name) => parseGrant('capabilities', name),
  ),
  security_opt: unless(/^no-new-privileges(?:[:=](?:true|false))?$/, 'privilege', (option) => `sets ${option}`),
  runtime: unless(/^runc$/, 'privilege', (name) => `uses the runtime ${name}`),
  // runc hands `org.systemd.property.*` to systemd, which can then run a command on the host.
  annotations: always('privilege', 'passes annotations to the container runtime'),
  pre_start: checkHooks,
  post_start: checkHooks,
  pre_stop: checkHooks,
  use_api_socket: always('socket', 'uses the Docker socket'),
  provider: always('privilege', 'is provided by a program of the host'),
  models: always('socket', "uses the host's model runner"),
  credential_spec: always('privilege', "uses the host's credentials"),
  network_mode: shareNamespace('network', 'network'),
  pid: shareNamespace('process', 'pid'),
  ipc: shareNamespace('IPC', 'ipc'),
  uts: shareNamespace('UTS', 'uts'),
  cgroup: shareNamespace('cgroup'),
  userns_mode: shareNamespace('user'),
  cgroup_parent: unless(/^$/, 'namespace', (name) => `joins the cgroup ${name}`),
  devices: (devices) => asList(devices).map(checkDevice),
  device_cgroup_rules: unless(/^$/, 'device', (rule) => `may open the devices ${rule}`),
  gpus: (requests) => checkDeviceRequests(requests, "uses the host's GPUs", ['gpu']),
  deploy: (deploy) =>
    checkDeviceRequests(
      asFields(asFields(asFields(deploy).resources).reservations).devices,
      'reserves devices of the host',
    ),
  // The engine runs the other drivers itself, with the host's sockets, files and credentials.
  logging: (logging, ...rest) =>
    unless(
      /^(?:json-file|local|journald|none)$/,
      'socket',
      (name) => `uses the log driver ${name}`,
    )(asFields(logging).driver, ...rest),
};

/**
 * Checks a volume's `driver_opts`. A bind counts as host access even if it names a folder of the stack, because a
 * container's mounts do not show which path such a volume leads to.
 */
function checkVolumeOptions(options: unknown): readonly Reach[] {
  const { type, o: flags = '', device } = asFields(options);
  const isPlain = /^r?bind(?:,r[ow])?$/.test(String(flags));
  const needs = isPlain ? parseGrant('paths', `${String(device).replaceAll('$$', '$')}:rw`) : undefined;
  if (/(?:^|,)r?bind(?:,|$)/.test(String(flags)))
    return [{ kind: 'path', description: `is bound to ${device}`, needs }];
  // The options of a network file system can hold its password.
  return type === 'tmpfs' ? [] : [{ kind: 'volume', description: `has the host mount a file system of type ${type}` }];
}

const VOLUME_RULES: Rules = {
  ...allowKeys('external labels'),
  // The volume may exist already, and then it keeps its own options.
  name: (name, { project, volumes = [] }, { external }) =>
    external || !(String(name).startsWith(`${project}_`) || volumes.includes(String(name)))
      ? [
          {
            kind: 'volume',
            description: `is ${name}, which is not the stack's own`,
            needs: parseGrant('volumes', String(name)),
          },
        ]
      : [],
  driver: unless(/^local$/, 'volume', (name) => `uses the driver ${name}`),
  driver_opts: checkVolumeOptions,
};

const NETWORK_RULES: Rules = {
  ...allowKeys('attachable enable_ipv4 enable_ipv6 external internal ipam labels'),
  // Swarm also finds the host's network by its ID.
  name: unless(
    /^(?!(?:host|[0-9a-f]{12,64}|[0-9a-z]{25})$)/,
    'namespace',
    (name) => `is the engine's network ${name}`,
    (name) => (name === 'host' ? parseGrant('namespaces', 'network') : undefined),
  ),
  driver: unless(/^(?:bridge|overlay|default)$/, 'device', (name) => `uses the driver ${name}`),
  driver_opts: (options) =>
    Object.entries(asFields(options)).flatMap(([name, value]) =>
      /^(?:parent|com\.docker\.network\.bridge\.name)$/.test(name)
        ? [{ kind: 'device', description: `uses the host's interface ${value}` }]
        : [],
    ),
};

const FILE_RULES: Rules = {
  ...allowKeys('content environment external labels name template_driver'),
  file: (file, boundary) => checkBind(file, boundary, true),
  driver: always('socket', "comes from a plugin of the host's engine"),
  driver_opts: always('socket', "passes options to a plugin of the host's engine"),
};

const SECTIONS: Readonly<Record<string, Rules>> = {
  services: SERVICE_RULES,
  volumes: VOLUME_RULES,
  networks: NETWORK_RULES,
  configs: FILE_RULES,
  secrets: FILE_RULES,
};

/** `model` is the output of `docker compose config --format json`, parsed. */
export const listHostAccess = (model: unknown, boundary: Boundary): readonly HostAccess[] =>
  Object.entries(SECTIONS).flatMap(([section, rules]) =>
    Object.entries(asFields(asFields(model)[section])).flatMap(([name, definition]) =>
      applyRules(rules, definition, boundary).map(({ key, ...reach }) => ({
        ...reach,
        user: `${section.slice(0, -1)} ${name}`,
        key: [section, name, key],
      })),
    ),
  );
