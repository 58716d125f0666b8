// Tests on the simulator what `backup --all`, a drill, a rollback, a purge and `doctor` tell the operator.
import { afterEach, beforeEach, expect, it } from 'vitest';
import { App } from '../../../src/app/app.ts';
import { checkProgram } from '../../../src/app/system/doctor/program-check.ts';
import type { Dependencies } from '../../../src/operations/dependencies.ts';
import { withLeases } from '../../../src/operations/guards/with-leases.ts';
import { describePurgeRemains } from '../../../src/operations/requests/purge-remains.ts';
import { QUIET_CALL } from '../../app/quiet-call.ts';
import { never, RestoreWorld } from '../../sim/restore-world.ts';
import { windlass } from '../fake-terminal.ts';

const HEADER = 'apiVersion: windlass/v1\nkind: Stack\n';
let world: RestoreWorld;
const run = (line: string) => windlass(world.sim, line.split(' '));
const declare = (stack: string, version = 1, mounts = '"data:/data"') => ({
  [`${stack}/compose.yaml`]: `services: { web: { image: "windlass-test/busybox:${version}", volumes: [${mounts}] } }\nvolumes: { data: {}, cache: {} }\n`,
});

async function deploy(files: Record<string, string | null>): Promise<string> {
  const commit = world.sim.source.push(files);
  expect(await run('apply --yes')).toMatchObject({ code: 0 });
  return commit;
}

beforeEach(() => {
  world = new RestoreWorld();
});
afterEach(() => world.dispose());

it('backs up all stacks, goes on after a failure, and names the one that has opted out', async () => {
  expect((await run('backup --all')).err).toContain('NOT_FOUND');
  await deploy({
    ...declare('blog'),
    ...declare('media'),
    ...declare('shop'),
    'media/stack.yaml': `${HEADER}backup: { schedule: never }\n`,
  });
  expect(await run('backup --all')).toMatchObject({
    code: 0,
    out: expect.stringMatching(/^blog: archive .*\nshop: archive .*\n$/),
  });
  await deploy({
    'blog/stack.yaml': `${HEADER}hooks: { pre_backup: [{ exec: { service: web, command: "false" } }] }\n`,
  });
  const { code, out } = await run('backup --all -o json');
  expect(code).toBe(1);
  expect(JSON.parse(out)).toMatchObject({
    archives: [{ stack: 'shop' }],
    failures: [{ stack: 'blog', code: 'HOOK_FAILED' }],
    skipped: [{ stack: 'media' }],
  });
  expect((await run('backup shop --all')).code).toBe(3);
});

it('prints one line for a drill that passes, and its steps with --verbose', async () => {
  await deploy(declare('shop'));
  const archive = (await run('backup shop')).out.trim();
  expect(await run('backups drill shop')).toEqual({
    code: 0,
    out: expect.stringContaining(`${archive}: verified`),
    err: '',
  });
  expect((await run('backups drill shop --verbose')).err).toContain('restoring shop as shop-drill');
});

it.each([
  ['create', 'shop'],
  ['drill', '@drill'],
] as const)('lets `%s` wait for the work that holds %s, as setup does', async (method, lease) => {
  await deploy(declare('shop'));
  await run('backup shop');
  const { sim } = world;
  const [started, ended] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
  const other = withLeases(sim.deps, [lease], { signal: never, exclusive: true }, () => {
    started.resolve();
    return ended.promise;
  });
  await sim.run(started.promise);
  const { backups } = new App(sim.deps);
  await expect(sim.run<unknown>(backups[method]({ stack: 'shop' }, QUIET_CALL))).rejects.toMatchObject({
    code: 'LOCK_HELD',
  });
  const waiting = backups[method]({ stack: 'shop', waits: true }, { ...QUIET_CALL, note: () => ended.resolve() });
  expect(await sim.run<unknown>(waiting)).toHaveProperty('archive');
  await other;
});

it('names the commit that changed the stack in a rollback, and keeps the deployed one in JSON', async () => {
  const change = world.sim.source.push(declare('shop'));
  const unrelated = await deploy(declare('blog'));
  await deploy(declare('shop', 2));
  const { out, err } = await run('rollback shop --yes -o json');
  expect(err).toContain(`back to ${change.slice(0, 12)}`);
  expect(err).toContain(`is back at ${change.slice(0, 12)}`);
  expect(JSON.parse(out).to).toBe(unrelated);
});

it('names the folders, volumes and archives that a purge leaves', async () => {
  await deploy({
    ...declare('blog'),
    ...declare('shop', 1, '"data:/data", "cache:/cache", "/srv/wlt-up:/up", "/srv/wlt-ro:/ro:ro"'),
  });
  await run('backup shop');
  await deploy({ 'shop/compose.yaml': null });
  const plan = { stack: 'shop', volumes: [{ name: 'shop_data', createdAt: '' }] };
  expect(await world.sim.run(describePurgeRemains(world.ctx, plan))).toBe(
    'not deleted: /srv/wlt-up, volume shop_cache and the archives (`windlass backups list shop`)',
  );
});

it.each([
  [{}, -2, 1],
  [{ version: '0.9.0' }, -2, 1],
  [{ version: '0.10.0' }, -2, 0],
  [{ version: '0.10.0' }, 0, 1],
  [{ version: '0.10.0' }, 1, 0],
  [{ version: '0.11.0' }, 0, 0],
])('compares a controller %j with 0.10.0, installed at %i ms: %i warnings', (running, installedMs, count) => {
  const { deps } = world.sim;
  const nowMs = deps.clock.nowMs();
  deps.state.controller.heartbeat.put({ owner: 'other', sinceMs: nowMs - 1, ...running });
  const settings = { ...deps.settings, version: '0.10.0', hasEnded: () => false };
  const installation = { readInstalledAtMs: () => nowMs + installedMs };
  expect(checkProgram({ ...deps, settings, installation } as unknown as Dependencies)).toHaveLength(count);
});

it('reports a controller that does not take up a reconcile as busy, and keeps the reconcile queued', async () => {
  await deploy({ ...declare('blog'), ...declare('shop') });
  const { state, clock } = world.sim.deps;
  state.controller.heartbeat.put({ owner: 'other', sinceMs: clock.nowMs() });
  const { code, err } = await run('reconcile blog shop --timeout 1s');
  expect(code).toBe(1);
  expect(err).toContain('error[CONTROLLER_BUSY]');
  const queued = state.controller.pendingTriggers.list().map(({ stack }) => stack);
  expect(queued.sort()).toEqual(['blog', 'shop']);
});

it.each([
  ['catches up', 'controller'],
  ['exits', 'this process'],
])('with --wait, outlasts a busy controller that %s', async (end, by) => {
  await deploy(declare('shop'));
  const { state, clock } = world.sim.deps;
  const { heartbeat, pendingTriggers } = state.controller;
  heartbeat.put({ owner: 'other', sinceMs: clock.nowMs() });
  const controller = clock.sleep(40_000).then(() => {
    if (end === 'exits') heartbeat.delete();
    else for (const { id } of pendingTriggers.list()) pendingTriggers.delete(id);
  });
  const { code, out, err } = await run('reconcile shop --wait -o json');
  expect(code, err).toBe(0);
  expect(JSON.parse(out)).toMatchObject({ by });
  await controller;
});
