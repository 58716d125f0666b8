// A commit, takeover or heal never cuts a service off from its data silently.
import { mkdirSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it } from 'vitest';
import type { StackSummary } from '../../../src/app/stacks/status.ts';
import { Controller } from '../../../src/controller/controller.ts';
import type { SimEnvironment } from '../../sim/sim-environment.ts';
import { deployFleet, IMAGE } from '../reconcile/cross-stack-fleet.ts';

const FILE = 'shop/compose.yaml';
const declare = (fields: string) => ({ 'shop/stack.yaml': `apiVersion: windlass/v1\nkind: Stack\n${fields}\n` });
const mount = (volumes: string, service = 'db', fields = '') => ({
  [FILE]: `services:\n  ${service}: { ${IMAGE}, ${fields}volumes: [${volumes}] }\nvolumes: { one: {}, two: {} }\n`,
});
const inProject = (sim: SimEnvironment, path: string) => join(sim.dir, 'stacks/shop/tree/shop', path);

async function deployShop(files: Record<string, string>, folder = 'data') {
  const fleet = await deployFleet(files);
  const { sim, run } = fleet;
  mkdirSync(inProject(sim, folder), { recursive: true });
  writeFileSync(inProject(sim, `${folder}/orders`), '42');
  return {
    ...fleet,
    async listNamed(): Promise<string[]> {
      const [stack]: StackSummary[] = JSON.parse((await run('get -o json')).out);
      return (stack?.leftBehind ?? []).map(({ location }) =>
        location.kind === 'volume' ? location.name : location.path.replace(inProject(sim, ''), '.'),
      );
    },
    countEvents: () => sim.deps.store.events({ limit: 100 }).filter(({ reason }) => reason === 'VolumeLeft').length,
    /** Drops all that the state knows of the stack, and keeps its files. */
    forget() {
      sim.deps.state.clearStack('shop', 'purge');
      sim.crash();
    },
  };
}

describe('a commit that leaves data on disk, with onDataLeft: warn', () => {
  const deployWarning = (files: Record<string, string>) => deployShop({ ...files, ...declare('onDataLeft: warn') });

  it.each([
    ['another path', './data:/data', mount('./db:/data'), './data'],
    ['a subfolder', './data:/data', mount('./data/db:/data'), './data'],
    ['the parent folder', './data:/data', mount('.:/data'), './data'],
    ['a volume in place of a folder', './data:/data', mount('one:/data'), './data'],
    ['a mount over a part of the folder', '.:/app', mount('.:/app, one:/app/data'), './data'],
    ['a removed mount', './data:/data', mount(''), './data'],
    ['a renamed service and volume', 'one:/data', mount('two:/data', 'postgres'), 'shop_one'],
    ['a removed service', 'one:/data', mount('', 'web'), 'shop_one'],
  ])('is deployed and named: %s', async (_name, before, after, named) => {
    const { sim, run, converge, planStack, listNamed, countEvents, getReady } = await deployWarning(mount(before));
    sim.source.push(after);
    expect(await planStack('shop')).toMatchObject({
      warnings: [expect.stringContaining(named.replace('./', 'shop/'))],
    });
    await converge();
    await converge();
    expect([await listNamed(), countEvents(), getReady('shop')?.status]).toEqual([[named], 1, 'True']);
    expect((await run('stack acknowledge shop')).code).toBe(0);
    await converge();
    expect([await listNamed(), countEvents()]).toEqual([[], 1]);
  });

  it.each([
    ['a renamed service', './data:/data', mount('./data:/data', 'postgres')],
    [
      'another target that the service is told',
      './data:/data',
      mount('./data:/srv', 'db', 'environment: [DATA=/srv], '),
    ],
    ['an empty folder', './empty:/data', mount('./other:/data')],
    ['a folder from git', './conf:/conf', { ...mount('./etc:/conf'), 'shop/conf/a': null, 'shop/etc/a': '1' }],
    ['a read-only folder', './data:/data:ro', mount('')],
  ])('finds nothing for %s', async (_name, before, after) => {
    const files = { ...mount(before), ...declare('onDataLeft: refuse'), 'shop/conf/a': '1' };
    const { sim, converge, listNamed, countEvents } = await deployShop(files);
    sim.source.push(after);
    await converge();
    expect([await listNamed(), countEvents()]).toEqual([[], 0]);
  });

  it('is named although the mount was read-only in between, or the container is gone', async () => {
    const { sim, converge, listNamed } = await deployWarning(mount('./data:/data'));
    sim.source.push(mount('./data:/data:ro'));
    await converge();
    sim.world.remove('shop-db-1');
    sim.source.push(mount('./db:/data'));
    await converge();
    expect(await listNamed()).toEqual(['./data']);
  });

  it.each<[string, (sim: SimEnvironment) => unknown]>([
    ['gone', (sim) => rmSync(inProject(sim, 'data'), { recursive: true })],
    ['mounted again', (sim) => sim.source.push(mount('./data:/data'))],
  ])('is shown until it is %s', async (_name, end) => {
    const { sim, run, converge, listNamed } = await deployWarning(mount('./data:/data'));
    sim.source.push(mount('./db:/data'));
    await converge();
    for (const line of ['get', 'get shop']) expect((await run(line)).out).toContain(inProject(sim, 'data'));
    end(sim);
    await converge();
    expect(await listNamed()).toEqual([]);
  });

  it('shows the part in which two long paths differ', async () => {
    const folder = `./${'long/'.repeat(12)}`;
    const { sim, run } = await deployShop(mount(`${folder}old:/data`));
    sim.source.push(mount(`${folder}new:/data`));
    expect((await run('plan')).out).toContain('volumes.0.source: …/old → …/new');
  });

  it('is named before the first container changes', async () => {
    const { sim, run, listNamed } = await deployWarning(mount('./data:/data'));
    sim.source.push(mount('./db:/data'));
    sim.world.failNext('up');
    expect([(await run('apply --yes')).code, await listNamed()]).toEqual([1, ['./data']]);
  });
});

