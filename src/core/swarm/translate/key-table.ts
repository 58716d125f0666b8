// What becomes of each Compose key on Swarm. A key that is not listed is refused, so a new one is never dropped silently.

/** `docker stack deploy` accepts the key, or dropping it is harmless. The stack is deployed without it. */
export class IgnoredKey {
  readonly help: string;
  constructor(help: string) {
    this.help = help;
  }
}

/** `docker stack deploy` rejects the key too. */
export class RefusedKey {
  readonly help: string;
  constructor(help: string) {
    this.help = help;
  }
}

/** `true` accepts a key with everything below it. A table applies to each item of a list, and `*` stands for any name. */
export type KeyRule = true | IgnoredKey | RefusedKey | KeyTable;
export interface KeyTable {
  readonly [key: string]: KeyRule;
}

const forKeys = (keys: string, rule: KeyRule): KeyTable =>
  Object.fromEntries(keys.split(/\s+/).map((key) => [key, rule]));
const accept = (keys: string): KeyTable => forKeys(keys, true);
const ignore = (keys: string, help = 'remove it'): KeyTable => forKeys(keys, new IgnoredKey(help));
const refuse = (keys: string, help: string): KeyTable => forKeys(keys, new RefusedKey(help));

const UPDATE_CONFIG = accept('parallelism delay failure_action monitor max_failure_ratio order');
const GPU_HELP = 'advertise the device as a generic resource of its node, and reserve it with `generic_resources`';

const DEPLOY: KeyTable = {
  ...accept('mode replicas labels endpoint_mode'),
  update_config: UPDATE_CONFIG,
  rollback_config: UPDATE_CONFIG,
  restart_policy: accept('condition delay max_attempts window'),
  placement: { ...accept('constraints max_replicas_per_node'), preferences: accept('spread') },
  resources: {
    limits: accept('cpus memory pids'),
    reservations: {
      ...accept('cpus memory'),
      generic_resources: { discrete_resource_spec: accept('kind value') },
      ...refuse('devices', GPU_HELP),
    },
  },
};

const MOUNT: KeyTable = {
  ...accept('type source target read_only'),
  ...ignore('consistency'),
  bind: {
    // Compose sets `create_host_path` for every mount in the short syntax, so only a written one is reported.
    ...accept('propagation create_host_path'),
    ...ignore('selinux', 'label the path on each node, for example with `chcon`'),
  },
  volume: accept('nocopy subpath'),
  tmpfs: accept('size mode'),
  image: accept('subpath'),
};

const SERVICE: KeyTable = {
  ...accept(`image command entrypoint environment labels hostname user group_add working_dir init tty stdin_open
    read_only stop_signal stop_grace_period dns dns_search dns_opt extra_hosts isolation sysctls ulimits cap_add cap_drop
    oom_score_adj restart scale cpus mem_limit mem_reservation pids_limit`),
  // These keys need no translation, because Compose has already applied them in its output.
  ...accept('env_file label_file extends profiles'),
  deploy: DEPLOY,
  volumes: MOUNT,
  ...forKeys('configs secrets', accept('source target uid gid mode')),
  healthcheck: accept('test interval timeout retries start_period start_interval disable'),
  logging: accept('driver options'),
  credential_spec: { ...accept('file registry'), ...refuse('config', 'use `file` or `registry`') },
  ports: {
    ...accept('mode target published protocol'),
    ...ignore(
      'host_ip',
      'Swarm publishes on every address, so a new port with one is refused: remove the address or the port',
    ),
    ...ignore('name app_protocol'),
  },
  networks: {
    '*': {
      ...accept('aliases driver_opts'),
      ...ignore('ipv4_address ipv6_address', 'Swarm assigns the addresses: use the name of the service or an alias'),
      ...ignore('priority gw_priority'),
    },
  },
  ...ignore('build', 'Swarm runs `image`: build and push it before you commit its tag'),
  ...ignore('container_name', 'Swarm names the containers: use the name of the service or a network alias'),
  ...ignore(
    'depends_on',
    'Swarm starts all services at once: let the service retry; only the jobs of hooks wait for it',
  ),
  ...ignore('links external_links', 'services on one network reach each other by name: use network aliases'),
  ...ignore('expose', 'remove it: services on one network reach all ports of each other'),
  ...ignore(
    'network_mode',
    'the service joins its `networks` instead; for the host, use an external network named `host`',
  ),
  ...ignore('privileged', 'the service runs unprivileged: grant what it needs with `cap_add`'),
  ...ignore('devices', `the service gets no device: ${GPU_HELP}`),
  ...ignore('tmpfs', 'add a mount with `type: tmpfs` to `volumes`'),
  ...ignore('shm_size', 'add a mount with `type: tmpfs` and `tmpfs.size` at /dev/shm to `volumes`'),
  ...ignore('security_opt userns_mode', "the engine's defaults apply: set them in daemon.json on each node"),
  ...ignore('pull_policy pull_refresh_after', 'remove it: each node pulls the image when it starts a task'),
  ...ignore('platform', 'constrain `node.platform.arch` in `deploy.placement`'),
  ...ignore('pid ipc cgroup_parent domainname mac_address annotations attach develop'),
  ...refuse('volumes_from', 'declare a named volume, and mount it in both services'),
  ...refuse('volume_driver', 'set `driver` in the top-level `volumes`'),
  ...refuse('gpus runtime', GPU_HELP),
  ...refuse('post_start pre_stop', 'use `hooks` in stack.yaml'),
  ...refuse(
    `cpu_count cpu_percent cpu_period cpu_quota cpu_rt_period cpu_rt_runtime cpu_shares cpuset memswap_limit
    mem_swappiness oom_kill_disable blkio_config`,
    'remove it: Swarm limits only `cpus`, `memory` and `pids`, in `deploy.resources.limits`',
  ),
};

export const PROJECT_KEYS: KeyTable = {
  ...accept('name version'),
  ...forKeys('configs secrets', {
    '*': accept('name file environment content external labels driver driver_opts template_driver'),
  }),
  services: { '*': SERVICE },
  volumes: { '*': accept('name external driver driver_opts labels') },
  networks: {
    '*': {
      ...accept('name external driver driver_opts labels internal attachable enable_ipv6'),
      ipam: { ...accept('driver options'), config: accept('subnet gateway ip_range') },
    },
  },
};
