// Tests on a real engine that a service gets its fixed address back, although the engine offers it to every neighbour.
import { afterAll, beforeAll, expect, it } from 'vitest';
import { docker, Fleet, inspect } from '../e2e/fleet.ts';
import { PROTECTED } from '../protect.ts';

const STACK = 'wlt-addresses';
const STRANGER = 'wlt-addresses-stranger';
const IMAGE = 'windlass-test/busybox:1';
const IDLE = `image: ${IMAGE}, init: true, command: sleep 9999`;
const WRITER = `${IDLE}, volumes: ["data:/data"]`;
const SERVICES = ['db', 'resolver', 'mail', 'client'];
/** Each is the lowest free address of its family, which is the one that the engine hands out first. */
const FIXED = { resolver: '10.231.17.2', mail: 'fd00:231:17::2' };

let fleet: Fleet;
let firstDeploy: string;

const toName = (service: string): string => `${STACK}-${service}-1`;
const read = (service: string, field: string): string => docker('inspect', '-f', field, toName(service));
const readAddress = (service: string, field: string): string =>
  read(service, `{{range .NetworkSettings.Networks}}{{.${field}}}{{end}}`);

async function runOk(...args: string[]): Promise<string> {
  const { code, out, err } = await fleet.windlass(...args);
  expect(code, `${args.join(' ')}: ${out}${err}`).toBe(0);
  return out + err;
}

function expectAllBack(): void {
  for (const service of SERVICES) expect(inspect(toName(service)).State, service).toMatchObject({ Running: true });
  expect(readAddress('resolver', 'IPAddress')).toBe(FIXED.resolver);
  expect(readAddress('mail', 'GlobalIPv6Address')).toBe(FIXED.mail);
  const [dbStart, resolverStart] = ['db', 'resolver'].map((name) => Date.parse(read(name, '{{.State.StartedAt}}')));
  expect(resolverStart).toBeGreaterThan(dbStart!);
  const readNamespace = (service: string) => docker('exec', toName(service), 'readlink', '/proc/self/ns/net');
  expect(readNamespace('client')).toBe(readNamespace('db'));
  expect(docker('ps', '-q', '--filter', `network=${STACK}_default`).split('\n')).toHaveLength(3);
}

beforeAll(async () => {
  fleet = new Fleet({ settle: '100ms', settings: PROTECTED });
  fleet.owns(STACK);
  docker('rm', '-f', STRANGER);
  fleet.removeLeftovers();
  fleet.push({
    [`stacks/${STACK}/compose.yaml`]: `services:
  db: { ${WRITER}, healthcheck: { test: "true", interval: 1m, start_period: 5m, start_interval: 200ms } }
  client: { ${IDLE}, network_mode: "service:db" }
  resolver:
    { ${WRITER}, depends_on: { db: { condition: service_healthy } }, networks: { default: { ipv4_address: ${FIXED.resolver} } } }
  mail: { ${WRITER}, depends_on: [db], networks: { default: { ipv6_address: "fd00:231:17:0:0:0:0:2" } } }
networks:
  default: { internal: true, enable_ipv6: true, ipam: { config: [{ subnet: 10.231.17.0/24 }, { subnet: "fd00:231:17::/64" }] } }
volumes: { data: {} }
`,
    [`stacks/${STACK}/stack.yaml`]:
      'apiVersion: windlass/v1\nkind: Stack\nbackup: { restic: [], quiesce: { db: stop, resolver: stop, mail: stop } }\n',
  });
  firstDeploy = await runOk('apply', '--yes');
});
afterAll(async () => {
  docker('rm', '-f', STRANGER);
  await fleet.dispose();
});

it('deploys services whose dependency starts first, without interrupting its first start', () => {
  expect(firstDeploy).not.toContain('has taken the fixed address');
  expectAllBack();
});

it('keeps the addresses during a backup, without starting a neighbour twice', async () => {
  expect(await runOk('backup', STACK)).not.toContain('has taken the fixed address');
  expectAllBack();
});

it('keeps the addresses in a manual stop and start', async () => {
  await runOk('stack', 'stop', STACK);
  await runOk('stack', 'start', STACK);
  expectAllBack();
});

it('takes an address back from a neighbour that the engine started first', async () => {
  docker('stop', ...SERVICES.map(toName));
  docker('start', toName('db'), toName('client'));
  expect(readAddress('db', 'IPAddress')).toBe(FIXED.resolver);
  await runOk('apply', '--yes');
  expectAllBack();
});

it('names a holder outside the stack, and leaves it running', async () => {
  docker('stop', toName('resolver'));
  docker('run', '-d', '--init', '--name', STRANGER, '--network', `${STACK}_default`, IMAGE, 'sleep', '9999');
  const before = inspect(STRANGER).State;
  const { code, out, err } = await fleet.windlass('apply', '--yes');
  expect(code).toBe(1);
  expect(out + err).toContain(`container ${STRANGER} has its address ${FIXED.resolver}`);
  expect(inspect(STRANGER).State).toEqual(before);
});
