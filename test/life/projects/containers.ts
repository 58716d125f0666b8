// Projects that set up the process, its limits and its privileges, and projects that build their images.
import { generateKeyPairSync } from 'node:crypto';
import { app, type Batch, compose, type Definition, db, IMAGE, oneShot, server, simple } from '../project.ts';

/** `/dev/shm` is empty after each start, so the file shows that the hook has run for this start. */
const hook = (name: string): Definition => ({
  command: ['sh', '-c', `echo "$$NOTE as $$(id -u) in $$PWD" >/dev/shm/hook-${name}`],
  user: 'nobody',
  privileged: false,
  working_dir: '/tmp',
  environment: { NOTE: name },
});

/** Only `docker compose watch` acts on this. */
const WATCH = {
  path: './src',
  action: 'sync+exec',
  target: '/src',
  include: ['*.js'],
  ignore: ['*.tmp'],
  initial_sync: true,
  exec: hook('watched'),
};

const SSH_KEY = generateKeyPairSync('ed25519').privateKey.export({ type: 'pkcs8', format: 'pem' }).toString();

const UPDATE = { parallelism: 1, delay: '0s', failure_action: 'pause', monitor: '1s', max_failure_ratio: 0 };

export const PROCESSES: Batch = {
  livesOnFrom: 'install',
  isProtected: false,
  projects: [
    simple('process', {
      app: app({
        entrypoint: ['env', 'FROM_ENTRYPOINT=yes'],
        user: '1000:1000',
        group_add: ['44'],
        working_dir: '/tmp',
        init: true,
        read_only: true,
        restart: 'unless-stopped',
        stop_signal: 'SIGUSR1',
        stop_grace_period: '5s',
        healthcheck: { disable: true },
        logging: { driver: 'local', options: { 'max-size': '1m' } },
        attach: false,
        platform: 'linux',
        pull_policy: 'never',
        runtime: 'runc',
        isolation: 'default',
        develop: { watch: [WATCH] },
      }),
      terminal: { image: IMAGE, command: 'sleep 9999', tty: true, stop_signal: 'SIGKILL' },
    }),
    {
      name: 'limits',
      files: ({ disk }) => ({
        'compose.yaml': compose({
          app: app({
            cpu_shares: 512,
            cpu_period: 100_000,
            cpu_quota: 90_000,
            cpuset: '0',
            mem_limit: '64m',
            mem_reservation: '16m',
            memswap_limit: -1,
            mem_swappiness: 10,
            oom_kill_disable: true,
            oom_score_adj: 100,
            pids_limit: 100,
            shm_size: '2m',
            ulimits: { nproc: 5000, core: { soft: 0, hard: 0 }, nofile: { soft: 1000, hard: 2000 } },
            sysctls: { 'net.core.somaxconn': 512 },
          }),
          db: db({
            cpus: 0.9,
            blkio_config: {
              device_read_bps: [{ path: disk, rate: '1gb' }],
              device_write_bps: [{ path: disk, rate: '1gb' }],
              device_read_iops: [{ path: disk, rate: 100_000 }],
              device_write_iops: [{ path: disk, rate: 100_000 }],
            },
          }),
        }),
      }),
    },
    simple('privileges', {
      app: app({
        cap_add: ['NET_ADMIN'],
        cap_drop: ['MKNOD'],
        security_opt: ['no-new-privileges:true'],
        devices: ['/dev/zero:/dev/nothing', { source: '/dev/null', target: '/dev/sink', permissions: 'rw' }],
        device_cgroup_rules: ['c 1:3 r'],
        cgroup: 'private',
        cgroup_parent: '/docker',
        uts: 'host',
        userns_mode: 'host',
      }),
      agent: server({ privileged: true, network_mode: 'none' }),
    }),
    simple('lifecycle-hooks', { app: app({ post_start: [hook('started')], pre_stop: [hook('stopping')] }) }),
    simple('replicas', {
      app: app({
        volumes: ['db:/data'],
        deploy: {
          mode: 'replicated',
          replicas: 2,
          endpoint_mode: 'dnsrr',
          labels: { tier: 'front' },
          update_config: { ...UPDATE, order: 'start-first' },
          rollback_config: { ...UPDATE, order: 'stop-first' },
          restart_policy: { condition: 'on-failure', delay: '1s', max_attempts: 3, window: '10s' },
          resources: {
            limits: { cpus: '0.9', memory: '64m', pids: 100 },
            reservations: {
              cpus: '0.1',
              memory: '16m',
              generic_resources: [{ discrete_resource_spec: { kind: 'licence', value: 1 } }],
            },
          },
          placement: {
            constraints: ['node.role==manager'],
            preferences: [{ spread: 'node.id' }],
            max_replicas_per_node: 2,
          },
        },
      }),
      spare: server({ scale: 0 }),
    }),
    {
      ...simple(
        'pre-start',
        {
          app: app({
            volumes: ['prepared:/in/prepared'],
            pre_start: [
              {
                ...hook('prepared'),
                user: 'root',
                image: IMAGE,
                per_replica: false,
                command: ['sh', '-c', 'echo $$NOTE >/in/prepared/note'],
              },
            ],
          }),
        },
        { volumes: { prepared: {} } },
      ),
      needsNewest: true,
    },
  ],
};

