// Tests which databases of other stacks an update uses, and how it backs them up.
import { expect, it, onTestFinished, vi } from 'vitest';
import { App } from '../../../src/app/app.ts';
import { summarizeStacks } from '../../../src/app/stacks/status.ts';
import { Controller } from '../../../src/controller/controller.ts';
import { POSTGRES } from '../../../src/core/databases/postgres.ts';
import { Fault } from '../../../src/core/fault.ts';
import { findArchivesInUse } from '../../../src/operations/archive/archives-in-use.ts';
import { ArchiveCatalog } from '../../../src/operations/archive/catalog.ts';
import { backup } from '../../../src/operations/backup/backup.ts';
import { makeWay } from '../../../src/operations/guards/make-way.ts';
import { cancelRunningWork } from '../../../src/operations/jobs/running-work.ts';
import { runHooksOfClients } from '../../../src/operations/lifecycle/client-hooks.ts';
import { findDatabaseClients } from '../../../src/operations/links/database-uses.ts';
import { readCurrentFleet } from '../../../src/operations/source/current-fleet.ts';
import type { Payloads } from '../../../src/ports/payloads.ts';
import { createReasonFinder } from '../../../src/state/archive-reasons.ts';
import { QUIET_CALL } from '../../app/quiet-call.ts';
import { never, RestoreWorld } from '../../sim/restore-world.ts';
import { everyNth, sweep } from '../../sweep.ts';

const image = 'windlass-test/busybox:1';
const CALL = { ...QUIET_CALL, signal: never, stop: never, onPreview() {}, onItem() {}, async confirm() {} };
const SAFE = { safeUpdates: 'when-possible' };
const ACTION = { hooks: { pre_update: [{ backup: true, timeout: '20s' }] } };
const LIVE = { quiesce: { store: 'none' } };
const networks = { default: { external: true, name: 'db_default' } };

type Files = Record<string, string>;

const declare = (kind: string, fields: object): string =>
  JSON.stringify({ apiVersion: 'windlass/v1', kind, ...fields });

const toServer = (settings: object = LIVE, release = '1'): Files => ({
  'db/stack.yaml': declare('Stack', { backup: settings }),
  'db/compose.yaml': JSON.stringify({
    services: { store: { image: 'mongo:7', environment: { release }, volumes: ['rows:/rows'] } },
    volumes: { rows: {} },
  }),
});

const toClients = (names: readonly string[], settings: object = {}, release = '1'): Files =>
  Object.fromEntries(
    names.flatMap((name) => [
      [`${name}/stack.yaml`, declare('Stack', settings)],
      [
        `${name}/compose.yaml`,
        JSON.stringify({ services: { app: { image, environment: { DB_HOST: 'store', release } } }, networks }),
      ],
    ]),
  );

async function deployFleet(clients: Files, server = toServer()) {
  const world = new RestoreWorld();
  onTestFinished(() => world.dispose());
  const { sim } = world;
  for (const name of ['mongo:7', 'nocodb:1']) sim.world.addImage(name);
  const beforeRead = vi.fn(async (_signal: AbortSignal): Promise<void> => {});
  const payloads: Payloads = {
    ...sim.deps.payloads!,
    read(source, options) {
      const reading = sim.deps.payloads!.read(source, options);
      async function* stream(): AsyncGenerator<Uint8Array> {
        await beforeRead(options.signal);
        yield* reading.stream;
      }
      return { ...reading, stream: stream() };
    },
  };
  const deps = {
    ...sim.deps,
    payloads,
    nodePorts: new Map([['local', { ...sim.deps.nodePorts!.get('local')!, payloads }]]),
  };
  const app = new App(deps);
  const { store, state } = deps;
  let commit = '';
  const apply = async (files: Files, stacks: string[] = []) => {
    if (Object.keys(files).length > 0) commit = sim.source.push(files);
    await sim.run(app.deployments.apply({ stacks, prune: false }, CALL));
  };
  await apply(server);
  await apply(clients);
  world.data.set('db_rows', 'rows');
  await sim.run(backup(world.ctx, 'db', { signal: never }));
  return {
    sim,
    deps,
    apply,
    beforeRead,
    listArchives: () => [...state.archive.takenForClients.ids()],
    getDeploy: (stack: string) =>
      store.runs({ stack, operations: ['deploy'] }).find(({ revision }) => revision === commit),
    listWarnings: () => store.events({ limit: 100 }).filter(({ reason }) => reason === 'BackupSkipped'),
  };
}

