// Tests with Compose 5 that the copy of a rehearsal runs `pre_start` hooks, and confines them like its services.
import { afterAll, beforeAll, expect, it } from 'vitest';
import { docker, Fleet } from '../e2e/fleet.ts';
import { PROTECTED } from '../protect.ts';
import { useCompose } from '../versions/compose.ts';

const SHOP = 'wlt-ps-shop';
const COPY = `${SHOP}-drill`;
const OLD = 'wlt-ps-old';
const IMAGE = 'windlass-test/busybox:1';
const NET_RAW = 1n << 13n;
let fleet: Fleet;

useCompose(5);
beforeAll(() => {
  fleet = new Fleet({ settle: '100ms', settings: PROTECTED });
  fleet.owns(SHOP, COPY, OLD, `${OLD}-drill`);
  fleet.removeLeftovers();
});
afterAll(async () => {
  await fleet?.dispose();
  const images = docker('images', '-q', '--filter', `label=com.docker.compose.project=${SHOP}`).split('\n');
  if (images[0]) docker('rmi', '-f', ...new Set(images));
});

/** The hook writes where its service could not, and needs the database to be up. */
const declare = (version: number, script: string) => ({
  [`stacks/${SHOP}/Dockerfile`]: `FROM ${IMAGE}\nRUN echo ${version} >/version\n`,
  [`stacks/${SHOP}/stack.yaml`]: 'apiVersion: windlass/v1\nkind: Stack\nsafeUpdates: when-possible\n',
  [`stacks/${SHOP}/compose.yaml`]: `services:
  db:
    image: ${IMAGE}
    command: httpd -f -p 8080 -h /etc
    stop_grace_period: 0s
    healthcheck: { test: "wget -qO- localhost:8080/passwd", interval: 200ms, retries: 100 }
  app:
    build: .
    entrypoint: [sleep, "3600"]
    user: "1000"
    read_only: true
    stop_grace_period: 0s
    environment: { TABLE: orders }
    volumes: ["data:/data"]
    depends_on: { db: { condition: service_healthy } }
    pre_start:
      - command: [sh, -ec, "wget -qO /tmp/reply db:8080/passwd; cat /version >>/data/$$TABLE"]
      - { image: ${IMAGE}, command: [sh, -c, "${script}"] }
volumes: { data: {} }
`,
});

it('holds an update whose hook fails on the data, and passes its fix', async () => {
  const apply = (version: number, script: string) => {
    fleet.push(declare(version, script));
    return fleet.windlass('apply', '--yes');
  };
  const readOrders = () => docker('exec', `${SHOP}-app-1`, 'cat', '/data/orders').split('\n');
  const readRehearsal = async () => JSON.parse((await fleet.query('get', SHOP, '-o', 'json')).out).lastRehearsal;
  const first = await apply(1, 'true');
  expect(first.code, first.out + first.err).toBe(0);

  const limits = '/sys/fs/cgroup/memory.max /sys/fs/cgroup/memory/memory.limit_in_bytes';
  const probe = `grep CapBnd /proc/self/status; cat ${limits} 2>/dev/null; ip route | grep -c default`;
  expect((await apply(2, `${probe}; tail -n 1 /data/orders; rm /data/orders; exit 3`)).code).not.toBe(0);
  const { outcome, log } = await readRehearsal();
  const [capabilities, memory, defaultRoutes, lastOrder] = log;
  expect(outcome).toBe('failed');
  expect(BigInt(`0x${capabilities.slice(-16)}`) & NET_RAW).toBe(0n);
  expect(Number(memory)).toBe(2 * 1024 ** 3);
  expect(defaultRoutes).toBe('0');
  expect(lastOrder).toBe('2');
  expect(readOrders()).not.toContain('2');
  expect(docker('ps', '-aq', '--filter', `label=com.docker.compose.project=${COPY}`)).toBe('');

  const fix = await apply(3, 'true');
  expect(fix.code, fix.out + fix.err).toBe(0);
  expect((await readRehearsal()).outcome).toBe('passed');
  expect(readOrders().at(-1)).toBe('3');
});

it('gets past a hook that refuses the data of a failed release, in a drill, a rollback and every later start', async () => {
  const stack = OLD;
  const release = (version: number, command: string) => {
    fleet.push({
      [`stacks/${stack}/compose.yaml`]: `services:
  app:
    image: ${IMAGE}
    command: ${command}
    stop_grace_period: 0s
    volumes: ["data:/data"]
    pre_start: [{ command: [sh, -c, "test ! -e /data/schema-${version + 1} && touch /data/schema-${version}"] }]
volumes: { data: {} }
`,
      [`stacks/${stack}/stack.yaml`]: 'apiVersion: windlass/v1\nkind: Stack\nsafeUpdates: false\n',
    });
  };
  const expectSuccess = async (...args: string[]) => {
    const { code, out, err } = await fleet.windlass(...args);
    expect(code, out + err).toBe(0);
    return out + err;
  };
  release(1, 'sleep 3600');
  await expectSuccess('apply', stack, '--yes');
  release(2, 'ls /missing');
  expect((await fleet.windlass('apply', stack, '--yes')).code).toBe(1);
  await expectSuccess('backup', stack);
  expect(await expectSuccess('backups', 'drill', stack)).toContain('one-shot app.pre_start failed');
  await expectSuccess('rollback', stack, '--yes');
  await expectSuccess('stack', 'restart', stack);
  docker('rm', '-f', `${stack}-app-1`);
  await expectSuccess('apply', stack, '--yes');
  expect(docker('exec', `${stack}-app-1`, 'ls', '/data')).toBe('schema-1\nschema-2');
});
