// The keys of the Compose specification that no project uses, by the reason. A key stands for all keys below it too.

export const LEFT_OUT_KEYS: Readonly<Record<string, readonly string[]>> = {
  'They need Windows containers.': ['services.*.cpu_count', 'services.*.cpu_percent', 'services.*.credential_spec'],
  'They need a GPU, or another device with a driver in the engine.': [
    'services.*.gpus',
    'services.*.deploy.resources.reservations.devices',
  ],
  'They need Docker Model Runner.': ['models', 'services.*.models'],
  'They need a registry, and this test pulls nothing.': ['services.*.build.pull', 'services.*.pull_refresh_after'],
  'They need an engine that was started with a budget for real-time tasks.': [
    'services.*.cpu_rt_period',
    'services.*.cpu_rt_runtime',
  ],
  'They need a disk with the BFQ scheduler.': [
    'services.*.blkio_config.weight',
    'services.*.blkio_config.weight_device',
  ],
  "It needs the engine's data on a file system with project quotas.": ['services.*.storage_opt'],
  'They need a builder that was started with insecure entitlements.': [
    'services.*.build.entitlements',
    'services.*.build.privileged',
  ],
  "It would hand the machine's registry credentials to a container.": ['services.*.use_api_socket'],
  'Only Swarm has them, and Compose refuses to give such a secret or config to a container.': [
    'configs.*.external',
    'configs.*.template_driver',
    'secrets.*.external',
    'secrets.*.driver',
    'secrets.*.driver_opts',
    'secrets.*.template_driver',
  ],
  'Windlass refuses it, as docs/reference/stacks.md says, because it has no container to observe.': [
    'services.*.provider',
  ],
};
