// Crosses every kind of mount with every operation on real engines. One stack has all kinds, so one operation fills a row.
import { execFileSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, realpathSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { WAITING_REASON } from '../../src/core/request/lifecycle.ts';
import { formatRequestTrigger } from '../../src/core/request/run-trigger.ts';
import type { RunRecord } from '../../src/core/status/event.ts';
import { docker } from '../e2e/fleet.ts';
import type { Host } from '../hosts/host.ts';
import { RemoteFleet } from '../hosts/remote-fleet.ts';
import { startSwarm, type TestSwarm } from '../hosts/swarm.ts';
import { buildHelperImage } from '../integration/switch-helper-image.ts';
import { PROTECTED } from '../protect.ts';
import { declareMounts, listKinds, MountTable, SECRET } from './storage-table/mounts.ts';

const NAME = `wlt-table${process.pid}`;
const IMAGE = `127.0.0.1:1/${NAME}:1`;
const ANONYMOUS = ['anonymous', 'image'];
const HELPER = `${NAME}-helper:1`;
const root = realpathSync(mkdtempSync(join(tmpdir(), 'wlt-table-')));
const IDLE = { image: IMAGE, command: ['sleep', '1d'], stop_signal: 'SIGKILL', environment: { PASSWORD: SECRET } };

let swarm: TestSwarm<'far'>;
let far: Host;
beforeAll(async () => {
  const input = `FROM windlass-test/busybox:1\nVOLUME /m/image\nLABEL table=${NAME}\n`;
  execFileSync('docker', ['build', '--quiet', '--tag', IMAGE, '-'], { input, stdio: 'pipe' });
  const starting = startSwarm(['far'], { images: [IMAGE] });
  buildHelperImage(HELPER);
  swarm = await starting;
  far = swarm.manager;
});
afterAll(async () => {
  await swarm?.stop();
  docker('image', 'rm', HELPER, IMAGE);
  rmSync(root, { recursive: true });
});

/** The engine does not create a subpath. */
const createSubpaths = (stack: string): string[] =>
  `run --rm --network=none --volume=${stack}-subpath:/v ${IMAGE} mkdir -p /v/part /v/part2`.split(' ');

const declareStack = (settings: object): string =>
  JSON.stringify({ apiVersion: 'windlass/v1', kind: 'Stack', adopt: true, ...settings });

/** The rows on deploys ask what the deploy itself does to the mounts, so no rehearsal or backup comes before it. */
const UNGATED = { safeUpdates: false };

const selectLines = (report: string, text: string): string =>
  report
    .split('\n')
    .filter((line) => line.includes(text))
    .join('\n');

/** Runs a command, and returns whether it succeeded and all that it printed. */
async function tryCommand(fleet: RemoteFleet, ...args: readonly string[]) {
  const { code, out, err } = await fleet.runInProcess(...args);
  return { isDone: code === 0, report: out + err };
}

async function runCommand(fleet: RemoteFleet, ...args: readonly string[]): Promise<string> {
  const { isDone, report } = await tryCommand(fleet, ...args);
  expect(isDone, report).toBe(true);
  return report;
}

async function backUp(fleet: RemoteFleet, stack: string) {
  const report = await runCommand(fleet, 'backup', stack);
  return { report, archive: /^[0-9a-f]{64}/.exec(report)?.[0] ?? '' };
}

/** Lets the controller try a signed request once. The report is what the operator can read about it afterwards. */
async function tryRequest(fleet: RemoteFleet, id: string) {
  const pass = await fleet.windlass('run', '--once');
  const { snapshot, claimed } = JSON.parse(await runCommand(fleet, 'requests', id, '-o', 'json'));
  const runs: RunRecord[] = JSON.parse(await runCommand(fleet, 'history', '-o', 'json'));
  const changes = runs
    .flatMap(({ trigger, changes }) => (trigger === formatRequestTrigger(id) ? changes : []))
    .join('\n');
  return {
    state: snapshot.state,
    reason: snapshot.reason,
    claimed,
    report: `${snapshot.detail}\n${changes}`,
    log: pass.out + pass.err,
  };
}

async function runRequest(fleet: RemoteFleet, id: string): Promise<string> {
  const { state, report, log } = await tryRequest(fleet, id);
  expect(state, report + log).toBe('succeeded');
  return report;
}

async function expectPending(fleet: RemoteFleet, id: string): Promise<string> {
  const { state, reason, claimed, report, log } = await tryRequest(fleet, id);
  expect([reason, claimed], `${state} ${report} ${log}`).toEqual([WAITING_REASON, null]);
  return report;
}

describe('on Compose', () => {
  const [overlay, data] = [join(root, 'checkout'), join(root, 'compose')];
  const kinds = listKinds('compose', NAME, data);
  const declare = (suffix = '') => {
    const { mounts, volumes, backup } = declareMounts(kinds, suffix);
    const services = { app: { ...IDLE, network_mode: 'none', volumes: mounts } };
    return { compose: JSON.stringify({ services, volumes }), backup };
  };
  const FILES = { [`${NAME}/compose.yaml`]: declare().compose, [`${NAME}/file`]: '' };
  const local = async (...args: readonly string[]) => docker(...args);
  const table = new MountTable(kinds);
  const inApp = (stack = NAME, engine = local) => ({ engine, container: `${stack}-app-1` });
  const leftOut = ['excluded-path', 'unlisted-external', 'unlisted-host', 'masked'];
  let fleet: RemoteFleet;
  let archive: string;

  function removeData(): void {
    const containers = docker('ps', '-aq', '--filter', `name=^${NAME}`).split('\n').filter(Boolean);
    if (containers.length > 0) docker('rm', '--force', '--volumes', ...containers);
    const volumes = docker('volume', 'ls', '-q').split('\n');
    docker('volume', 'rm', '--force', NAME, ...volumes.filter((name) => name.includes(NAME) || table.hasSeen(name)));
    for (const folder of [overlay, data]) rmSync(folder, { recursive: true, force: true });
  }

  function prepareHost(): void {
    for (const folder of [join(overlay, NAME), join(data, 'device'), join(data, 'nfs')])
      mkdirSync(folder, { recursive: true });
    docker('volume', 'create', `${NAME}-unlisted-external`);
  }

  beforeAll(async () => {
    const archives = { directory: join(root, 'archives'), hostRoots: [data], helperImage: HELPER };
    fleet = new RemoteFleet({ far: far.getSettings('unix') }, { overlay, archives, settings: PROTECTED });
    await fleet.initTrust();
  });
  afterAll(async () => {
    await fleet.dispose();
    removeData();
  });

  it('a takeover keeps every mount', async () => {
    prepareHost();
    docker('volume', 'create', `${NAME}-external`);
    docker(...createSubpaths(NAME));
    for (const [path, text] of Object.entries(FILES)) writeFileSync(join(overlay, path), text);
    execFileSync('docker', ['compose', 'up', '--detach'], { cwd: join(overlay, NAME), stdio: 'pipe' });
    await table.write(inApp(), 'first');
    fleet.push({ ...FILES, [`${NAME}/stack.yaml`]: declareStack({ ...UNGATED, backup: declare().backup }) });
    await table.expectRow(inApp(), 'first', await runCommand(fleet, 'apply', '--yes'));
  });

  it('a heal keeps every mount', async () => {
    docker('rm', '--force', `${NAME}-app-1`);
    await table.expectRow(inApp(), 'first', await runCommand(fleet, 'apply', '--yes'));
  });

  it('a backup keeps every mount, and names what it leaves out', async () => {
    fleet.push({ [`${NAME}/stack.yaml`]: declareStack({ backup: declare().backup }) });
    await runCommand(fleet, 'apply', '--yes');
    const result = await backUp(fleet, NAME);
    archive = result.archive;
    await table.expectRow(inApp(), 'first', result.report);
    expect(table.listNamed(selectLines(result.report, 'not backed up'))).toEqual(leftOut);
  });

  it('a restore brings back what the archive holds, and keeps the rest', async () => {
    await table.write(inApp(), 'second');
    await fleet.submitRequest('restore', 'restore', NAME, '--archive', archive, '--safety=none', '--then=follow-git');
    const report = await runRequest(fleet, 'restore');
    await table.expectRow(inApp(), (kind) => (leftOut.includes(kind) ? 'second' : 'first'), report);
    await table.write(inApp(), 'first');
  });

  it('a clone waits for the data that it would share, and copies or names the rest', async () => {
    const copy = `${NAME}-copy`;
    await fleet.submitRequest('clone', 'clone', NAME, '--target', copy, '--archive', archive);
    expect(table.listNamed(await expectPending(fleet, 'clone'))).toEqual([
      'unlisted-external',
      'unlisted-host',
      'masked',
    ]);
    await runCommand(fleet, 'stack', 'stop', NAME);
    await table.expectRow(inApp(copy), 'first', await runRequest(fleet, 'clone'), ['excluded-path']);
  });

  it('a recovery on a new host puts the data where git mounts it, and names what the archive lacks', async () => {
    const { signedBy } = JSON.parse(await runCommand(fleet, 'backups', 'show', archive, '-o', 'json'));
    removeData();
    prepareHost();
    rmSync(fleet.state, { recursive: true });
    fleet.configure({ archives: { trustedKeys: [signedBy] } });
    await runCommand(fleet, 'trust', 'accept', fleet.push());
    const options = ['--archive', archive, '--stacks', NAME, '--then=follow-git', '--allow-unknown'];
    await fleet.submitRequest('recover', 'recover', ...options);
    const report = await runRequest(fleet, 'recover');
    await runCommand(fleet, 'apply', '--yes');
    await table.expectRow(inApp(), 'first', report, leftOut);
    expect(docker('inspect', '--format', '{{json .Mounts}}', `${NAME}-app-1`)).toContain(`"${overlay}/shared"`);
  });

  it('a move to another node waits for what it would leave, unless the request leaves it', async () => {
    await table.write(inApp(), 'third');
    await far.docker('volume', 'create', `${NAME}-unlisted-external`);
    await far.exec('mkdir', '-p', join(data, 'device'), join(data, 'nfs'));
    // Both nodes see the same data on a real share.
    await far.exec('sh', '-c', 'echo third >"$0"', join(data, 'nfs/data'));
    await fleet.submitRequest('unsafe', 'move', NAME, '--node', 'far');
    const refusal = await expectPending(fleet, 'unsafe');
    const left = ['excluded-path', 'device', 'unlisted-external', 'unlisted-host', 'masked'];
    expect(table.listNamed(refusal)).toEqual(left);
    await table.expectRow(inApp(), 'third', refusal);
    fleet.push({ 'requests/unsafe.yaml': null });
    const leave = [...refusal.matchAll(/--leave '([^']+)'/g)].map(([, name]) => `--leave=${name}`);
    await fleet.submitRequest('move', 'move', NAME, '--node', 'far', ...leave);
    const report = await runRequest(fleet, 'move');
    const findContainer = () => far.docker('inspect', '--format', '{{.Id}}', `${NAME}-app-1`);
    const moved = await findContainer();
    fleet.push({ [`${NAME}/stack.yaml`]: declareStack({ node: 'far', backup: declare().backup }) });
    const deploy = await runCommand(fleet, 'apply', '--yes');
    expect(await findContainer(), deploy).toBe(moved);
    await table.expectRow(inApp(NAME, far.docker.bind(far)), 'third', report, left);
  });

  it('a deploy names the data of every mount that a commit replaces', async () => {
    const app = inApp(NAME, far.docker.bind(far));
    await table.write(app, 'fourth');
    for (const name of ['external', 'unlisted-external']) await far.docker('volume', 'create', `${NAME}-${name}2`);
    await far.exec('mkdir', '-p', join(data, 'device2'), join(data, 'nfs2'));
    fleet.push({
      [`${NAME}/compose.yaml`]: declare('2').compose,
      [`${NAME}/file2`]: '',
      [`${NAME}/stack.yaml`]: declareStack({ ...UNGATED, node: 'far', backup: declare().backup }),
    });
    await runCommand(fleet, 'apply', '--yes');
    await table.expectRow(app, 'fourth', await runCommand(fleet, 'get', `${NAME}@far`), 'all');
  });
});

describe('on Swarm', () => {
  const name = `${NAME}-swarm`;
  const [stack, service, data] = [`${name}@far`, `${name}_app`, join(root, 'swarm')];
  const kinds = listKinds('swarm', name, data);
  const table = new MountTable(kinds);
  const settings = { runtime: 'swarm', node: 'far', backup: declareMounts(kinds).backup };
  const deploy = {
    endpoint_mode: 'dnsrr',
    update_config: { monitor: '100ms' },
    placement: { constraints: ['node.hostname == far'] },
  };
  const declare = (suffix = ''): string => {
    const { mounts, volumes } = declareMounts(kinds, suffix);
    return JSON.stringify({ services: { app: { ...IDLE, volumes: mounts, deploy } }, volumes });
  };
  const leftOut = ['excluded-path', 'unlisted-external', 'unlisted-host', 'masked'];
  let fleet: RemoteFleet;
  let archive: string;

  async function inTask() {
    const [task] = await swarm.waitForTasks(service, 1);
    const container = await far.docker('ps', '--quiet', '--filter', `label=com.docker.swarm.task.id=${task?.id}`);
    return { engine: far.docker.bind(far), container };
  }

  async function prepareHost(suffix = ''): Promise<void> {
    await far.exec(
      'mkdir',
      '-p',
      ...['device', 'nfs', 'unlisted-host', `${SECRET}/masked`].map((path) => join(data, path + suffix)),
    );
    await far.docker(...createSubpaths(name));
    for (const key of ['external', 'unlisted-external'])
      await far.docker('volume', 'create', `${name}-${key}${suffix}`);
  }

  /** Only the anonymous volumes make an operation refuse. Emptying them lets the others be tested. */
  async function expectRefusal(report: string, value: Parameters<MountTable['expectRow']>[1]): Promise<void> {
    expect(table.listNamed(selectLines(report, 'would delete'))).toEqual(ANONYMOUS);
    await table.expectRow(await inTask(), value, report);
    await table.clear(await inTask(), ANONYMOUS);
  }

  beforeAll(async () => {
    fleet = new RemoteFleet({ far: far.getSettings('unix') }, { settings: PROTECTED });
    await fleet.initTrust();
  });
  afterAll(() => fleet.dispose());

  it('a takeover keeps every mount', async () => {
    await prepareHost();
    await swarm.deployStack(name, { 'compose.yaml': declare() }, 'compose.yaml');
    await table.write(await inTask(), 'first');
    // Only a backup that stops the task would delete its anonymous volumes.
    const backup = { ...settings.backup, quiesce: { app: 'stop' } };
    fleet.push({
      [`${name}/compose.yaml`]: declare(),
      [`${name}/stack.yaml`]: declareStack({ ...settings, ...UNGATED, backup }),
    });
    const report = await runCommand(fleet, 'apply', '--yes');
    await table.expectRow(await inTask(), 'first', report);
  });

  it('a backup refuses to delete an anonymous volume, keeps the rest and names what it leaves out', async () => {
    const refused = await tryCommand(fleet, 'backup', stack);
    expect(refused.isDone).toBe(false);
    await expectRefusal(refused.report, 'first');
    fleet.push({ [`${name}/stack.yaml`]: declareStack(settings) });
    await runCommand(fleet, 'apply', '--yes');
    const result = await backUp(fleet, stack);
    archive = result.archive;
    await table.expectRow(await inTask(), 'first', result.report);
    expect(table.listNamed(selectLines(result.report, 'not backed up'))).toEqual(leftOut);
  });

  it('a restore waits for an anonymous volume, brings back what the archive holds and keeps the rest', async () => {
    await table.write(await inTask(), 'second');
    await fleet.submitRequest('restore', 'restore', stack, '--archive', archive, '--safety=none', '--then=follow-git');
    await expectRefusal(await expectPending(fleet, 'restore'), 'second');
    const report = await runRequest(fleet, 'restore');
    await table.expectRow(await inTask(), (kind) => (leftOut.includes(kind) ? 'second' : 'first'), report);
  });

  it('a recovery brings back what the archive holds, and names the rest', async () => {
    await runCommand(fleet, 'stack', 'stop', stack);
    const clear = 'find "$0" -type f -delete; rm -rf /var/lib/docker/volumes/"$1"*/_data/*';
    await far.exec('sh', '-c', clear, data, name);
    const options = ['--archive', archive, '--stacks', stack, '--safety=none', '--then=follow-git'];
    await fleet.submitRequest('recover', 'recover', ...options);
    const report = await runRequest(fleet, 'recover');
    await table.expectRow(await inTask(), 'first', report, leftOut);
  });

  it('a clone and a move are refused', async () => {
    await table.write(await inTask(), 'third');
    for (const kind of ['clone', 'move']) await fleet.submitRequest(kind, kind, stack, '--target', `${name}-copy`);
    const report = await expectPending(fleet, 'clone');
    for (const detail of [report, await runCommand(fleet, 'requests', 'move')]) expect(detail).toContain('Swarm stack');
    await table.expectRow(await inTask(), 'third', report);
  });

  it('a heal refuses to delete an anonymous volume, and keeps the rest', async () => {
    await table.clear(await inTask(), ANONYMOUS);
    await far.docker('service', 'update', '--detach=false', '--quiet', '--env-add', 'DRIFT=1', service);
    await table.write(await inTask(), 'fourth');
    await expectRefusal((await tryCommand(fleet, 'apply', '--yes')).report, 'fourth');
    const report = await runCommand(fleet, 'apply', '--yes');
    await table.expectRow(await inTask(), 'fourth', report);
  });

  it('a deploy refuses to delete an anonymous volume, and names the other data that a commit replaces', async () => {
    await table.write(await inTask(), 'fifth');
    await prepareHost('2');
    fleet.push({
      [`${name}/compose.yaml`]: declare('2'),
      [`${name}/stack.yaml`]: declareStack({ ...settings, ...UNGATED }),
    });
    await expectRefusal((await tryCommand(fleet, 'apply', '--yes')).report, 'fifth');
    await runCommand(fleet, 'apply', '--yes');
    await table.expectRow(await inTask(), 'fifth', await runCommand(fleet, 'get', stack), 'all');
  });
});
