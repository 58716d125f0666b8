// Loses a running controller with all its files, while its two SSH nodes keep running, and restores it from its kit.
import { copyFileSync, mkdirSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { homedir, tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { until } from '../e2e/fleet.ts';
import { type HostSet, startHosts } from '../hosts/host-set.ts';
import { RemoteFleet } from '../hosts/remote-fleet.ts';
import { GuideShell, readGuide } from '../integration/guides/lost-host.ts';
import { warmStart } from '../program.ts';
import { PROTECTED } from '../protect.ts';

const IMAGE = 'windlass-test/busybox:1';
const NODES = ['attic', 'cellar'] as const;
/** The inline config gives the service a label that depends on the salt of the state directory. */
const COMPOSE = `services:
  app:
    image: ${IMAGE}
    network_mode: none
    command: [sleep, 1d]
    stop_signal: SIGKILL
    env_file: .env
    environment: { KEY: "\${KEY}" }
    configs: [banner]
    volumes: ["data:/data", "./uploads:/uploads", "./app.ini:/app.ini:ro"]
configs: { banner: { content: "open" } }
volumes: { data: {} }
`;
const STACK = `apiVersion: windlass/v1
kind: Stack
nodes: [${NODES}]
vars: { KEY: "@secret!" }
hooks:
  post_deployed:
    - exec: { service: app, command: [sh, -c, "echo ran >> /data/hooks"] }
`;

const home = mkdtempSync(join(tmpdir(), 'wlt-lost-controller-'));
/** With the state directory and windlass.yaml, this folder is lost. */
const disk = join(home, 'disk');
const shell = new GuideShell(
  home,
  { PATH: process.env['PATH'] ?? '', DOCKER_CONFIG: join(homedir(), '.docker'), ...warmStart },
  {},
);
let set: HostSet<(typeof NODES)[number]>;
let fleet: RemoteFleet;
let settingsDir: string;

const describeNodes = (): Promise<string[][]> =>
  Promise.all(
    Object.values(set.hosts).map(async (host) => [
      await host.docker('inspect', '--format', '{{.Id}} {{.State.StartedAt}}', 'shop-app-1'),
      await host.docker('exec', 'shop-app-1', 'cat', '/data/hooks', '/app.ini'),
    ]),
  );

beforeAll(async () => {
  set = await startHosts([...NODES], { images: [IMAGE] });
  mkdirSync(join(disk, 'checkout/shop'), { recursive: true });
  writeFileSync(join(disk, 'checkout/shop/.env'), 'PASSWORD=only-in-the-dotenv\n');
  const nodes = NODES.map((node) => {
    const settings = set.hosts[node].getSettings();
    copyFileSync(settings.sshKeyFile!, join(disk, node));
    return [node, { ...settings, sshKeyFile: join(disk, node) }];
  });
  fleet = new RemoteFleet(Object.fromEntries(nodes), {
    settings: PROTECTED,
    overlay: join(disk, 'checkout'),
    reconcile: { settle: '500ms' },
    archives: { replicas: [{ name: 'offsite', kind: 'dir', directory: join(home, 'offsite') }] },
  });
  settingsDir = dirname(fleet.state);
});

afterAll(async () => {
  await fleet?.dispose();
  await set?.stop();
  rmSync(home, { recursive: true, force: true });
});

it('restarts no container and runs no hook', { timeout: 600_000 }, async () => {
  const revision = fleet.push({ 'shop/compose.yaml': COMPOSE, 'shop/stack.yaml': STACK, 'shop/app.ini': 'one' });
  await shell.succeed('windlass recovery-kit ~/kit.age', settingsDir);
  fleet.startController();
  await fleet.waitForReady(revision, 'shop@attic', 'shop@cellar');
  const before = await describeNodes();
  expect(before.map(([, files]) => files)).toEqual(['ran\none', 'ran\none']);
  expect(await fleet.runInProcess('suspend', 'shop@cellar', '--reason', 'stocktaking')).toMatchObject({ code: 0 });

  // A backup that is under way may lack the suspension, but the next one has it.
  const [id = ''] = readdirSync(join(home, 'offsite/controller'));
  const listBackups = () =>
    readdirSync(join(home, 'offsite/controller', id, 'manifests')).filter((name) => name.endsWith('.json'));
  for (const key of ['first', 'second']) {
    const known = listBackups();
    // Without the settings, this command leaves the backup to the controller.
    await shell.succeed(`echo value | windlass vault set ${key} --scope fleet --state ${fleet.state}`, home);
    await until(listBackups, (names) => names.some((name) => !known.includes(name)));
  }
  const beside = await shell.run(`windlass bootstrap ~/kit.age --state ${home}/second`, home);
  expect(beside).toMatchObject({ code: 6, output: expect.stringContaining('CONTROLLER_ALIVE') });

  await fleet.killController();
  for (const path of [disk, fleet.state, join(settingsDir, 'windlass.yaml')]) rmSync(path, { recursive: true });
  await set.hosts.cellar.cutLink();
  const partial = await shell.run('windlass bootstrap ~/kit.age', home);
  expect(partial).toMatchObject({
    code: 1,
    output: expect.stringMatching(/shop@attic +kept .*\nshop@cellar +unchecked/),
  });
  await set.hosts.cellar.restoreLink();

  await shell.follow(readGuide('If the nodes still run'), settingsDir);
  expect(await describeNodes()).toEqual(before);
  expect(await fleet.readConditions('Ready')).toMatchObject({ 'shop@attic': { status: 'True' } });
  expect(await fleet.readJson('history', 'shop@attic')).toHaveLength(1);
  expect(shell.transcript).not.toContain('only-in-the');
});