const built = (service: Definition): Definition => ({ ...service, image: undefined });

export const BUILDS: Batch = {
  livesOnFrom: 'takeover',
  isProtected: false,
  projects: [
    {
      name: 'build-options',
      files: ({ name }, version) => ({
        'compose.yaml': compose(
          {
            app: app({
              image: `127.0.0.1:1/${name}:live`,
              build: {
                context: 'app',
                dockerfile: 'Appfile',
                target: 'live',
                args: { COLOUR: 'green' },
                labels: { built: 'yes' },
                tags: [`127.0.0.1:1/${name}:extra`],
                network: 'none',
                extra_hosts: { printer: '192.0.2.7' },
                shm_size: '2m',
                ulimits: { nofile: { soft: 1000, hard: 2000 } },
                isolation: 'default',
                provenance: false,
                sbom: false,
                cache_from: [`127.0.0.1:1/${name}:cache`],
                cache_to: ['type=inline'],
                platforms: ['linux'],
                ssh: ['deploy=deploy.key'],
                secrets: [{ source: 'licence', target: 'licence', uid: '0', gid: '0', mode: 0o400 }],
              },
            }),
          },
          { secrets: { licence: { file: 'licence.txt' } } },
        ),
        'licence.txt': 'licensed',
        'deploy.key': SSH_KEY,
        'app/program': `program ${version}`,
        'app/Appfile': [
          `FROM ${IMAGE} AS live`,
          'ARG COLOUR',
          'COPY program /image/program',
          'RUN --mount=type=secret,id=licence echo $COLOUR $(cat /run/secrets/licence) >/image/built',
          'FROM live AS debug',
          'ENV DEBUG=yes',
        ].join('\n'),
      }),
    },
    {
      name: 'build-from-one-shot',
      files: (_, version) => ({
        'compose.yaml': compose(
          {
            app: built(
              app({
                build: { dockerfile_inline: 'FROM base\nENV LAYER=app', additional_contexts: { base: 'service:base' } },
                depends_on: { base: { condition: 'service_completed_successfully' } },
              }),
            ),
          },
          { include: ['base/compose.yaml'] },
        ),
        'base/compose.yaml': { services: { base: built(oneShot({ build: 'image' })) } },
        'base/image/Dockerfile': `FROM ${IMAGE}\nCOPY library /image/library`,
        'base/image/library': `library ${version}`,
      }),
    },
    simple(
      'build-from-profile',
      {
        app: built(
          app({
            build: { dockerfile_inline: 'FROM base\nENV LAYER=app', additional_contexts: { base: 'service:base' } },
          }),
        ),
        base: built(
          server({ build: { dockerfile_inline: `FROM ${IMAGE}\nENV BASE=yes`, no_cache: true }, profiles: ['on'] }),
        ),
      },
      {},
      { '.env': 'COMPOSE_PROFILES=on\n' },
    ),
    {
      ...simple('build-stage', {
        app: built(
          app({ build: { dockerfile_inline: `FROM ${IMAGE} AS live\nENV STAGE=live`, no_cache_filter: ['live'] } }),
        ),
      }),
      needsNewest: true,
    },
  ],
};
