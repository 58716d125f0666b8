// The services that stop for a hook's migration or for a one-shot, and the version in which they return.
import { describe, expect, it } from 'vitest';
import { formatStackDiff } from '../../../src/core/plan/format.ts';
import type { EvaluatedStack } from '../../../src/operations/resolve/evaluated-stack.ts';
import { HookFleet } from '../../controller/hook-fleet.ts';
import { apply, CRASHES, DATA, listRunning, oneShot, render, server, trace, waitsFor } from './migration-fixture.ts';

const fleet = new HookFleet();
const START_FIRST = { deploy: { update_config: { order: 'start-first' } } };

describe('a service that a pre hook scales down', () => {
  const hooks = { pre_update: [{ scale: { app: 0 } }, { job: 'migrate' }] };
  const release = (version: number, app = {}, others = {}) => ({
    hooks,
    services: { app: server(version, app), ...others },
  });
  const SLOW = { jobs: { migrate: { script: 'sleep 8' } } };

  it.each([
    ['returns as the new version', release(2), undefined, '+app2'],
    ['returns as it was if the update leaves it alone', release(1, {}, { side: server(1) }), undefined, '+app1 +side1'],
    [
      'is restored if the job fails',
      { ...release(2), jobs: { migrate: { script: 'sleep 1; exit 1' } } },
      'HOOK_FAILED',
      '+app1',
    ],
    [
      'is restored if the deploy fails before replacing it',
      release(2, waitsFor('seed'), { seed: oneShot(2, 'sleep 1; exit 1') }),
      'ONE_SHOT_FAILED',
      '+seed2 -seed2 +app1',
    ],
    [
      'is restored if its start-first successor fails',
      release(2, { ...START_FIRST, ...CRASHES }),
      'SERVICE_CRASHED',
      '+app2 -app2 +app1',
    ],
    ['is not restored once it is replaced', release(2, CRASHES), 'SERVICE_CRASHED', '+app2 -app2'],
  ])('%s', async (_name, update, code, rest) => {
    await apply(fleet.sim, release(1));
    expect(await apply(fleet.sim, update, code)).toBe(`-app1 +migrate -migrate ${rest}`);
    expect(fleet.sim.deps.store.attempt('shop')?.stopped).toBeUndefined();
  });

  describe('with a drain command', () => {
    const DRAINED = { pre_stop: [{ command: ['true'] }], 'x-windlass': { drain: { command: ['true'] } } };
    const failing = (app: object) => ({ ...release(2, app), jobs: { migrate: { script: 'exit 1' } } });
    const getApp = () => fleet.sim.world.container('shop-app-1');

    it('is drained and runs `pre_stop` before the migration', async () => {
      await apply(fleet.sim, release(1, DRAINED));
      const { id } = getApp();
      fleet.sim.world.clearCalls();
      expect(await apply(fleet.sim, release(2, DRAINED))).toBe('-app1 +migrate -migrate +app2');
      const calls = fleet.sim.world.mutatingCalls().filter(({ target }) => target.includes(id));
      expect(calls.map(({ method }) => method)).toEqual(['rename', 'exec', 'exec', 'remove']);
    });

    it.each([
      ['', DRAINED],
      [' with the same anonymous volume', { ...DRAINED, volumes: ['/cache'] }],
    ])('returns after a failure in a new container%s', async (_name, app) => {
      await apply(fleet.sim, release(1, app));
      const before = structuredClone(getApp());
      expect(await apply(fleet.sim, failing(app), 'HOOK_FAILED')).toBe('-app1 +migrate -migrate +app1');
      expect(getApp().id).not.toBe(before.id);
      expect(getApp().mounts).toEqual(before.mounts);
    });
  });

  it('returns in the old version if the hook asks for that', async () => {
    await apply(fleet.sim, release(1));
    const back = { pre_update: [...hooks.pre_update, { scale: { app: 'ref+hook://previous' } }] };
    expect(await apply(fleet.sim, { ...release(2), hooks: back })).toBe('-app1 +migrate -migrate +app1 -app1 +app2');
  });

  it.each([
    ['stays stopped for', release(3), '+migrate -migrate +app3'],
    ['is started by a revert in', release(1), '+app1'],
    [
      'is started for the `exec` of',
      { ...release(3), hooks: { pre_update: [{ exec: { service: 'app', command: 'true' } }] } },
      '+app1 -app1 +app3',
    ],
    [
      'does not wait for the window of',
      { ...release(3), settings: { windows: [{ allow: '0 0 29 2 *', duration: '1m' }] } },
      '+app1',
    ],
  ])('%s a commit that arrives during the migration', async (_name, newer, rest) => {
    await fleet.deploy(render(release(1)));
    const read = trace(fleet.sim);
    fleet.sim.source.push(render({ ...release(2), jobs: { migrate: { script: 'sleep 4' } } }));
    await fleet.until(() => read().includes('+migrate'));
    fleet.sim.source.push(render(newer));
    await fleet.pass(30_000);
    expect(read()).toBe(`-app1 +migrate -migrate ${rest}`);
  });

  it('stays stopped while the controller restarts, and the deploy resumes although its window has closed', async () => {
    await fleet.deploy(render(release(1)));
    const read = trace(fleet.sim);
    const windows = [
      { allow: `0 ${new Date(fleet.sim.clock.nowMs()).getUTCHours()} * * *`, duration: '2h', timezone: 'UTC' },
    ];
    fleet.sim.source.push(render({ ...release(2), ...SLOW, settings: { windows } }));
    await fleet.until(() => read().includes('+migrate'));
    await fleet.stop();
    await fleet.pass(3 * 3_600_000);
    expect(listRunning(fleet.sim)).toEqual([]);
    await fleet.start();
    await fleet.until(() => fleet.sim.deps.store.attempt('shop') === null);
    expect(read()).toBe('-app1 +migrate -migrate +app2');
  });
});

