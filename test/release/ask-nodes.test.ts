// Asks the applications of a Compose stack on a host behind sshd, and of a Swarm stack on a worker.
import { afterAll, expect, it } from 'vitest';
import { RemoteFleet } from '../hosts/remote-fleet.ts';
import { startSwarm, type TestSwarm } from '../hosts/swarm.ts';
import { PROTECTED } from '../protect.ts';

const IMAGE = 'windlass-test/busybox:1';
const HEAD = 'apiVersion: windlass/v1\nkind: Stack\nask: { web: { wait: 2s } }\n';
const ON_WORKER =
  '{ endpoint_mode: dnsrr, update_config: { monitor: 1s }, placement: { constraints: [node.hostname == node2] } }';

let swarm: TestSwarm<'node1' | 'node2'>;
let fleet: RemoteFleet;

afterAll(async () => {
  await fleet?.dispose();
  await swarm?.stop();
});

/** The service publishes no port, and counts its requests in the container. */
const compose = (version: number, status: string, more = '') => `services:
  web:
    image: ${IMAGE}
    stop_signal: SIGKILL
    volumes: ["pages:/pages"]
    environment: { VERSION: "${version}" }
    command:
      - sh
      - -c
      - |
        echo page >/pages/one; mkdir -p /www/cgi-bin; cd /www/cgi-bin
        printf '%s\\n' '#!/bin/sh' 'echo asked >>/tmp/requests' 'echo HTTP/1.0 ${status}' echo >index.cgi
        chmod +x index.cgi; exec httpd -f -h /www
    ${more}
volumes: { pages: {} }
`;

function apply(version: number, status: string) {
  fleet.push({
    'blog/stack.yaml': `${HEAD}node: attic\n`,
    'blog/compose.yaml': compose(version, status),
    'wiki/stack.yaml': `${HEAD}runtime: swarm\nnode: cluster\n`,
    'wiki/compose.yaml': compose(version, status, `deploy: ${ON_WORKER}`),
  });
  return fleet.windlass('apply', '--yes');
}

it('holds an update that answers 500, and asks the live stack after its fix', async () => {
  swarm = await startSwarm(['node1', 'node2'], { images: [IMAGE] });
  const { node1, node2 } = swarm.hosts;
  const nodes = { cluster: node1.getSettings('tls'), attic: node2.getSettings('ssh') };
  fleet = new RemoteFleet(nodes, { settings: PROTECTED });
  const first = await apply(1, '200 OK');
  expect(first.code, first.out + first.err).toBe(0);

  const broken = await apply(2, '500 Broken');
  expect(broken.code).not.toBe(0);
  for (const stack of ['blog', 'wiki']) {
    const { lastRehearsal } = JSON.parse((await fleet.windlass('get', stack, '-o', 'json')).out);
    expect(lastRehearsal, broken.out + broken.err).toMatchObject({
      outcome: 'failed',
      evidence: { answers: [{ before: { status: 200 }, after: { status: 500 } }] },
    });
  }

  const fix = await apply(3, '200 OK');
  expect(fix.code, fix.out + fix.err).toBe(0);
  expect((await node2.docker('exec', 'blog-web-1', 'cat', '/tmp/requests')).trim()).toBe('asked');
  expect((await swarm.execInService('wiki_web', 'cat', '/tmp/requests')).trim()).toBe('asked');
  expect(await node2.docker('ps', '--all', '--format', '{{.Names}}')).not.toMatch(/-drill|windlass-relay/);
});
