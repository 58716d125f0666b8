// Tests what the restore of a database server means for the other stacks that use it.
import { expect, it } from 'vitest';
import { backup } from '../../../src/operations/backup/backup.ts';
import { listInterruptedStacks, resumeInterruptedWork } from '../../../src/operations/lifecycle/resume-interrupted.ts';
import { listSharedServers } from '../../../src/operations/links/database-clients.ts';
import { executeRequestOperation } from '../../../src/operations/requests/request-operation.ts';
import { checkRequestStorage } from '../../../src/operations/requests/request-storage.ts';
import { readCurrentFleet } from '../../../src/operations/source/current-fleet.ts';
import { CrashingProcess, never, RestoreWorld } from '../../sim/restore-world.ts';
import { countTo, everyNth, sweep } from '../../sweep.ts';
import { execute, planWork, toRequest } from './partial-fixture.ts';
import { worlds } from './restore-fixture.ts';

const IMAGE = 'image: windlass-test/busybox:1';
const toDocument = (kind: string, fields: object): string =>
  JSON.stringify({ apiVersion: 'windlass/v1', kind, ...fields });
const toClient = (environment: string): string => `services: { app: { ${IMAGE}, environment: { ${environment} } } }
networks: { default: { external: true, name: shop_default } }`;

async function deployClients(others: Record<string, string> = {}, actions: object[] = [{ job: 'reset' }]) {
  const world = new RestoreWorld();
  worlds.push(world);
  const plugged = {
    'apps/server/app.yaml': toDocument('App', { name: 'server', version: '1', provides: { sql: { host: 'db' } } }),
    'apps/server/compose.yaml': `services:
  db: { ${IMAGE}, volumes: [rows:/rows] }
  web: { ${IMAGE}, volumes: [uploads:/uploads] }
volumes: { rows: {}, uploads: {} }`,
    'apps/login/app.yaml': toDocument('App', {
      name: 'login',
      version: '1',
      plugs: { database: { interface: 'sql' } },
      hooks: { post_restore: actions },
    }),
    'apps/login/compose.yaml': `services: { app: { ${IMAGE} } }`,
    'apps/login/reset.job.yaml': toDocument('Job', { service: 'app', script: 'true' }),
    'apps/login/fail.job.yaml': toDocument('Job', { service: 'app', script: 'exit 1' }),
    'stacks/shop.yaml': toDocument('Stack', { app: 'server' }),
    'stacks/sso.yaml': toDocument('Stack', { app: 'login', integrate: { database: 'shop' } }),
  };
  for (const files of [plugged, others]) {
    world.sim.source.push(files);
    expect([...((await world.sim.apply())?.failures.values() ?? [])].map(String)).toEqual([]);
  }
  for (const volume of ['shop_rows', 'shop_uploads']) world.data.set(volume, 'old');
  const { archive } = await world.sim.run(backup(world.ctx, 'shop', { signal: never }));
  return { world, request: { archive, safety: 'none' } };
}

const listHooks = (world: RestoreWorld) =>
  world.sim.deps.store.runs({ stack: 'sso' }).flatMap(({ hooks = [] }) => hooks);
const ONE_RUN = [{ phase: 'post_restore', outcome: 'succeeded' }];

async function recover({ ctx, sim }: RestoreWorld): Promise<void> {
  for (const stack of listInterruptedStacks(ctx))
    await sim.run(resumeInterruptedWork(ctx, stack, { signal: never, onResumed() {} }));
}

it('names the clients of a server that goes back, and runs the hooks of the plugged one', async () => {
  const { world, request } = await deployClients({
    'stacks/crm/compose.yaml': toClient(''),
    'stacks/crm/stack.yaml': toDocument('Stack', { dependsOn: ['shop'] }),
    'stacks/wiki/compose.yaml': toClient('PGHOST: db'),
    'stacks/proxy/compose.yaml': toClient('URL: "http://web"'),
  });
  const listNamed = async (fields: object) => {
    const storage = await world.sim.run(checkRequestStorage(world.ctx, toRequest({ ...request, ...fields }), never));
    return storage?.lines.join().match(/\b(?:crm|proxy|sso|wiki)\b/g) ?? [];
  };
  expect(await listNamed({})).toEqual(['crm', 'sso', 'wiki']);
  expect(await listNamed({ only: ['db'] })).toEqual(['crm', 'sso', 'wiki']);
  expect(await listNamed({ only: ['uploads'] })).toEqual([]);
  expect(await listNamed({ target: 'copy' })).toEqual([]);
  expect(listSharedServers(world.sim.deps, (await readCurrentFleet(world.ctx))?.fleet)).toEqual([
    { stack: 'shop', services: ['db'], clients: ['crm', 'proxy', 'sso', 'wiki'] },
  ]);

  await execute(world, await planWork(world, { ...request, only: ['uploads'] }));
  expect(listHooks(world)).toEqual([]);
  await execute(world, await planWork(world, { ...request, only: ['db'] }), 'r2');
  expect(listHooks(world)).toMatchObject(ONE_RUN);
  expect(listInterruptedStacks(world.ctx)).toEqual([]);
});

it('runs the hooks once the client is no longer locked, suspended or down', async () => {
  const { world, request } = await deployClients();
  const { store, clock } = world.sim.deps;
  store.acquire('stack/sso', 'another host', 3_600_000, clock.nowMs());
  await execute(world, await planWork(world, request));
  store.release('stack/sso', 'another host');
  store.putHold('sso', { kind: 'suspended', reason: '', sinceMs: 0, untilMs: 0, service: '' });
  await recover(world);
  store.deleteHold('sso', 'suspended', '');
  world.sim.world.crash('sso-app-1');
  await recover(world);
  expect(listHooks(world)).toEqual([]);

  await world.sim.run(world.sim.deps.engine.start('sso-app-1', never));
  await recover(world);
  await recover(world);
  expect(listHooks(world)).toMatchObject(ONE_RUN);
});

it('repeats no finished action after a shutdown, and reports a failed one once', async () => {
  const { world, request } = await deployClients({}, [{ job: 'reset' }, { sleep: '5s' }, { job: 'fail' }]);
  const shutdown = new AbortController();
  const note = (line: string) => void (line.includes('sleep') && shutdown.abort());
  const work = await planWork(world, request);
  await world.sim.run(executeRequestOperation(world.ctx, 'r1', work, { signal: shutdown.signal, note }));
  await recover(world);
  await recover(world);
  expect(listHooks(world)).toMatchObject([{ outcome: 'failed' }, { outcome: 'cancelled' }]);
  expect(world.process.callLog.filter((call) => call === 'oneShots.start')).toHaveLength(2);
  const events = world.sim.deps.store.events({ stack: 'sso' });
  expect(events.filter(({ reason }) => reason === 'HookIncomplete')).toHaveLength(1);
});

it('runs the hooks once, wherever the end of the request crashes', {
  tags: 'release-too',
  timeout: 300_000,
}, async () => {
  const start = async (process: CrashingProcess) => {
    const { world, request } = await deployClients();
    const work = await planWork(world, request);
    world.restart(process);
    await execute(world, work).catch(() => {});
    return { world, work };
  };
  const whole = new CrashingProcess();
  await start(whole);
  for (const remaining of sweep(countTo(28), everyNth(9))) {
    const crashing = new CrashingProcess(whole.calls - remaining, 'after');
    const { world, work } = await start(crashing);
    expect(crashing.hasCrashed).toBe(true);
    world.restart();
    await recover(world);
    await execute(world, work);
    await recover(world);
    expect(listHooks(world), `${remaining} calls before the end`).toMatchObject(ONE_RUN);
  }
});
