// A revert ends a wait inside Compose, and a job of a disabled profile ends what the broken update began.
import { expect, it, onTestFinished } from 'vitest';
import { containersOf, docker, Fleet, until } from './fleet.ts';

const STACK = 'wlt-pushed-fix';
const job = (phase: string) =>
  `apiVersion: windlass/v1\nkind: Job\nservice: tool\nscript: echo ${phase} $(cat /built) >>/log/hooks\n`;

const declare = (check: string, built: string) => ({
  [`stacks/${STACK}/compose.yaml`]: `x-server: &server
  image: windlass-test/busybox:1
  command: [sleep, 1d]
  network_mode: none
  stop_grace_period: 0s
  environment: { CHECK: "${check}" }
services:
  api:
    <<: *server
    volumes: [log:/log]
    healthcheck: { test: [CMD, "${check}"], interval: 500ms, start_interval: 500ms, start_period: 1h }
  site: { <<: *server, depends_on: { api: { condition: service_healthy } } }
  tool: { build: tool, profiles: [tools], network_mode: none, volumes: [log:/log] }
  debug: { image: windlass-test/busybox:1, profiles: [debug], env_file: missing.env }
volumes: { log: {} }
`,
  [`stacks/${STACK}/tool/Dockerfile`]: 'FROM windlass-test/busybox:1\nCOPY built /built\n',
  [`stacks/${STACK}/tool/built`]: built,
  [`stacks/${STACK}/stack.yaml`]:
    'apiVersion: windlass/v1\nkind: Stack\nhooks: { pre_update: [{ job: close }], post_update: [{ job: open }] }\n',
  [`stacks/${STACK}/close.job.yaml`]: job('close'),
  [`stacks/${STACK}/open.job.yaml`]: job('open'),
});

const readStarting = () =>
  docker('ps', '--filter', `name=^${STACK}-`, '--filter', 'health=starting', '--format', '{{.Names}}');

it('deploys a revert while the broken commit waits for a dependency', async () => {
  const fleet = new Fleet();
  onTestFinished(async () => {
    await fleet.dispose();
    docker(
      'image',
      'rm',
      '--force',
      ...docker('images', '-aq', '--filter', `label=com.docker.compose.project=${STACK}`).split('\n').filter(Boolean),
      `${STACK}-tool`,
    );
  });
  const deploy = async (files: Record<string, string>) => {
    const commit = fleet.push(files);
    const { code, out, err } = await fleet.query('wait', STACK, '--revision', commit, '--timeout', '90s');
    expect(code, out + err).toBe(0);
  };
  fleet.push(declare('true', 'zero'));
  fleet.start('--poll', '1s');
  await deploy({});
  fleet.push(declare('false', 'one'));
  await until(readStarting, (names) => names === `${STACK}-api-1`);
  await deploy(declare('true', 'two'));
  expect(docker('exec', `${STACK}-api-1`, 'cat', '/log/hooks')).toBe('close one\nopen two');
  expect(Object.keys(containersOf(STACK))).not.toContain(`${STACK}-tool-1`);
});
