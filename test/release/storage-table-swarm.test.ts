// Crosses every kind of mount with every operation on Swarm. One stack has all kinds, so one operation fills a row.
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { RemoteFleet } from '../hosts/remote-fleet.ts';
import { PROTECTED } from '../protect.ts';
import { declareMounts, listKinds, MountTable, SECRET } from './storage-table/mounts.ts';
import {
  ANONYMOUS,
  backUp,
  createSubpaths,
  declareStack,
  expectPending,
  far,
  IDLE,
  NAME,
  root,
  runCommand,
  runRequest,
  selectLines,
  swarm,
  tryCommand,
  UNGATED,
  useEngines,
} from './storage-table/operations.ts';

useEngines();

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
    expect(table.listNamed(selectLines(report.replaceAll('; ', '\n'), 'delete'))).toEqual(ANONYMOUS);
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
    await runCommand(fleet, 'apply', stack, '--without-data', '--yes');
    await table.expectRow(await inTask(), 'fifth', await runCommand(fleet, 'get', stack), 'all');
  });
});
