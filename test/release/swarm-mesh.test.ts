// Swarm's defaults, the ingress mesh and virtual IPs, in a guest whose kernel has IPVS. The judge is the page that each
// published port serves. The steps build on each other, because the emulated guest is slow.
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { stringify } from 'yaml';
import { type Guest, startGuest } from '../hosts/guest.ts';
import { RemoteFleet } from '../hosts/remote-fleet.ts';

const STACK = 'wlt-mesh';
const ID = `${STACK}@cluster`;
const WEB = `${STACK}_web`;
const PORTS = [8084, 8085, 8086, 8087];
const NOTES_PORT = 8090;
const TIMEOUT_MS = 1_800_000;

let guest: Guest;
let fleet: RemoteFleet;

const quick = { monitor: '1s', parallelism: 1 };
const declare = (version, ports, { replicas = 1, order = 'start-first' } = {}) => ({
  [`${STACK}/compose.yaml`]: stringify({
    services: {
      web: {
        image: `windlass-test/web:${version}`,
        ports: ports.map((port) => `${port}:8080`),
        healthcheck: { test: 'wget -qO- 127.0.0.1:8080', interval: '10m', start_period: '10m', start_interval: '5s' },
        deploy: { replicas, update_config: { ...quick, order } },
      },
      notes: {
        image: 'windlass-test/busybox:1',
        init: true,
        command: 'httpd -f -p 8080 -h /data',
        ports: [`${NOTES_PORT}:8080`],
        volumes: ['data:/data'],
        deploy: { update_config: quick },
      },
    },
    volumes: { data: {} },
  }),
});

async function succeed(...args) {
  const { code, out, err } = await fleet.windlass(...args);
  expect(code, out + err).toBe(0);
  return out.trim();
}

async function apply(files) {
  fleet.push(files);
  await succeed('apply', '--yes');
}

/** Expects the version on these ports, and no page on the others. */
async function expectPages(version, ports) {
  for (const port of ports) expect(await guest.readPage(port), `port ${port}`).toMatch(`web ${version} `);
  const closed = PORTS.filter((port) => !ports.includes(port));
  expect(await Promise.all(closed.map((port) => guest.readPage(port)))).toEqual(closed.map(() => null));
}

/** Returns each different answer of a port during `work`. */
async function watchPort(port, work) {
  const pages = new Set();
  let isDone = false;
  const working = work().finally(() => (isDone = true));
  working.catch(() => {});
  while (!isDone) {
    pages.add(await guest.readPage(port));
    await new Promise((resolve) => setTimeout(resolve, 1_000));
  }
  await working;
  return [...pages];
}

async function writeNote(text) {
  const task = await guest.docker('ps', '--quiet', '--filter', `name=${STACK}_notes`);
  await guest.docker('exec', task, 'sh', '-c', 'echo "$0" >/data/index.html', text);
}

describe('a Swarm with the ingress mesh', { timeout: TIMEOUT_MS }, () => {
  beforeAll(async () => {
    guest = await startGuest({ name: 'guest', ports: [...PORTS, NOTES_PORT] });
    await guest.docker('swarm', 'init', '--advertise-addr', '10.0.2.15');
    fleet = new RemoteFleet({ cluster: { host: guest.host } });
    fleet.push({
      [`${STACK}/stack.yaml`]: 'apiVersion: windlass/v1\nkind: Stack\nruntime: swarm\nnode: cluster\n',
      [`${STACK}/call.job.yaml`]: 'apiVersion: windlass/v1\nkind: Job\nservice: notes\nscript: wget -qO- web:8080\n',
      ...declare(1, [8084]),
    });
    await fleet.initTrust();
    // The first calls to the new Swarm can take longer than Windlass waits, because QEMU has yet to translate their code.
    await fleet.waitFor(
      () => fleet.windlass('plan'),
      ({ code }) => code === 0,
    );
  }, TIMEOUT_MS);
  afterAll(async () => {
    await fleet?.dispose();
    await guest?.[Symbol.asyncDispose]();
  });

  it('serves a first deploy', async () => {
    await succeed('apply', '--yes');
    await expectPages(1, [8084]);
  });

  it('loses no request in a start-first update', async () => {
    expect(await watchPort(8084, () => apply(declare(2, [8084])))).not.toContain(null);
    await expectPages(2, [8084]);
  });

  it('serves an added port', async () => {
    await apply(declare(2, [8084, 8085]));
    await expectPages(2, [8084, 8085]);
  });

  it('serves a changed port with a new version, and the old ones after a rollback', async () => {
    await apply(declare(1, [8084, 8086]));
    await expectPages(1, [8084, 8086]);
    await succeed('rollback', ID, '--yes');
    await expectPages(2, [8084, 8085]);
  });

  it('spreads requests over replicas that stop first, after a port has changed', async () => {
    const settings = { replicas: 2, order: 'stop-first' };
    await apply(declare(2, [8084, 8085], settings));
    await apply(declare(2, [8084, 8087], settings));
    await expectPages(2, [8084, 8087]);
    const pages = new Set();
    for (let request = 0; request < 4; request++) pages.add(await guest.readPage(8087));
    expect([...pages]).toEqual([expect.stringMatching('web 2 '), expect.stringMatching('web 2 ')]);
  });

  it('heals a port that was added by hand', async () => {
    await guest.docker('service', 'update', '--quiet', '--publish-add', '8086:8080', WEB);
    await succeed('run', '--once');
    await expectPages(2, [8084, 8087]);
  });

  it('runs a job that calls a virtual IP', async () => {
    const addresses = await guest.docker('service', 'inspect', '--format', '{{len .Endpoint.VirtualIPs}}', WEB);
    expect(addresses).toBe('2');
    expect(await succeed('job', 'run', ID, 'call')).toMatch('web 2 ');
  });

  it('answers with live data during a drill, and with archived data after a restore', async () => {
    await writeNote('archived');
    const archive = await succeed('backup', ID);
    await writeNote('live');
    expect(await watchPort(NOTES_PORT, () => succeed('backups', 'drill', ID))).toEqual(['live']);

    await fleet.submitRequest('back', 'restore', ID, '--archive', archive);
    await succeed('run', '--once');
    expect(await guest.readPage(NOTES_PORT)).toBe('archived');
    await expectPages(2, [8084, 8087]);
  });
});