it('counts only the services that name a real server on a shared network', async () => {
  const services = {
    api: { image, environment: { URL: 'mongodb://store/shop' } },
    cron: { image, command: ['run', '--host', 'store.db_default'], network_mode: 'service:front' },
    front: { image, environment: { TITLE: 'store' } },
    nocodb: { image: 'nocodb:1' },
    apart: { image, environment: { DB_HOST: 'store' }, networks: ['own'] },
  };
  const { sim } = await deployFleet({
    'shop/compose.yaml': JSON.stringify({ services, networks: { ...networks, own: {} } }),
    'proxy/stack.yaml': declare('Stack', { dependsOn: ['db', 'shop'] }),
    'proxy/compose.yaml': JSON.stringify({ services: { proxy: { image, command: 'http://nocodb' } }, networks }),
  });
  expect(await sim.run(findDatabaseClients(sim.ctx, 'db', never))).toEqual([
    { client: 'shop', services: ['api', 'cron'], provider: 'db', server: 'store', link: 'host' },
  ]);
  expect(await sim.run(findDatabaseClients(sim.ctx, 'shop', never))).toEqual([]);
});

it('reads a server once for each commit that updates five clients, and keeps its own archive', async () => {
  const names = ['a', 'b', 'c', 'd', 'e'];
  const fleet = await deployFleet(toClients(names), toServer({ ...LIVE, keep: { last: 1 } }));
  const { sim, deps } = fleet;
  await fleet.apply(toClients(names, ACTION, '2'));
  expect(fleet.beforeRead).toHaveBeenCalledTimes(1);
  const [first] = fleet.listArchives();

  const commit = sim.source.push(toClients(names, SAFE, '3'));
  const controller = new Controller({ deps, pollMs: 1_000, intervalMs: 1e9, log: () => {} });
  await sim.run(controller.start());
  while (names.some((name) => deps.store.applied(name)?.revision !== commit)) await sim.run(sim.clock.sleep(1_000));
  await sim.run(controller.stop());
  expect(fleet.beforeRead).toHaveBeenCalledTimes(2);
  expect(fleet.listWarnings()).toEqual([]);

  const catalog = new ArchiveCatalog(deps);
  const listReasons = async (stack: string) => (await catalog.list(stack)).map(({ reason }) => reason);
  expect((await listReasons('db')).toSorted()).toEqual(['client-update', 'client-update', 'manual']);
  expect((await catalog.list(names[0])).map(({ listed }) => listed)).toMatchObject([
    { reason: 'update' },
    { reason: 'update' },
  ]);
  // An earlier release left only the runs.
  for (const { listed } of await catalog.list(names[0])) {
    deps.state.archive.reasons.delete(listed.id);
    expect(createReasonFinder(deps)({ ...listed, ...{ reason: null } })).toBe('update');
  }
  const fleetSnapshot = (await readCurrentFleet(sim.ctx))!;
  const prune = async () => (await sim.run(catalog.prune(fleetSnapshot, 'db', true))).filter(({ isKept }) => !isKept);
  expect(await prune()).toEqual([]);
  // Without this, the week would count as a jump of the clock.
  deps.state.controller.watchedClock.delete();
  await sim.clock.advance(7 * 86_400_000);
  expect(await prune()).toMatchObject([{ id: first }]);
  expect(fleet.listArchives()).toHaveLength(1);
});

