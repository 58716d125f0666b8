// Stops a controller while a hook job runs on a real host that has gone silent.
import { afterAll, beforeAll, expect, it } from 'vitest';
import { type HostSet, startHosts } from '../hosts/host-set.ts';
import { RemoteFleet } from '../hosts/remote-fleet.ts';

const STACK = 'wlt-nodes-shutdown';
const WORKER = `${STACK}-worker-1`;

const FILES = {
  [`stacks/${STACK}/compose.yaml`]: `services:
  worker:
    image: windlass-test/busybox:1
    command: [sleep, 1d]
    network_mode: none
    stop_grace_period: 0s
`,
  [`stacks/${STACK}/stack.yaml`]: `apiVersion: windlass/v1
kind: Stack
node: attic
hooks: { post_install: [{ scale: { worker: 0 } }, { job: migrate }] }
`,
  [`stacks/${STACK}/migrate.job.yaml`]: `apiVersion: windlass/v1
kind: Job
service: worker
script: until [ -e /dev/shm/done ]; do sleep 0.1; done
retries: 1
`,
};

let set: HostSet<'attic'>;
let fleet: RemoteFleet;

beforeAll(async () => {
  set = await startHosts(['attic'], { images: ['windlass-test/busybox:1'] });
  fleet = new RemoteFleet({ attic: set.hosts.attic.getSettings('tls') });
});
afterAll(async () => {
  await fleet?.dispose();
  await set?.stop();
});

it('exits without the node, and the next start finishes the hook', async () => {
  const { attic } = set.hosts;
  const head = fleet.push(FILES);
  fleet.startController();
  const job = await fleet.waitFor(
    () => attic.docker('ps', '--quiet', '--filter', 'name=migrate'),
    (id) => id !== '',
  );
  await attic.dropPackets();
  expect(await fleet.stopController()).toBe(0);

  await attic.docker('exec', job, 'touch', '/dev/shm/done').catch(() => {
    // The container may end before the command has reported its result.
  });
  await attic.restoreLink();
  fleet.startController();
  await fleet.waitForReady(head, `${STACK}@attic`);
  expect(await attic.docker('inspect', '--format', '{{.State.Status}}', WORKER)).toBe('running');
});
