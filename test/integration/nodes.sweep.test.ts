// One controller and one fleet on two real hosts, reached over SSH and TLS. The tests build on each other.
import { existsSync } from 'node:fs';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { containersOf } from '../e2e/fleet.ts';
import type { Host } from '../hosts/host.ts';
import { type HostSet, startHosts } from '../hosts/host-set.ts';
import { RemoteFleet } from '../hosts/remote-fleet.ts';

const SITE = 'wlt-nodes-site';
const AGENT = 'wlt-nodes-agent';
const WEB = `${SITE}-web-1`;
const NODES = ['attic', 'cellar'] as const;
const SITES = NODES.map((node) => `${SITE}@${node}`);
const AGENTS = NODES.map((node) => `${AGENT}@${node}`);
const STACK_HEADER = 'apiVersion: windlass/v1\nkind: Stack\n';

const FLEET = `apiVersion: windlass/v1
kind: Fleet
nodeFolders: ["hosts/*/"]
nodes:
  attic: { vars: { FLOOR: top } }
  cellar: { vars: { FLOOR: bottom } }
`;

const listSiteFiles = (node: string): [string, string][] =>
  Object.entries({
    'stack.yaml': `${STACK_HEADER}vars: { TOKEN: "@secret(24,alnum)!" }\nhooks: { post_install: [{ job: register }] }\n`,
    'register.job.yaml': `apiVersion: windlass/v1
kind: Job
service: web
environment: { NODE_IP: "ref+node://ip" }
script: echo "$NODE_IP $(cat /www/index.html)" > /state/registered
`,
    'compose.yaml': `services:
  web:
    build: ./image
    command: [sh, -c, "echo serving $FLOOR; exec httpd -f -p 8080 -h /www"]
    user: "0"
    stop_grace_period: 0s
    ports: ["8080:8080"]
    environment: { TOKEN: $TOKEN }
    secrets: [license]
    volumes: ["./www:/www:ro", "./site.conf:/etc/site.conf:ro", "./state:/state", "data:/data"]
secrets: { license: { file: ./license.txt } }
volumes: { data: {} }
`,
    'image/Dockerfile': 'FROM windlass-test/busybox:1\nCOPY built /built\n',
    'image/built': `built for ${node}`,
    'license.txt': `license of ${node}`,
    'site.conf': 'version 1',
    'www/index.html': `hello from ${node}`,
    'www/old.html': 'old',
  }).map(([path, text]) => [`hosts/${node}/${SITE}/${path}`, text]);

/** The agent exits at once on the floor named `failsOn`. */
const formatAgent = (version: number, failsOn = 'none'): string => `services:
  agent:
    image: windlass-test/busybox:1
    command: [sh, -c, "[ $FLOOR != ${failsOn} ] && exec sleep 1d"]
    network_mode: none
    stop_grace_period: 0s
    labels: { version: "${version}" }
`;

let set: HostSet<(typeof NODES)[number]>;
let attic: Host;
let cellar: Host;
let fleet: RemoteFleet;
let head: string;

const readInWeb = (host: Host, path: string): Promise<string> => host.docker('exec', WEB, 'cat', path);
const inspect = (host: Host, container: string, format: string): Promise<string> =>
  host.docker('inspect', '--format', format, container).catch(() => 'missing');
const inspectAgent = (host: Host, format: string): Promise<string> => inspect(host, `${AGENT}-agent-1`, format);
const waitForRunningWeb = (host: Host): Promise<unknown> =>
  fleet.waitFor(
    () => inspect(host, WEB, '{{.State.Status}}'),
    (status) => status === 'running',
  );
const pushPage = (host: Host, text: string): string =>
  fleet.push({ [`hosts/${host.name}/${SITE}/www/index.html`]: text });