it('takes a new backup for a later apply of the same commit, also for a client without backups', {
  tags: 'release-only',
}, async () => {
  const fleet = await deployFleet({ ...toClients(['a', 'b']), 'fleet.yaml': declare('Fleet', { defaults: SAFE }) });
  await fleet.apply(toClients(['a', 'b'], {}, '2'), ['a']);
  await fleet.apply({}, ['b']);
  expect(fleet.listArchives()).toHaveLength(2);
});

it('changes a server and its clients in one apply', async () => {
  const fleet = await deployFleet(toClients(['a', 'z']));
  await fleet.apply({
    ...toServer(LIVE, '2'),
    ...toClients(['a'], SAFE, '2'),
    ...toClients(['z'], { ...ACTION, dependsOn: ['db'] }, '2'),
  });
  for (const stack of ['a', 'db', 'z']) expect(fleet.getDeploy(stack).outcome).toBe('succeeded');
  expect(fleet.listArchives()).toHaveLength(1);
  expect(fleet.listWarnings()).toEqual([]);
});

it('updates two stacks that use the databases of each other in one apply', { tags: 'release-only' }, async () => {
  const toPeer = (name: string, other: string, release: string): Files => ({
    [`${name}/stack.yaml`]: declare('Stack', { ...ACTION, backup: { quiesce: { [name]: 'none' } } }),
    [`${name}/compose.yaml`]: JSON.stringify({
      services: { [name]: { image: 'mongo:7', environment: { DB_HOST: other, release }, volumes: ['rows:/rows'] } },
      volumes: { rows: {} },
      networks,
    }),
  });
  const fleet = await deployFleet({ ...toPeer('a', 'b', '1'), ...toPeer('b', 'a', '1') });
  await fleet.apply({ ...toPeer('a', 'b', '2'), ...toPeer('b', 'a', '2') });
  expect(fleet.listArchives()).toHaveLength(2);
});

it.each(
  sweep(
    [
      { settings: {}, clients: ['a', 'b'] },
      { settings: { quiesce: { store: 'pause' } }, clients: ['a', 'b'] },
      { settings: { quiesce: { store: 'auto' } }, clients: ['a', 'b'] },
      { settings: { schedule: 'never' }, clients: ['a'] },
    ],
    everyNth(3),
  ),
)('leaves a server with $settings alone, and warns', async ({ settings, clients }) => {
  const fleet = await deployFleet(toClients(clients), toServer(settings));
  const before = structuredClone(fleet.sim.world.container('db-store-1'));
  await fleet.apply(toClients(['a'], SAFE, '2'));
  expect(fleet.getDeploy('a').outcome).toBe('succeeded');
  expect(fleet.sim.world.container('db-store-1')).toEqual(before);
  expect(fleet.listArchives()).toEqual([]);
  expect(fleet.listWarnings()).toMatchObject([{ stack: 'a', message: expect.stringMatching(/\d+[sm] old/) }]);
});

it.each(sweep([LIVE, {}], everyNth(2)))(
  'backs up a shared server with %j for the rehearsals of a new password',
  async (settings) => {
    const fleet = await deployFleet(toClients(['a', 'b']), toServer(settings));
    await fleet.apply(toClients(['a', 'b'], SAFE, 'mongodb://app:changed@store'));
    expect(fleet.getDeploy('a').outcome).toBe('succeeded');
    expect(fleet.getDeploy('b').outcome).toBe('succeeded');
    const [rehearsal] = fleet.deps.store.runs({ stack: 'a', operations: ['rehearsal'] });
    expect(rehearsal?.outcome).toBe('succeeded');
    expect(fleet.beforeRead).toHaveBeenCalled();
  },
);

it('stops a server that only the updated stack can reach, and names both archives if the update fails', async () => {
  const fleet = await deployFleet(
    { ...toClients(['a']), 'a/fail.job.yaml': declare('Job', { service: 'app', script: 'exit 1' }) },
    toServer({}),
  );
  await fleet.apply(toClients(['a'], { hooks: { ...ACTION.hooks, post_update: [{ job: 'fail' }] } }, '2'));
  await fleet.apply({});
  expect(fleet.listArchives()).toHaveLength(1);
  const [archive] = fleet.listArchives();
  expect(findArchivesInUse(fleet.deps).has(archive)).toBe(true);
  expect(fleet.getDeploy('a').message).toContain(
    `recover --stacks db,a --archive ${archive},${fleet.deps.store.attempt('a')?.backup}`,
  );
});