describe('onDataLeft: refuse', () => {
  const refusing = { ...mount('./data:/data'), ...declare('onDataLeft: refuse') };

  it.each<[string, (sim: SimEnvironment) => unknown, string, string[]]>([
    ['--without-data', () => {}, 'apply shop --without-data --yes', ['./data']],
    ['another setting', (sim) => sim.source.push(declare('onDataLeft: warn')), 'apply --yes', ['./data']],
    ['moving the data', (sim) => renameSync(inProject(sim, 'data'), inProject(sim, 'db')), 'apply --yes', []],
  ])('changes nothing until %s', async (_name, prepare, line, named) => {
    const { sim, run, planStack, listNamed } = await deployShop(refusing);
    sim.source.push(mount('./db:/data'));
    expect(await planStack('shop')).toMatchObject({ code: 'DATA_LEFT_BEHIND' });
    sim.world.clearCalls();
    expect([(await run('apply --yes')).code, sim.world.mutatingCalls()]).toEqual([1, []]);
    prepare(sim);
    expect([(await run(line)).code, await listNamed()]).toEqual([0, named]);
  });

  it('lets a rollback through, and names what the newer version wrote', async () => {
    const { sim, run, listNamed, getReady } = await deployShop(refusing);
    sim.source.push(mount('one:/data'));
    await run('apply shop --without-data --yes');
    expect([(await run('rollback shop --yes')).code, await listNamed()]).toEqual([0, ['shop_one']]);
    await run('apply --yes');
    expect(getReady('shop')?.reason).toBe('RolledBack');
  });
});

it.each([
  ['a folder', './data:/data', './db:/data'],
  ['a volume', 'one:/data', 'two:/data'],
  ['a mount', 'one:/data', ''],
])('does not let a controller without state give up %s', async (_name, before, after) => {
  const { sim, run, planStack, forget, listNamed } = await deployShop(mount(before));
  forget();
  sim.source.push(mount(after));
  expect(await planStack('shop')).toMatchObject({ code: 'DATA_NOT_ADOPTED' });
  expect((await run('apply shop --without-data --yes')).code).toBe(0);
  expect(await listNamed()).toHaveLength(1);
});

it.each([
  ['in another clone', '/etc/komodo/stacks/fleet/shop', 'adopt: true', 'PROJECT_CONFLICT'],
  ['from a numbered folder', '/data/compose/7', 'adopt: true', 'PROJECT_CONFLICT'],
  ['without storage', '/srv/stateless/shop', 'adopt: true', undefined],
  ['from another folder', '/srv/blog', 'adopt: true', undefined],
  ['in another clone, without adopt', '/srv/fleet/shop', '', undefined],
])('tells whether a project that runs %s is the new stack', async (_name, folder, settings, code) => {
  const { sim, planStack } = await deployFleet({ 'site/compose.yaml': `services:\n  web: { ${IMAGE} }\n` });
  const compose = { project: 'live', service: 'db', 'config-hash': 'h', 'project.working_dir': folder };
  const labels = Object.fromEntries(
    Object.entries(compose).map(([key, value]) => [`com.docker.compose.${key}`, value]),
  );
  sim.world.addExternalContainer('live-db-1', { image: 'windlass-test/busybox:1', labels });
  const mounts = [{ kind: 'volume', name: 'live_one', source: '', destination: '/data' }];
  if (!folder.includes('stateless')) Object.assign(sim.world.container('live-db-1').spec, { mounts });
  sim.source.push({ ...mount('one:/data'), ...declare(settings) });
  expect(await planStack('shop')).toMatchObject(code ? { code } : { state: 'install' });
});

it('makes no more engine calls for a no-op plan and a resync than for a stack without storage', async () => {
  const listCalls = async (volumes: string, later: string): Promise<string[]> => {
    const { sim, run, converge } = await deployShop({ ...mount(volumes), ...declare('onDataLeft: warn') });
    sim.source.push(mount(later));
    await converge();
    sim.crash();
    sim.world.clearCalls();
    await run('plan');
    const controller = new Controller({ deps: sim.deps, pollMs: 1e9, intervalMs: 10_000, log: () => {} });
    await sim.run(controller.start());
    await sim.run(sim.clock.sleep(15_000));
    await sim.run(controller.stop());
    return sim.world.calls.map(({ method }) => method).sort();
  };
  const plain = await listCalls('', '');
  expect(plain).toContain('observe');
  expect(await listCalls('./data:/data, one:/db, /cache', './data:/data, one:/db, /cache')).toEqual(plain);
  expect(await listCalls('./data:/data, one:/db', './new:/data, two:/db')).toEqual(plain);
});
