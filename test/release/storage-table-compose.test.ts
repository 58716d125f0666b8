// Crosses every kind of mount with every operation on Compose. One stack has all kinds, so one operation fills a row.
import { execFileSync } from 'node:child_process';
import { mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { docker } from '../e2e/fleet.ts';
import { RemoteFleet } from '../hosts/remote-fleet.ts';
import { PROTECTED } from '../protect.ts';
import { declareMounts, listKinds, MountTable } from './storage-table/mounts.ts';
import {
  backUp,
  createSubpaths,
  declareStack,
  expectPending,
  far,
  HELPER,
  IDLE,
  NAME,
  root,
  runCommand,
  runRequest,
  selectLines,
  UNGATED,
  useEngines,
} from './storage-table/operations.ts';

useEngines();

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
    await runCommand(fleet, 'apply', `${NAME}@far`, '--without-data', '--yes');
    await table.expectRow(app, 'fourth', await runCommand(fleet, 'get', `${NAME}@far`), 'all');
  });
});
