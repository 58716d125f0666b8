// Services of a real Swarm hand a volume over. Each holds a lock on it, and is slow to stop.
import { afterAll, beforeAll, expect, it } from 'vitest';
import { RemoteFleet } from '../hosts/remote-fleet.ts';
import { startSwarm, type TestSwarm } from '../hosts/swarm.ts';

const STACK = 'wlt-swarm-storage';
const image = 'windlass-test/busybox:1';
const deploy = { endpoint_mode: 'dnsrr', update_config: { monitor: '1ms' } };
const SCRIPT = `mkdir /data/lock || echo overlap >>/data/log; echo $$0 >>/data/log
  trap 'sleep 4; rmdir /data/lock; exit' TERM; sleep 1d & wait`;
const IDLE = { image, deploy, init: true, command: ['sleep', '1d'] };
// The tested engine's API lacks `oom_score_adj`.
const writer = (name: string) => ({
  ...IDLE,
  command: ['sh', '-c', SCRIPT, name],
  volumes: ['data:/data'],
  oom_score_adj: 5,
});

let swarm: TestSwarm<'node1'>;
let fleet: RemoteFleet;
beforeAll(async () => {
  swarm = await startSwarm(['node1'], { images: [image] });
  fleet = new RemoteFleet({ cluster: swarm.manager.getSettings('ssh') });
});
afterAll(async () => {
  await fleet?.dispose();
  await swarm?.stop();
});

function apply(services: object, data: object = {}) {
  fleet.push({
    [`${STACK}/stack.yaml`]: 'apiVersion: windlass/v1\nkind: Stack\nruntime: swarm\nnode: cluster\n',
    [`${STACK}/compose.yaml`]: JSON.stringify({ services, volumes: { data } }),
  });
  return fleet.windlass('apply', '--yes');
}

it('has one writer through a rename and a handover, and refuses another definition', async () => {
  for (const services of [{ a: writer('a') }, { b: writer('b') }, { b: IDLE, c: writer('c') }]) {
    const { code, out, err } = await apply(services);
    expect(code, out + err).toBe(0);
  }
  await expect.poll(() => swarm.execInService(`${STACK}_c`, 'cat', '/data/log'), { timeout: 20_000 }).toBe('a\nb\nc');

  const changed = await apply({ b: IDLE, c: writer('c') }, { driver_opts: { type: 'tmpfs', device: 'tmpfs' } });
  expect([changed.code, changed.out + changed.err]).toEqual([1, expect.stringContaining('VOLUME_CHANGED')]);
});
