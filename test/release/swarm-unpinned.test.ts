// On a real Swarm, a service without a pin stays with its volume, although the scheduler prefers another node.
import { afterAll, beforeAll, expect, it } from 'vitest';
import { RemoteFleet } from '../hosts/remote-fleet.ts';
import { startSwarm, type TestSwarm } from '../hosts/swarm.ts';

const STACK = 'wlt-swfree';
const ID = `${STACK}@cluster`;
const SERVICE = `${STACK}_db`;
const IMAGE = 'windlass-test/busybox:1';

let swarm: TestSwarm<'node1' | 'node2'>;
let fleet: RemoteFleet;

beforeAll(async () => {
  swarm = await startSwarm(['node1', 'node2'], { images: [IMAGE] });
  fleet = new RemoteFleet({ cluster: swarm.manager.getSettings('tls'), worker: swarm.hosts.node2.getSettings('tls') });
});
afterAll(async () => {
  await fleet?.dispose();
  await swarm?.stop();
});

/** With start-first, the old task counts against its node, so Swarm would always choose the other one. */
function push(version: number, constraints: readonly string[] = [], command = 'sleep 1d'): void {
  const db = {
    image: IMAGE,
    command,
    user: '0',
    init: true,
    environment: { VERSION: String(version) },
    volumes: ['data:/data'],
    deploy: {
      endpoint_mode: 'dnsrr',
      update_config: { monitor: '5s', order: 'start-first', failure_action: 'rollback' },
      rollback_config: { monitor: '1s', order: 'start-first' },
      placement: { constraints },
    },
  };
  fleet.push({
    [`${STACK}/stack.yaml`]: 'apiVersion: windlass/v1\nkind: Stack\nruntime: swarm\nnode: cluster\n',
    [`${STACK}/compose.yaml`]: JSON.stringify({ services: { db }, volumes: { data: {} } }),
  });
}

async function run(...args: readonly string[]): Promise<void> {
  const { code, out, err } = await fleet.windlass(...args);
  expect(code, out + err).toBe(0);
}

async function expectData(version: number): Promise<void> {
  await swarm.waitForTasks(SERVICE, 1);
  expect(await swarm.execInService(SERVICE, 'sh', '-c', 'echo $VERSION $(cat /data/rows)')).toBe(`${version} orders`);
  await run('plan', '--detailed-exitcode');
}

it('is restarted, healed and rolled back on its node, and its update waits for a constraint', async () => {
  push(1);
  await run('apply', '--yes');
  const [first] = await swarm.waitForTasks(SERVICE, 1);
  await swarm.execInService(SERVICE, 'sh', '-c', 'echo orders >/data/rows');

  await run('stack', 'restart', ID);
  await expectData(1);
  expect(await swarm.listRunningTasks(SERVICE)).not.toEqual([first]);

  await swarm.manager.docker('service', 'rm', SERVICE);
  await run('apply', '--yes');
  await expectData(1);

  push(2);
  const constraint = `node.hostname == ${first?.node}`;
  const held = await fleet.windlass('apply', '--yes');
  expect(held.code).toBe(1);
  expect(held.out + held.err).toContain(constraint);
  push(2, [constraint]);
  await run('apply', '--yes');
  await expectData(2);

  await run('rollback', ID, '--yes');
  await expectData(1);
});

it('stays on its node when Swarm rolls back the update that brought its constraint', async () => {
  await run('resume', ID);
  push(3);
  await run('reconcile', ID, '--without-data');
  await expectData(3);
  const [task] = await swarm.waitForTasks(SERVICE, 1);

  const constraint = `node.hostname == ${task?.node}`;
  push(4, [constraint], "sh -c 'sleep 2; exit 1'");
  const failed = await fleet.windlass('apply', '--yes');
  expect(failed.out + failed.err).toContain('UPDATE_ROLLED_BACK');
  const format = '{{.Spec.TaskTemplate.Placement.Constraints}}';
  expect(await swarm.manager.docker('service', 'inspect', '--format', format, SERVICE)).toContain(constraint);
  const [replacement] = await swarm.waitForTasks(SERVICE, 1);
  expect(replacement).not.toEqual(task);
  expect(replacement?.node).toBe(task?.node);

  push(3);
  await run('apply', '--yes');
  await expectData(3);
});