describe('a service that waits for a one-shot', () => {
  const install = (db: object = DATA) => apply(fleet.sim, { services: { db: server(1, db) } });
  const update = (db: object = DATA, upgrade: object = DATA, script = 'sleep 1') => ({
    services: { db: server(2, { ...waitsFor('upgrade'), ...db }), upgrade: oneShot(2, script, upgrade) },
  });
  const DRAINS = { ...DATA, 'x-windlass': { drain: { command: ['true'] } } };

  it.each([
    ['its volume', DATA, DATA],
    ['its volume read-only', DATA, { volumes: ['data:/old:ro'] }],
    ['a folder above its own', { volumes: ['./pg/16:/data'] }, { volumes: ['./pg:/pg'] }],
    ['a folder within its own', { volumes: ['./pg:/data'] }, { volumes: ['./pg/16:/pg'] }],
    ['its volume, with a drain command', DRAINS, DATA],
  ])('stops first if that mounts %s', async (_what, db, upgrade) => {
    await install(db);
    expect(await apply(fleet.sim, update(db, upgrade))).toBe('-db1 +upgrade2 -upgrade2 +db2');
  });

  it('stops first if only its old version has the storage', async () => {
    await install();
    const moved = update({ volumes: ['other:/data'] }, { volumes: ['data:/old:ro', 'other:/new'] });
    expect(await apply(fleet.sim, { ...moved, settings: { onDataLeft: 'warn' } })).toBe(
      '-db1 +upgrade2 -upgrade2 +db2',
    );
  });

  it('stops first if it waits indirectly, but not for an earlier one-shot', async () => {
    await install();
    const { services } = update({ ...DATA, ...waitsFor('check') }, { ...DATA, ...waitsFor('dump') });
    const others = { dump: oneShot(2, 'sleep 1'), check: oneShot(2, 'sleep 1', waitsFor('upgrade')) };
    expect(await apply(fleet.sim, { services: { ...services, ...others } })).toBe(
      '+dump2 -dump2 -db1 +upgrade2 -upgrade2 +check2 -check2 +db2',
    );
  });

  it('stops first if it is renamed, and starts again if the one-shot fails', async () => {
    await apply(fleet.sim, update());
    const services = {
      pg: server(3, { ...DATA, ...waitsFor('upgrade') }),
      upgrade: oneShot(3, 'sleep 1; exit 1', DATA),
    };
    expect(await apply(fleet.sim, { services }, 'ONE_SHOT_FAILED')).toBe('-db2 +upgrade3 -upgrade3 +db2');
  });

  it('stops with the replicas that the commit drops', async () => {
    await install({ ...DATA, scale: 2 });
    expect(await apply(fleet.sim, update())).toBe('-db1 -db1 +upgrade2 -upgrade2 +db2');
  });

  it.each([
    ['has other storage', { volumes: ['other:/data'] }],
    ['only reads the storage', { volumes: ['data:/data:ro'] }],
    ['is updated start-first', { ...DATA, ...START_FIRST }],
    ['opts out', { ...DATA, 'x-windlass': { stopForOneShots: false } }],
  ])('keeps running if it %s', async (_why, db) => {
    await install(db);
    expect(await apply(fleet.sim, update(db))).toMatch(/^\+upgrade2 -upgrade2 /);
  });

  it('keeps running if it is not replaced', async () => {
    await apply(fleet.sim, update());
    expect(await apply(fleet.sim, update(DATA, DATA, 'sleep 2'))).toBe('+upgrade2 -upgrade2');
  });

  it.each([[DATA], [DRAINS]])('starts again if the one-shot fails (%#)', async (db) => {
    await install(db);
    expect(await apply(fleet.sim, update(db, DATA, 'sleep 1; exit 1'), 'ONE_SHOT_FAILED')).toBe(
      '-db1 +upgrade2 -upgrade2 +db1',
    );
  });

  it('starts again, alone, after a one-shot that its restart policy repeats', async () => {
    await install();
    fleet.sim.source.push(render(update(DATA, { ...DATA, restart: 'on-failure' }, 'sleep 1; exit 1')));
    const read = trace(fleet.sim);
    expect((await fleet.sim.apply())?.failures.get('shop')?.code).toBe('ONE_SHOT_FAILED');
    await fleet.pass(120_000);
    expect(read()).toMatch(/-upgrade2 \+db1$/);
  });

  it('is neither restored nor healed while the one-shot outlasts the deploy', async () => {
    await fleet.deploy(render({ services: { db: server(1, DATA) } }));
    const read = trace(fleet.sim);
    fleet.sim.source.push(render(update(DATA, DATA, 'sleep 20')));
    await fleet.until(() => read().includes('+upgrade'));
    await fleet.pass(3_000);
    fleet.sim.world.failNext('observe');
    await fleet.until(() => read().includes('+db'));
    expect(fleet.runs()).toContain('deploy failed: ');
    expect(read()).toBe('-db1 +upgrade2 -upgrade2 +db2');
  });

  it('is not recreated for opting out', async () => {
    await install();
    expect(await install({ ...DATA, 'x-windlass': { stopForOneShots: false } })).toBe('');
  });

  it('has its stop in the plan', async () => {
    await install();
    fleet.sim.source.push(render(update()));
    const { diff } = (await fleet.sim.evaluate())[0] as EvaluatedStack;
    expect(diff.changes.find(({ service }) => service === 'db')?.stopsBefore).toEqual(['upgrade']);
    expect(formatStackDiff(diff).join('\n')).toContain('recreate db (shop-db-1), stopped before upgrade runs');
  });
});