beforeAll(async () => {
  set = await startHosts(NODES, { images: ['windlass-test/busybox:1'] });
  ({ attic, cellar } = set.hosts);
  fleet = new RemoteFleet({
    attic: { ...attic.getSettings('ssh'), ip: attic.link.address },
    cellar: { ...cellar.getSettings('tls'), ip: cellar.link.address },
  });
  head = fleet.push({
    'fleet.yaml': FLEET,
    ...Object.fromEntries(NODES.flatMap(listSiteFiles)),
    [`stacks/${AGENT}/stack.yaml`]: `${STACK_HEADER}nodes: [attic, cellar]\n`,
    [`stacks/${AGENT}/compose.yaml`]: formatAgent(1),
  });
  fleet.startController();
  await fleet.waitForReady(head, ...SITES, ...AGENTS);
});
afterAll(async () => {
  await fleet?.dispose();
  await set?.stop();
});

describe.each([
  { node: 'attic', floor: 'top', transport: 'SSH' },
  { node: 'cellar', floor: 'bottom', transport: 'TLS' },
] as const)('a stack on the $transport node', ({ node, floor }) => {
  it('runs its own build with its own files and Compose secrets', async () => {
    const host = set.hosts[node];
    const paths = ['/built', '/www/index.html', '/etc/site.conf', '/run/secrets/license'];
    expect(await Promise.all(paths.map((path) => readInWeb(host, path)))).toEqual([
      `built for ${node}`,
      `hello from ${node}`,
      'version 1',
      `license of ${node}`,
    ]);
  });

  it("runs a hook job on the node, with the node's address and the service's mounts", async () => {
    const host = set.hosts[node];
    const path = `${fleet.state}/stacks/${SITE}@${node}/tree/hosts/${node}/${SITE}/state/registered`;
    expect(host.readFile(path)).toBe(`${host.link.address} hello from ${node}\n`);
    expect(existsSync(path)).toBe(false);
  });

  it('prints its logs', async () => {
    const { code, out, err } = await fleet.windlass('logs', `${SITE}@${node}`);
    expect([code, out], err).toEqual([0, expect.stringContaining(`serving ${floor}`)]);
  });
});

