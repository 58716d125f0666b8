// A project that was started with values from the shell is refused, until they are saved or their loss is accepted.

import { execFileSync, spawnSync } from 'node:child_process';
import { readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { parseEnv } from 'node:util';
import { afterAll, expect, it, onTestFinished } from 'vitest';
import { containersOf, docker, Fleet } from './fleet.ts';

const NAME = `wlt-takeover-${process.pid}`;
const SHELL = {
  PASSED: 'from-the $hell "one" \'two\' \\ #3\nfour',
  FALLBACK: 'from-the-shell-too',
  INLINE: 'from-the-shell-again',
};
const STACK = 'apiVersion: windlass/v1\nkind: Stack\nadopt: true\n';
// `web` is recreated because of its tracked file, so none of its many settings may count as lost.
const COMPOSE = `x-idle: &idle { image: "windlass-test/busybox:1", command: sleep 1d, stop_signal: SIGKILL }
services:
  web:
    <<: *idle
    environment: [PASSED, "FALLBACK=\${FALLBACK:-changeme}", PRICE=$$5]
    env_file: stack.env
    volumes: ["./tracked.conf:/tracked.conf:ro", "data:/data/", /anonymous]
    labels: { route: shop }
    hostname: store
    user: "0:0"
    working_dir: /tmp
    restart: on-failure:3
    cpus: 0.3
    ports: ["127.0.0.1::80", "127.0.0.1::53/udp"]
    networks: { default: { aliases: [shop] } }
    extra_hosts: ["db:10.0.0.5", "six:::1"]
    dns: 127.0.0.1
    cap_add: [chown]
    cap_drop: [NET_RAW]
    group_add: [44]
    devices: [/dev/null:/dev/void]
    sysctls: { net.core.somaxconn: 512 }
    read_only: true
    healthcheck: { test: "true", interval: 1s }
  kept:
    <<: *idle
    network_mode: none
    volumes: ["./local.conf:/local.conf:ro"]
    secrets: [token]
  injected: { <<: *idle, network_mode: none, configs: [inline] }
  sidecar: { <<: *idle, network_mode: "service:kept" }
volumes: { data: }
configs: { inline: { content: "key=\${INLINE:-none}" } }
secrets: { token: { file: ./token } }
`;

const fleet = new Fleet();
const folder = join(fleet.clone, NAME);
afterAll(() => fleet.dispose());

async function windlass(...args: string[]) {
  const { code, out, err } = await fleet.query(...args, '--overlay', fleet.clone);
  expect(out + err).not.toContain('from-the');
  return { code, out, text: out + err };
}

it('takes a project over exactly as it runs', { timeout: 180_000 }, async () => {
  fleet.owns(NAME);
  fleet.push({
    '.gitignore': '.env\nstack.env\nlocal.conf\ntoken\n',
    [`${NAME}/compose.yaml`]: COMPOSE,
    [`${NAME}/stack.yaml`]: STACK,
    [`${NAME}/tracked.conf`]: 'tracked',
    [`${NAME}/local.conf`]: 'local',
    [`${NAME}/token`]: 'the-token',
    [`${NAME}/stack.env`]: 'API_KEY=from-the-env-file\n',
  });
  const extra = join(fleet.dir, 'extra.yaml');
  writeFileSync(extra, 'services: { web: { labels: { extra: "1" } } }');
  execFileSync('docker', ['compose', '-f', 'compose.yaml', '-f', extra, 'up', '-d'], {
    cwd: folder,
    env: { ...process.env, ...SHELL },
    stdio: 'pipe',
  });
  const before = containersOf(NAME);
  const listLosses = async () => /loses (.*)/.exec((await windlass('plan')).out)?.[1];

  expect(await listLosses()).toBe(
    'configs./inline of injected, environment.FALLBACK of web, environment.PASSED of web, labels.extra of web',
  );
  expect([(await windlass('apply', '--yes')).code, containersOf(NAME)]).toEqual([1, before]);

  rmSync(join(folder, 'stack.env'));
  expect((await windlass('stack', 'save-values', NAME)).code).toBe(0);
  expect(statSync(join(folder, '.env')).mode & 0o777).toBe(0o600);
  expect(await listLosses()).toBe('labels.extra of web');

  rmSync(join(folder, '.env'));
  const { out: vars } = await windlass('stack', 'save-values', NAME, '--to', 'vault');
  fleet.push({ [`${NAME}/stack.yaml`]: STACK + vars });
  const applied = await windlass('apply', NAME, '--accept-loss', '--yes');
  expect(applied.code, applied.text).toBe(0);
  const web = `${NAME}-web-1`;
  expect(docker('exec', web, 'sh', '-c', 'echo "$FALLBACK|$API_KEY"; printf %s "$PASSED"')).toBe(
    `${SHELL.FALLBACK}|from-the-env-file\n${SHELL.PASSED}`,
  );
  expect(containersOf(NAME)).toEqual({ ...before, [web]: expect.not.stringMatching(before[web]) });
  expect((await windlass('plan', '--detailed-exitcode')).code).toBe(0);

  writeFileSync(join(folder, 'token'), 'another-token');
  expect((await windlass('plan')).out).toContain('recreate kept');
});

it('saves variables from all over the file, and keeps the images that run', {
  tags: 'release-only',
  timeout: 180_000,
}, async () => {
  const name = `${NAME}-images`;
  const [pulled, built] = [`localhost:1/${name}:latest`, `localhost:1/${name}-built:latest`];
  const shell = {
    MEMORY: '64m',
    CPUS: '0.3',
    POLICY: 'always',
    PROBE: 'ready',
    EVERY: '1s',
    LOG: '5m',
    PEER: '10.0.0.5',
    ALIAS: 'store',
    NET: `${name}-net`,
    VOLUME: `${name}-data`,
    CONF: './conf',
  };
  fleet.owns(name);
  docker('tag', 'windlass-test/busybox:1', pulled);
  onTestFinished(() => void spawnSync('docker', ['rmi', '--force', pulled, built]));
  fleet.push({
    '.gitignore': '.env\nstack.env\nlocal.conf\ntoken\n',
    [`${name}/stack.yaml`]: STACK,
    [`${name}/conf/db.conf`]: 'tracked',
    [`${name}/app/Dockerfile`]: 'FROM windlass-test/busybox:1\nCOPY Dockerfile /\n',
    [`${name}/compose.yaml`]: `services:
  app: { image: "${built}", build: app, command: sleep 1d, stop_signal: SIGKILL, network_mode: none }
  db:
    image: ${pulled}
    command: sleep 1d
    stop_signal: SIGKILL
    restart: $POLICY
    deploy: { resources: { limits: { memory: $MEMORY, cpus: $CPUS } } }
    healthcheck: { test: echo $PROBE, interval: $EVERY }
    logging: { driver: json-file, options: { max-size: $LOG } }
    extra_hosts: [peer=$PEER]
    networks: { inner: { aliases: [$ALIAS] } }
    volumes: ["data:/data", "$CONF/db.conf:/db.conf:ro"]
networks: { inner: { name: $NET } }
volumes: { data: { name: $VOLUME } }
`,
  });
  const cwd = join(fleet.clone, name);
  execFileSync('docker', ['compose', 'up', '-d', '--build'], {
    cwd,
    env: { ...process.env, ...shell },
    stdio: 'pipe',
  });
  const readImage = (): string => docker('inspect', '--format', '{{.Image}}', `${name}-db-1`);
  const running = readImage();
  // The old image keeps its other tag, so the containerd store has it too.
  docker('tag', 'windlass-test/busybox:2', pulled);

  const saved = await windlass('stack', 'save-values', name);
  expect(saved.code, saved.text).toBe(0);
  expect({ ...parseEnv(readFileSync(join(cwd, '.env'), 'utf8')) }).toEqual(shell);
  const applied = await windlass('apply', name, '--yes');
  expect(applied.code, applied.text).toBe(0);
  expect(readImage()).toBe(running);
  expect((await windlass('plan', name, '--detailed-exitcode')).code).toBe(0);
});
