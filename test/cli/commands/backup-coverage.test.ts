// Tests that the commands show what is not protected: uncovered mounts, partial archives and missing backups.
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { checkBackups } from '../../../src/app/system/doctor/backup-check.ts';
import { Fault } from '../../../src/core/fault.ts';
import { isBackupDue, recordBackupFailure } from '../../../src/operations/backup/backup-schedule.ts';
import { findRequestOmissions } from '../../../src/operations/requests/request-omissions.ts';
import { RestoreWorld } from '../../sim/restore-world.ts';
import { windlass } from '../fake-terminal.ts';

const HOUR_MS = 3_600_000;

let world: RestoreWorld;
beforeEach(() => {
  world = new RestoreWorld();
});
afterEach(() => world.dispose());

async function deploy(mounts: readonly string[], backup: string) {
  const { sim } = world;
  const tip = sim.source.push({
    'shop/stack.yaml': `apiVersion: windlass/v1\nkind: Stack\ngroup: all\nbackup: ${backup}\n`,
    'shop/compose.yaml': `services: { web: { image: "windlass-test/busybox:1", volumes: ${JSON.stringify(mounts)} } }\nvolumes: { data: {}, cache: {} }\n`,
  });
  await sim.apply();
  return sim.ctx.reader.read(tip);
}

async function run(...args: string[]) {
  const { code, out } = await windlass(world.sim, [...args, '-o', 'json']);
  return { code, json: JSON.parse(out) };
}

describe('a stack with data in a host folder', () => {
  const deployWithHostFolder = (isExcluded = false) => {
    const folder = '/srv/wlt-appdata';
    const exclude = JSON.stringify(['cache', ...(isExcluded ? [folder] : [])]);
    return deploy(['data:/data', 'cache:/cache', `${folder}:/host`], `{ volumes: { exclude: ${exclude} } }`);
  };

  it('lists each mount with its status', async () => {
    await deployWithHostFolder();
    const { code, json } = await run('backups', 'coverage');
    expect([code, json.length, json[0].stack]).toEqual([1, 1, 'shop']);
    expect(json[0].mounts.toSorted((a: never, b: never) => (a['target'] < b['target'] ? -1 : 1))).toMatchObject([
      { target: '/cache', status: 'excluded' },
      { target: '/data', status: 'captured' },
      { target: '/host', status: 'uncovered', help: expect.any(String) },
    ]);
    expect((await windlass(world.sim, ['backups', 'coverage', 'shop'])).out).toMatch(/\/host +uncovered.*help: /s);
  });

  it('gets an archive that is partial everywhere, and is not verified by a drill', async () => {
    await deployWithHostFolder();
    const group = await run('backup', '--group', 'all');
    expect(group).toMatchObject({ code: 1, json: { partial: true, members: [{ partial: true }] } });
    const { archive } = group.json.members[0];
    expect(await run('backups', 'drill', 'shop')).toMatchObject({ code: 1, json: { archive, outcome: 'partial' } });
    expect((await run('backups', 'list')).json).toMatchObject(Array(2).fill({ partial: true, verifiedAtMs: null }));
    for (const id of [archive, group.json.archive]) expect((await run('backups', 'show', id)).json.partial).toBe(true);
    expect((await windlass(world.sim, ['backups', 'list'])).out).toContain('backup,partial');
    expect((await run('get')).json).toMatchObject([{ backup: { state: 'partial' } }]);
    expect(await checkBackups(world.ctx)).toMatchObject([{ ok: true, warning: true }]);
    const common = { apiVersion: 'windlass/v1', reason: 'test', expires: '2030-01-01T00:00:00Z' } as const;
    for (const request of [
      { ...common, kind: 'Restore' as const, stack: 'shop', archive },
      { ...common, kind: 'Recover' as const, stacks: ['shop'], archive: group.json.archive },
    ])
      expect((await findRequestOmissions(world.sim.deps, request)).partial).toEqual([
        { stack: 'shop', archive, uncovered: [expect.stringContaining('appdata')] },
      ]);
  });

  it('is complete once the folder is excluded on purpose', async () => {
    await deployWithHostFolder(true);
    expect((await run('backups', 'coverage')).code).toBe(0);
    expect((await run('backup', 'shop')).json).not.toHaveProperty('partial');
    expect(await run('backups', 'drill', 'shop')).toMatchObject({ code: 0, json: { outcome: 'verified' } });
  });
});

describe('a scheduled backup', () => {
  const deployHourly = () => deploy(['data:/data', 'cache:/cache'], '{ schedule: "0 * * * *" }');
  const readHealth = async () => [
    (await run('get')).json[0].backup?.state,
    (await run('get', 'shop')).json.backup?.state,
    (await checkBackups(world.ctx)).map(({ ok }) => ok),
  ];

  it('is overdue after its grace period, until a backup succeeds', async () => {
    await isBackupDue(world.ctx, await deployHourly(), 'shop');
    await world.sim.clock.advance(1.5 * HOUR_MS);
    expect(await readHealth()).toEqual(['pending', 'pending', [true]]);
    await world.sim.clock.advance(HOUR_MS);
    expect(await readHealth()).toEqual(['overdue', 'overdue', [false]]);
    expect((await windlass(world.sim, ['get'])).out).toMatch(/BACKUP.*\nshop .* overdue/);
    await run('backup', 'shop');
    expect(await readHealth()).toEqual(['ok', 'ok', [true]]);
  });

  it.each(['{}', '{ schedule: "0 0 1 1 *" }'])('has missed no run from before it replaced %s', async (before) => {
    await isBackupDue(world.ctx, await deploy(['data:/data', 'cache:/cache'], before), 'shop');
    await run('backup', 'shop');
    await world.sim.clock.advance(5 * HOUR_MS);
    expect(await isBackupDue(world.ctx, await deployHourly(), 'shop')).toBe(true);
    expect(await readHealth()).toEqual(['ok', 'ok', [true]]);
    await world.sim.clock.advance(2.5 * HOUR_MS);
    expect(await readHealth()).toEqual(['overdue', 'overdue', [false]]);
  });

  it('is overdue for doctor even if no controller has ever run', async () => {
    await deployHourly();
    await world.sim.clock.advance(3 * HOUR_MS);
    expect(await checkBackups(world.ctx)).toMatchObject([{ ok: false, says: expect.stringContaining('shop') }]);
  });

  it('is failing until a backup succeeds', async () => {
    await isBackupDue(world.ctx, await deployHourly(), 'shop');
    recordBackupFailure(world.ctx, 'shop', new Fault('PAYLOAD_FAILED', 'permission denied'));
    expect(await readHealth()).toEqual(['failing', 'failing', [false]]);
    await run('backup', 'shop');
    expect(await readHealth()).toEqual(['ok', 'ok', [true]]);
  });
});