describe('the fleet', () => {
  it('keeps stacks of the same name apart, and deploys none on the controller', async () => {
    const readToken = (host: Host): Promise<string> => host.docker('exec', WEB, 'sh', '-c', 'echo $TOKEN');
    const tokens = await Promise.all([attic, cellar].map(readToken));
    expect(tokens).toEqual([expect.stringMatching(/^\w{24}$/), expect.stringMatching(/^\w{24}$/)]);
    expect(tokens[0]).not.toBe(tokens[1]);
    expect(containersOf(SITE)).toEqual({});
    const ambiguous = await fleet.windlass('logs', SITE);
    expect([ambiguous.code, ambiguous.err]).toEqual([3, expect.stringContaining(`${SITE}@attic`)]);
  });

  it('updates and removes mounted files on one node, and keeps what its service wrote', async () => {
    const untouched = await inspect(cellar, WEB, '{{.Id}} {{.State.StartedAt}}');
    const folder = `hosts/attic/${SITE}`;
    head = fleet.push({ [`${folder}/site.conf`]: 'version 2', [`${folder}/www/old.html`]: null });
    await fleet.waitForReady(head, ...SITES);
    expect(await readInWeb(attic, '/etc/site.conf')).toBe('version 2');
    expect(await attic.docker('exec', WEB, 'ls', '/www')).toBe('index.html');
    expect(await readInWeb(attic, '/state/registered')).toContain(attic.link.address);
    expect(await inspect(cellar, WEB, '{{.Id}} {{.State.StartedAt}}')).toBe(untouched);
  });

  it('heals a removed container on each node', async () => {
    for (const host of [attic, cellar]) await host.docker('rm', '--force', WEB);
    for (const host of [attic, cellar]) await waitForRunningWeb(host);
    await fleet.waitForReady(head, ...SITES);
  });

  it('stops a rollout at the first node that fails, and continues after a fix', { tags: 'release-only' }, async () => {
    const untouched = await inspectAgent(cellar, '{{.Id}}');
    fleet.push({ [`stacks/${AGENT}/compose.yaml`]: formatAgent(2, 'top') });
    await fleet.waitFor(
      () => fleet.readJson<{ outcome: string }[]>('history', `${AGENT}@attic`),
      (runs) => runs.some(({ outcome }) => outcome === 'failed'),
    );
    await fleet.waitFor(
      () => fleet.readConditions('Ready'),
      (ready) => ready[`${AGENT}@cellar`]?.reason === 'DependencyNotReady',
    );
    expect(await inspectAgent(cellar, '{{.Id}}')).toBe(untouched);

    head = fleet.push({ [`stacks/${AGENT}/compose.yaml`]: formatAgent(3) });
    await fleet.waitForReady(head, ...AGENTS);
    for (const host of [attic, cellar]) expect(await inspectAgent(host, '{{.Config.Labels.version}}')).toBe('3');
    expect(Date.parse(await inspectAgent(cellar, '{{.Created}}'))).toBeGreaterThan(
      Date.parse(await inspectAgent(attic, '{{.State.StartedAt}}')),
    );
  });

  it('marks only the stacks of a cut node Unknown, and catches up after reconnecting', async () => {
    await attic.cutLink();
    const ready = await fleet.waitFor(
      () => fleet.readConditions('Ready'),
      (conditions) => [SITE, AGENT].every((name) => conditions[`${name}@attic`]?.status === 'Unknown'),
    );
    expect(ready[`${SITE}@cellar`]?.status).toBe('True');
    head = pushPage(attic, 'pushed during the outage');
    await attic.restoreLink();
    await fleet.waitForReady(head, ...SITES, ...AGENTS);
    expect(await readInWeb(attic, '/www/index.html')).toBe('pushed during the outage');
  });

  it('deploys to one node while the other drops all packets, and prunes nothing there', {
    tags: 'release-only',
  }, async () => {
    const containers = await cellar.docker('ps', '--quiet', '--filter', 'label=com.docker.compose.project');
    await cellar.dropPackets();
    head = pushPage(attic, 'pushed past a silent node');
    await fleet.waitForReady(head, `${SITE}@attic`);
    expect(await readInWeb(attic, '/www/index.html')).toBe('pushed past a silent node');
    await cellar.restoreLink();
    await fleet.waitForReady(head, ...SITES, ...AGENTS);
    expect(await cellar.docker('ps', '--quiet', '--filter', 'label=com.docker.compose.project')).toBe(containers);
  });

  it('starts the stacks of a rebooted node on their data', { tags: 'release-only' }, async () => {
    await attic.docker('exec', WEB, 'sh', '-c', 'echo kept > /data/row');
    await attic.restart();
    await waitForRunningWeb(attic);
    await fleet.waitForReady(head, ...SITES, ...AGENTS);
    expect(await readInWeb(attic, '/data/row')).toBe('kept');
  });

  it('stalls the stacks of a replaced engine until the operator accepts it', { tags: 'release-only' }, async () => {
    await cellar.replaceEngine();
    const stalled = await fleet.waitFor(
      () => fleet.readConditions('Stalled'),
      (conditions) => [SITE, AGENT].every((name) => conditions[`${name}@cellar`]?.status === 'True'),
    );
    expect(stalled[`${SITE}@attic`]?.status).toBe('False');
    expect([await cellar.docker('ps', '--all', '--quiet'), await cellar.docker('volume', 'ls', '-q')]).toEqual([
      '',
      '',
    ]);

    const accepted = await fleet.windlass('nodes', 'accept', 'cellar', '--yes');
    expect(accepted.code, accepted.err).toBe(0);
    expect(accepted.err).not.toMatch(/empty/i);
    // The site had a volume on the old engine, and the agent had none.
    await fleet.waitForReady(head, ...AGENTS);
    const readHold = async () => (await fleet.windlass('get', `${SITE}@cellar`, '-o', 'json')).out;
    await fleet.waitFor(readHold, (status) => status.includes('"startHold"') && status.includes('DATA_LEFT_BEHIND'));
    expect(await inspect(cellar, WEB, '{{.State.Status}}')).toBe('missing');
    const started = await fleet.windlass('reconcile', `${SITE}@cellar`, '--without-data');
    expect(started.code, started.err).toBe(0);
    await fleet.waitForReady(head, ...SITES, ...AGENTS);
    expect(await readInWeb(cellar, '/www/index.html')).toBe('hello from cellar');
  });
});
