// What a deploy brings up for the jobs of its pre phase, and what it must leave alone.
import { describe, expect, it } from 'vitest';
import { HookFleet } from '../../controller/hook-fleet.ts';
import { apply, CRASHES, DATA, listRunning, oneShot, render, server, trace, waitsFor } from './migration-fixture.ts';

const fleet = new HookFleet();
const MIGRATE = [{ job: 'migrate' }];
const hooks = { pre_install: MIGRATE, pre_update: MIGRATE };
const app = (version: number, more = {}) => server(version, { depends_on: ['db'], healthcheck: undefined, ...more });
const release = (version: number, db = {}) => ({ hooks, services: { app: app(version), db: server(version, db) } });
const stop = (service: string) =>
  fleet.sim.run(fleet.sim.deps.engine.stop(fleet.container(service)!.id, new AbortController().signal));

describe('a dependency is brought up', () => {
  it('for the first install, and is healthy when the job starts', async () => {
    let health: string | undefined;
    fleet.sim.world.engine.listeners.add(() => {
      if (listRunning(fleet.sim).includes('migrate')) health ??= fleet.container('db')?.health;
    });
    expect(await apply(fleet.sim, release(1))).toBe('+db1 +migrate -migrate +app1');
    expect(health).toBe('healthy');
  });

  it.each([['no'], ['always']])('as the fix defines it, with restart: %s', async (restart) => {
    await apply(fleet.sim, release(1));
    await apply(fleet.sim, release(2, { ...CRASHES, restart }), 'SERVICE_CRASHED');
    expect(await apply(fleet.sim, release(3))).toContain('+db3 +migrate');
    expect(listRunning(fleet.sim)).toEqual(['app3', 'db3']);
  });

  it('if it was only stopped, which does not turn a revert into a rollback', async () => {
    await apply(fleet.sim, release(1));
    await stop('db');
    const failing = {
      hooks,
      services: { app: app(2), db: server(1) },
      jobs: { migrate: { script: 'sleep 1; exit 1' } },
    };
    expect(await apply(fleet.sim, failing, 'HOOK_FAILED')).toBe('+db1 +migrate -migrate');
    expect(fleet.sim.deps.store.attempt('shop')?.changedBy).toBeUndefined();
  });

  it('behind a one-shot, which itself waits', async () => {
    const services = {
      app: server(1, waitsFor('seed')),
      seed: oneShot(1, 'sleep 1', { depends_on: ['db'] }),
      db: server(1),
    };
    expect(await apply(fleet.sim, { hooks, services })).toBe('+db1 +migrate -migrate +seed1 -seed1 +app1');
  });

  it('for a service whose profile is not enabled', async () => {
    const services = { app: app(1, { profiles: ['tools'] }), db: server(1) };
    expect(await apply(fleet.sim, { hooks, services })).toBe('+db1 +migrate -migrate');
  });

  it.each([
    ['data', DATA],
    ['port', { ports: ['5432:80'] }],
    ['container name', { container_name: 'database' }],
  ])('after the predecessor that has its %s', async (_what, shared) => {
    await apply(fleet.sim, release(1, shared));
    const services = { app: app(2, { depends_on: ['pg'] }), pg: server(2, shared) };
    expect(await apply(fleet.sim, { hooks, services })).toBe('-db1 +pg2 +migrate -migrate -app1 +app2');
  });

  it('once the job that prepares its files has run', async () => {
    const prepared = { hooks: { pre_install: [{ job: 'prepare' }, ...MIGRATE] }, jobs: { prepare: DATA } };
    expect(await apply(fleet.sim, { ...release(1, DATA), ...prepared })).toBe(
      '+prepare -prepare +db1 +migrate -migrate +app1',
    );
  });

  it.each([
    ['reads its files', 'data:/data:ro', 'data:/data'],
    ['shares its socket', 'data:/socket', 'data:/var/run/postgresql'],
  ])('for a job that only %s', async (_what, own, theirs) => {
    const services = { app: app(1, { volumes: [own] }), db: server(1, { volumes: [theirs] }) };
    expect(await apply(fleet.sim, { hooks, services })).toBe('+db1 +migrate -migrate +app1');
  });

  it('only after the backup', async () => {
    await apply(fleet.sim, release(1));
    await stop('db');
    let duringBackup: string[] = [];
    fleet.sim.ctx.createArchive = async () => {
      duringBackup = listRunning(fleet.sim);
    };
    const backedUp = { hooks: { pre_update: [{ job: 'check' }, { backup: true }, ...MIGRATE] }, jobs: { check: {} } };
    expect(await apply(fleet.sim, { ...release(2), ...backedUp })).toContain('+check -check +db2 +migrate');
    expect(duringBackup).toEqual(['app1']);
  });
});