it('holds an update while the backup fails, but neither a fix nor a `backup` action', async () => {
  const fleet = await deployFleet(toClients(['held', 'fixed', 'hooked']));
  const { store } = fleet.deps;
  fleet.beforeRead.mockRejectedValue(new Fault('ARCHIVE_FAILED', 'cannot read'));
  fleet.sim.world.crash('fixed-app-1');
  await fleet.apply({ ...toClients(['held', 'fixed'], SAFE, '2'), ...toClients(['hooked'], ACTION, '2') });
  await fleet.apply({});
  expect(store.attempt('held')?.lastFault?.code).toBe('ARCHIVE_FAILED');
  expect(fleet.getDeploy('fixed').outcome).toBe('succeeded');
  expect(fleet.getDeploy('hooked').outcome).toBe('succeeded');
  expect(fleet.listWarnings()).toHaveLength(2);

  const outdated = store.attempt('held')?.backup;
  fleet.beforeRead.mockResolvedValue();
  await fleet.apply({});
  expect(fleet.getDeploy('held').outcome).toBe('succeeded');
  expect(fleet.listArchives()).toHaveLength(1);
  expect(fleet.deps.state.stack.lastBackups.get('held')?.archive).not.toBe(outdated);
});

it.each(
  sweep(
    [
      { holder: 'a', state: 'idle', isDown: false, release: '2', isSkipped: true },
      { holder: 'a', state: 'busy', isDown: true, release: '2', isSkipped: true },
      { holder: 'a pool', state: 'idle', isDown: false, release: '2', isSkipped: true },
      // A new password makes the rehearsal take a backup of its own.
      { holder: 'a', state: 'idle', isDown: false, release: 'mongodb://app:changed@store', isSkipped: true },
      { holder: 'a', state: 'busy', isDown: false, release: '2', isSkipped: false },
      { holder: 'b', state: 'idle', isDown: true, release: '2', isSkipped: false },
    ],
    everyNth(3),
  ),
)('waits only briefly for a lock that the update ends: %j', async ({ holder, state, isDown, release, isSkipped }) => {
  const fleet = await deployFleet(toClients(['a', 'b']));
  const { engine, clock } = fleet.deps;
  await fleet.apply({ 'db/stack.yaml': declare('Stack', { backup: LIVE, databases: { store: 'postgres' } }) });
  const observe = engine.observe.bind(engine);
  vi.spyOn(engine, 'observe').mockImplementation(async (options) => {
    const observed = await observe(options);
    const containers = observed.containers.map((one) => ({
      ...one,
      networks: one.networks.map((network) => ({
        ...network,
        ips: [one.project === holder ? '10.1.0.2' : '10.1.0.3'],
      })),
    }));
    return { ...observed, containers };
  });
  const releasedAtMs = clock.nowMs() + 120_000;
  vi.spyOn(engine, 'exec').mockImplementation(async (id, { command, stdout, signal }) => {
    const listsLocks = command[2]?.includes(POSTGRES.scripts.lockHolders);
    const isBlocked = !listsLocks && id === fleet.sim.world.container('db-store-1').id;
    if (isBlocked) await clock.sleep(Math.max(0, releasedAtMs - clock.nowMs()), signal).catch(() => {});
    stdout?.write(Buffer.from(listsLocks ? `10.1.0.2 ${state}\n.` : 'obstacle it is simulated\n.'));
    return { exitCode: 0, timedOut: false };
  });
  if (isDown) fleet.sim.world.crash('a-app-1');
  const before = structuredClone(fleet.sim.world.container('db-store-1'));
  await fleet.apply(toClients(['a'], SAFE, release));
  expect(fleet.getDeploy('a').outcome).toBe('succeeded');
  expect(clock.nowMs() < releasedAtMs).toBe(isSkipped);
  expect(fleet.listWarnings().some(({ message }) => message.includes('a lock'))).toBe(isSkipped);
  expect(fleet.sim.world.container('db-store-1')).toEqual(before);
});

