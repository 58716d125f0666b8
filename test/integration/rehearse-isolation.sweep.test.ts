// Tests on a real engine that the copy of a rehearsal or an opened backup reaches nothing of production, and leaves
// nothing behind.
import { chmodSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { containersOf, docker, Fleet, inspect } from '../e2e/fleet.ts';
import { openInBackground, readPage } from '../e2e/opened-backup.ts';
import { PROTECTED } from '../protect.ts';

const [SHOP, OTHER] = ['wlt-rh-shop', 'wlt-rh-other'];
const COPY = `${SHOP}-drill`;
const OPENED = `${SHOP}-open`;
const IMAGE = 'windlass-test/busybox:1';
const HEAD = 'apiVersion: windlass/v1\n';
const listener = createServer((_request, response) => response.end('host\n'));
let fleet: Fleet;
let hostFile = '';
let hostFolder = '';

/**
 * Prints the name of everything that it reaches. The first address of each of its networks would be the host's. A copy
 * may never get an answer, so only the live stack, which must get them all, waits long for one.
 */
const probe = (port, address) => `
test -e /shared/live && limit=120 || limit=3
for host in $(ip route | awk -F'[./]' '/scope link/ { print $1 "." $2 "." $3 "." $4 + 1 }'); do
  timeout $limit wget -qO- "http://$host:${port}/" 2>/dev/null
done | grep -q host && echo listener
timeout $limit wget -qO- http://${address}:8080/ >/dev/null 2>&1 && echo service
test -e /shared/live && echo volume
grep -qs host /host/file && echo file
ip -o -6 addr show scope link | grep -q . && echo link-local
echo "version $(cat /version) with $(cat /rows/count) rows"
`;

const declare = (version, script = 'sh /probe.sh') => ({
  [`stacks/${SHOP}/Dockerfile`]: `FROM ${IMAGE}\nRUN echo ${version} >/version\nVOLUME /cache\n`,
  [`stacks/${SHOP}/compose.yaml`]: `x-common: &common { image: ${SHOP}:own, command: sleep 3600, stop_grace_period: 0s, cpus: 1, pids_limit: 500 }
services:
  app: { <<: *common, build: ., network_mode: none, labels: { traefik.enable: "true" } }
  worker:
    <<: *common
    pull_policy: never
    depends_on: [app]
    cap_add: [NET_ADMIN]
    networks: [default, other]
    volumes: ["./rows:/rows", "./probe.sh:/probe.sh:ro", "shared:/shared", "${hostFile}:/host/file:ro"]
networks: { other: { name: ${OTHER}_default, external: true } }
volumes: { shared: { name: ${OTHER}_data, external: true } }
`,
  [`stacks/${SHOP}/stack.yaml`]: `${HEAD}kind: Stack
dependsOn: [${OTHER}]
backup: { volumes: { exclude: [shared, "${hostFile}"] } }
hooks:
  pre_update: [{ job: migrate }, { job: log }]
  post_update: [{ exec: { service: worker, command: sh /probe.sh } }]
`,
  [`stacks/${SHOP}/migrate.job.yaml`]: `${HEAD}kind: Job
image: ${SHOP}:own
networks: [default, other]
volumes: ["./rows:/rows", "./probe.sh:/probe.sh:ro", "shared:/shared", "${hostFile}:/host/file"]
script: ${script}
`,
  [`stacks/${SHOP}/log.job.yaml`]: `${HEAD}kind: Job
image: ${SHOP}:own
user: "1000"
volumes: ["${hostFolder}:/logs"]
script: cat /version >>/logs/updates
`,
});

async function succeed(...args) {
  const { code, out, err } = await fleet.windlass(...args);
  expect(code, out + err).toBe(0);
  return out;
}

/** What the job and the service printed in the newest run of the operation. */
async function readProbes(operation) {
  const runs = JSON.parse((await fleet.query('history', SHOP, '-o', 'json')).out);
  return runs.find((run) => run.operation === operation).hooks.map(({ actions }) => actions[0].tail);
}

const listLeftovers = (project = COPY) =>
  [['ps', '-a'], ['network', 'ls'], ['volume', 'ls'], ['images']]
    .map((list) => docker(...list, '-q', '--filter', `label=com.docker.compose.project=${project}`))
    .join('');

beforeAll(async () => {
  await new Promise((resolve) => listener.listen(0, '0.0.0.0', resolve));
  fleet = new Fleet({ settle: '100ms', settings: PROTECTED });
  fleet.owns(SHOP, OTHER, COPY, OPENED);
  fleet.removeLeftovers();
  hostFile = join(fleet.dir, 'host-file');
  writeFileSync(hostFile, 'host');
  hostFolder = join(fleet.dir, 'logs');
  mkdirSync(hostFolder);
  chmodSync(hostFolder, 0o777);
  fleet.push({
    [`stacks/${OTHER}/compose.yaml`]: `services:
  web: { image: ${IMAGE}, command: sh -c "touch /data/live /data/index.html; exec httpd -f -p 8080 -h /data", stop_grace_period: 0s, volumes: ["data:/data"] }
volumes: { data: {} }
`,
  });
  await succeed('apply', '--yes');
  const [{ IPAddress }] = Object.values(inspect(`${OTHER}-web-1`).NetworkSettings.Networks);
  fleet.push({ ...declare(1), [`stacks/${SHOP}/probe.sh`]: probe(listener.address().port, IPAddress) });
  await succeed('apply', '--yes');
  docker('exec', `${SHOP}-worker-1`, 'sh', '-c', 'echo 7 >/rows/count');
  await succeed('backup', SHOP);
  docker('exec', `${SHOP}-worker-1`, 'sh', '-c', 'echo 8 >/rows/count');
});

afterAll(async () => {
  listener.close();
  await fleet?.dispose();
  const images = docker('images', '-q', '--filter', `label=com.docker.compose.project=${SHOP}`).split('\n');
  if (images[0]) docker('rmi', '-f', ...new Set(images));
});

it('relays the ports of an opened backup, which reaches nothing itself and is removed after a kill', async () => {
  const settings = ['--state', fleet.state, '--settle', '100ms'];
  const opened = await openInBackground(SHOP, '--port', 'worker:8080', '--port', 'app:8080', ...settings);
  expect(opened.warnings).toEqual([]);
  const [worker, app] = [`${OPENED}-worker-1`, `${OPENED}-app-1`];
  expect(docker('exec', worker, 'sh', '/probe.sh')).toBe('version 1 with 7 rows');
  expect(docker('port', worker)).toBe('');
  // The relay shares the worker's network, and must give it nothing to connect to.
  expect(docker('exec', worker, 'netstat', '-ltn')).not.toMatch(/^tcp(?!.* 127\.0\.0\.11:)/m);

  const serve = (container) => docker('exec', container, 'httpd', '-p', '8080', '-h', '/');
  serve(worker);
  expect(opened.ports[0].address).toMatch(/^127\.0\.0\.1:/);
  expect(await readPage(opened.ports[0].address, '/rows/count')).toBe('7\n');
  // This service has no network at all, and a restart gives it a new namespace.
  docker('restart', app);
  serve(app);
  expect(await readPage(opened.ports[1].address, '/version')).toBe('1\n');

  const modes = [worker, app].map((container) => `container:${inspect(container).Id}`);
  const candidates = docker('ps', '-q', '--filter', 'name=windlass-relay-').split('\n');
  const relays = candidates.filter((id) => modes.includes(inspect(id).HostConfig.NetworkMode));
  expect(relays).toHaveLength(2);
  await opened.end('SIGKILL');
  const isLeft = (id) => docker('ps', '-aq', '--filter', `id=${id}`) !== '';
  await expect.poll(() => relays.filter(isLeft), { timeout: 300_000, interval: 200 }).toEqual([]);
  expect(listLeftovers(OPENED)).not.toBe('');
  await succeed('run', '--once');
  expect(listLeftovers(OPENED)).toBe('');
  expect(docker('exec', `${SHOP}-worker-1`, 'cat', '/rows/count')).toBe('8');
});

it('runs the new build on the archived data, and reaches no live service, volume, host file or listener', {
  tags: 'release-too',
}, async () => {
  const listLive = () => [containersOf(SHOP), docker('images', '-q', `${SHOP}:own`)];
  const before = listLive();
  fleet.push(declare(2));
  const result = JSON.parse(await succeed('rehearse', SHOP, '-o', 'json'));
  expect(await readProbes('rehearsal')).toEqual([['version 2 with 7 rows'], ['version 2 with 7 rows']]);
  expect(result.notExercised).toEqual(
    expect.arrayContaining([
      `job migrate mounts the host path ${hostFile}`,
      'service worker has the capability NET_ADMIN',
    ]),
  );
  expect([listLive(), listLeftovers()]).toEqual([before, '']);
  expect(readdirSync(hostFolder)).toEqual([]);

  // The same probes reach everything from the live stack.
  await succeed('apply', '--yes');
  const reached = expect.arrayContaining(['listener', 'service', 'volume', 'file', 'version 2 with 8 rows']);
  expect(await readProbes('deploy')).toEqual([reached, reached]);
  expect(readFileSync(join(hostFolder, 'updates'), 'utf8')).toBe('2\n');
});

it('leaves nothing behind when its controller is killed', { tags: 'release-only' }, async () => {
  const files = declare(2, 'echo changed >/host/file || true; sleep 3600');
  const compose = files[`stacks/${SHOP}/compose.yaml`].replace('sleep 3600', 'sleep 3601');
  await succeed('backup', SHOP);
  const before = containersOf(SHOP);
  fleet.push({ ...files, [`stacks/${SHOP}/compose.yaml`]: compose });
  const killed = fleet.start();
  const findJob = () =>
    docker('ps', '-q', '--filter', `label=com.docker.compose.project=${COPY}`, '--filter', 'label=dev.windlass.job');
  await expect.poll(findJob, { timeout: 300_000, interval: 500 }).not.toBe('');
  await killed.kill('SIGKILL');
  const containers = [findJob(), `${COPY}-app-1`, `${COPY}-worker-1`].map(inspect);
  expect(containers.map(({ HostConfig }) => HostConfig.Memory)).toEqual(Array(3).fill(2 * 1024 ** 3));
  expect(containers[1].Config.Labels).not.toHaveProperty('traefik.enable');
  const anonymous = containers.flatMap(({ Mounts }) => Mounts.filter(({ Destination }) => Destination === '/cache'));
  expect(anonymous).toHaveLength(3);

  fleet.push(declare(2));
  const restarted = fleet.start();
  await restarted.line(/interrupted drill/, 300_000);
  const waited = await fleet.windlass('wait', SHOP, '--timeout', '5m');
  await restarted.kill('SIGTERM');
  const volumes = docker('volume', 'ls', '-q');
  expect([listLeftovers(), anonymous.filter(({ Name }) => volumes.includes(Name))]).toEqual(['', []]);
  expect([waited.code, containersOf(SHOP), readFileSync(hostFile, 'utf8')]).toEqual([0, before, 'host']);
});
