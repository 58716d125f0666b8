// A hook's job reaches its dependency on a real engine, also while a commit changes the networks and names between them.
import { expect, it, onTestFinished } from 'vitest';
import { docker, Fleet } from './fleet.ts';

const STACK = 'wlt-job-dependencies';

const declare = (version: number, network: string, host: string, options = '') => ({
  [`stacks/${STACK}/compose.yaml`]: `x-server: &server
  image: windlass-test/busybox:1
  stop_grace_period: 0s
  networks: [${network}]
services:
  db:
    <<: *server
    container_name: ${STACK}-${host}
    command: [sh, -c, "echo db${version} >/tmp/version; exec httpd -f -h /tmp"]
    healthcheck: { test: [CMD, wget, -qO-, 127.0.0.1/version], interval: 300ms, retries: 100 }
  app: { <<: *server, command: [sleep, 1d], volumes: [log:/log], depends_on: [db] }
networks: { ${network}: { internal: true, ${options} } }
volumes: { log: {} }
`,
  [`stacks/${STACK}/stack.yaml`]:
    'apiVersion: windlass/v1\nkind: Stack\nhooks: { pre_install: [{ job: ask }], pre_update: [{ job: ask }] }\n',
  [`stacks/${STACK}/ask.job.yaml`]: `apiVersion: windlass/v1
kind: Job
service: app
script: wget -qO- ${STACK}-${host}/version >>/log/answers
`,
});

it('gives a job the old dependency while that works, and the new one otherwise', async () => {
  const fleet = new Fleet();
  onTestFinished(() => fleet.dispose());
  const askInDeploy = async (files: Record<string, string>): Promise<string> => {
    fleet.push(files);
    const { code, out, err } = await fleet.windlass('apply', '--yes');
    expect(code, out + err).toBe(0);
    return docker('exec', `${STACK}-app-1`, 'tail', '-n', '1', '/log/answers');
  };
  expect(await askInDeploy(declare(1, 'front', 'one'))).toBe('db1');
  expect(await askInDeploy(declare(2, 'front', 'two'))).toBe('db1');
  expect(await askInDeploy(declare(3, 'back', 'three'))).toBe('db2');
  docker('stop', `${STACK}-three`);
  expect(await askInDeploy(declare(4, 'back', 'three', 'labels: { changed: "yes" }'))).toBe('db4');
}, 240_000);