it('gives the database up before a `backup` action times out', async () => {
  const fleet = await deployFleet(toClients(['a']));
  fleet.beforeRead.mockImplementation((signal) => fleet.sim.clock.sleep(60_000, signal));
  await fleet.apply(toClients(['a'], ACTION, '2'));
  expect(fleet.getDeploy('a').outcome).toBe('succeeded');
  expect(fleet.listWarnings()).toHaveLength(1);
});

it.each(
  sweep(
    [
      ['an operator', SAFE],
      ['a rollback', SAFE],
      ['a rollback', ACTION],
    ],
    everyNth(3),
  ),
)('lets %s of the client cancel the backup of its database: %j', async (name, settings) => {
  const { sim, deps, ...fleet } = await deployFleet(toClients(['a']));
  const reading = Promise.withResolvers<void>();
  fleet.beforeRead.mockImplementation((signal) => {
    reading.resolve();
    return sim.clock.sleep(10_000, signal);
  });
  const options = { signal: never, note() {} };
  const cancelling = reading.promise.then(async () => {
    if (name === 'an operator') await cancelRunningWork(sim.ctx, 'a', name, options);
    else await makeWay(deps, { stack: 'a', operation: 'revert', name, endsDeploys: true }, options);
  });
  const before = deps.store.applied('a');
  await fleet.apply(toClients(['a'], settings, '2'));
  await sim.run(cancelling);
  expect(deps.store.applied('a')).toEqual(before);
  expect(fleet.listArchives()).toEqual([]);
});

it('waits for a slow deploy of the server without failing', { tags: 'release-only' }, async () => {
  const { sim, deps, listArchives } = await deployFleet(toClients(['a']));
  const commit = sim.source.push({
    ...toClients(['a'], SAFE, '2'),
    ...toServer(LIVE, '2'),
    'db/stack.yaml': declare('Stack', { backup: LIVE, hooks: { post_update: [{ sleep: '140s' }] } }),
  });
  const controller = new Controller({ deps, pollMs: 1e9, intervalMs: 1e9, log: () => {} });
  await sim.run(controller.start());
  while (deps.store.applied('a')?.revision !== commit) await sim.run(sim.clock.sleep(5_000));
  await sim.run(controller.stop());
  expect(deps.store.runs({ outcome: 'failed' })).toEqual([]);
  expect(listArchives()).toHaveLength(1);
});

it('shows a failed restore hook of a client until the hook or a deploy succeeds', async () => {
  const hooks = { post_restore: [{ job: 'reset' }] };
  const { sim, deps, apply } = await deployFleet({
    ...toClients(['a'], { hooks }),
    'a/reset.job.yaml': declare('Job', { service: 'app', script: 'true' }),
  });
  const getReason = () => summarizeStacks(sim.ctx, ['a'])[0].conditions.find(({ type }) => type === 'Ready')?.reason;
  const runHooks = async () => {
    deps.state.stack.restoredProviders.put('a', {
      provider: 'db',
      sinceMs: sim.clock.nowMs(),
      results: {},
      outputs: {},
    });
    await sim.run(runHooksOfClients(sim.ctx, ['db'], { signal: never }));
  };
  deps.state.stack.failedClientHooks.put('a', { provider: 'db', atMs: 0 });
  await runHooks();
  expect(getReason()).toBe('Succeeded');

  await apply({ 'a/reset.job.yaml': declare('Job', { service: 'app', script: 'exit 1' }) });
  await runHooks();
  expect(getReason()).toBe('HookFailed');
  sim.world.crash('a-app-1');
  await apply(toClients(['b']));
  expect(getReason()).toBe('HookFailed');
  await apply(toClients(['a'], { hooks }, '2'));
  expect(getReason()).toBe('Succeeded');
});