describe('a dependency is left alone', () => {
  it('if it works', async () => {
    await apply(fleet.sim, release(1));
    expect(await apply(fleet.sim, release(2))).toMatch(/^\+migrate -migrate /);
  });

  it('if the phase has scaled it down', async () => {
    await apply(fleet.sim, release(1));
    const offline = { pre_update: [{ scale: { db: 0 } }, ...MIGRATE] };
    expect(await apply(fleet.sim, { ...release(2), hooks: offline })).toMatch(/^-db1 \+migrate -migrate /);
  });

  it('if an earlier job has stopped it', async () => {
    await fleet.deploy(render(release(1)));
    const read = trace(fleet.sim);
    const offline = { hooks: { pre_update: [{ job: 'halt' }, ...MIGRATE] }, jobs: { halt: { script: 'sleep 20' } } };
    fleet.sim.source.push(render({ ...release(2), ...offline }));
    await fleet.until(() => read().includes('+halt'));
    await stop('db');
    await fleet.until(() => read().includes('+db2'));
    expect(read()).toContain('+halt -db1 -halt +migrate -migrate');
  });

  it.each([
    ['the job opts out', { ...release(1), jobs: { migrate: { start_dependencies: false } } }],
    ['the job inherits its volume', { hooks, services: { app: app(1, DATA), db: server(1, DATA) } }],
    [
      'the job writes a folder above its own',
      { ...release(1, { volumes: ['./gen/db:/conf'] }), jobs: { migrate: { volumes: ['./gen:/gen'] } } },
    ],
    [
      'it waits for a one-shot',
      { hooks, services: { app: app(1), db: server(1, waitsFor('init')), init: oneShot(1, 'true') } },
    ],
  ])('if %s', async (_why, files) => {
    expect(await apply(fleet.sim, files)).toMatch(/^\+migrate -migrate /);
  });
});

it('refuses `start_dependencies` in a job without a service', async () => {
  const migrate = { service: undefined, image: 'windlass-test/busybox:1', start_dependencies: false };
  fleet.sim.source.push(render({ ...release(1), jobs: { migrate } }));
  expect(await fleet.sim.evaluate()).toMatchObject([
    { kind: 'invalid', diagnostics: [{ help: 'remove `start_dependencies`' }] },
  ]);
});

describe('a dependency that fails', () => {
  it('keeps neither the job nor another dependency from running', async () => {
    const services = { app: app(1, { depends_on: ['cache', 'db'] }), cache: server(1, CRASHES), db: server(1) };
    expect(await apply(fleet.sim, { hooks, services }, 'SERVICE_CRASHED')).toMatch(/\+db1.*\+migrate/);
  });

  it('gets a new start after the job', async () => {
    const { world } = fleet.sim;
    world.setBehaviour('shop/db', { kind: 'unhealthy' });
    world.engine.listeners.add(() => {
      if (listRunning(fleet.sim).includes('migrate')) world.setBehaviour('shop/db', { kind: 'serve' });
    });
    expect(await apply(fleet.sim, release(1))).toBe('+db1 +migrate -migrate -db1 +db1 +app1');
  });

  it('to finish starting does not hold up its fix', async () => {
    fleet.sim.world.setBehaviour('shop/db', { kind: 'serve', readyMs: 1e8 });
    const read = trace(fleet.sim);
    fleet.sim.source.push(render(release(1)));
    await fleet.start();
    await fleet.until(() => read() === '+db1');
    fleet.sim.world.setBehaviour('shop/db', { kind: 'serve' });
    await fleet.deploy(render(release(2)));
    expect(read()).toBe('+db1 -db1 +db2 +migrate -migrate +app2');
  });
});

describe('a database without a healthcheck that the backup restarts', () => {
  const db = server(1, { healthcheck: undefined });
  const migrate = oneShot(2, 'exit 1', { depends_on: ['db'] });

  it.each([
    ['job', MIGRATE, { app: app(2), db }, 'HOOK_FAILED'],
    ['one-shot', [], { app: app(2, waitsFor('migrate')), migrate, db }, 'ONE_SHOT_FAILED'],
  ])('gets the settle time, and is no reason to repeat a failed %s', async (_kind, actions, services, code) => {
    const { clock, engine, settings, store } = fleet.sim.deps;
    await apply(fleet.sim, { services: { app: app(1), db } });
    let [restartedAtMs, migratedAtMs] = [0, 0];
    fleet.sim.ctx.createArchive = async (_stack, signal) => {
      await engine.restart(fleet.container('db')!.id, signal);
      restartedAtMs = clock.nowMs();
    };
    fleet.sim.world.engine.listeners.add(() => {
      if (listRunning(fleet.sim).some((name) => name.startsWith('migrate'))) migratedAtMs ||= clock.nowMs();
    });
    const backedUp = { pre_update: [{ backup: true }, ...actions] };
    await apply(fleet.sim, { services, hooks: backedUp, jobs: { migrate: { script: 'exit 1' } } }, code);
    expect(restartedAtMs).toBeGreaterThan(0);
    expect(migratedAtMs - restartedAtMs).toBeGreaterThanOrEqual(settings.settleMs - 100);
    expect(store.attempt('shop')?.unrepeatedHooks).toBeDefined();
  });
});
