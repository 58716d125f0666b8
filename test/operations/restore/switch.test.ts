// Tests on the simulator that a restore puts the data under its declared names, and that no container sees a mixture.
import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { afterEach, describe, expect, it } from 'vitest';
import { Controller } from '../../../src/controller/controller.ts';
import { Fault } from '../../../src/core/fault.ts';
import { backup } from '../../../src/operations/backup/backup.ts';
import { withLeases } from '../../../src/operations/guards/with-leases.ts';
import { planPurge } from '../../../src/operations/requests/purge.ts';
import { planRestore } from '../../../src/operations/restore/plan/plan-restore.ts';
import { restore, resumeRestore } from '../../../src/operations/restore/restore.ts';
import { RESTORE_GRACE_MS, removeExpiredData } from '../../../src/operations/restore/retained-data.ts';
import type { RestorePlan, RestoreRequest } from '../../../src/state/records/restore-plan.ts';
import { CrashingProcess, faultOf, never, RestoreWorld } from '../../sim/restore-world.ts';
import type { SimDataMover } from '../../sim/sim-data-mover.ts';

const SHOP = `services:
  web:
    image: windlass-test/busybox:1
    restart: always
    volumes: [data:/data, ./conf:/conf, ./conf/media:/media]
volumes:
  data: {}
`;
const READER = `services:
  app: { image: "windlass-test/busybox:1", restart: always, volumes: ["data:/data"] }
volumes:
  data: { external: true, name: shop_data }
`;
const OLD = ['damaged data', 'damaged conf', 'media'];
const NEW = ['archived data', 'archived conf', 'media'];

const worlds: RestoreWorld[] = [];
afterEach(() => {
  for (const world of worlds.splice(0)) world.dispose();
});

const folderFile = (world: RestoreWorld, folder: string): string =>
  join(world.sim.dir, 'stacks/shop/tree/stacks/shop', folder, 'content');
const readFile = (path: string): string => (existsSync(path) ? readFileSync(path, 'utf8') : '');
const readDeclared = (world: RestoreWorld) => [
  world.data.get('shop_data') ?? '',
  readFile(folderFile(world, 'conf')),
  readFile(folderFile(world, 'conf/media')),
];
const volumes = (world: RestoreWorld) => [...world.sim.world.engine.volumes.keys()].sort();
const listUsers = (world: RestoreWorld) =>
  [...world.sim.world.engine.containers.values()]
    .filter(({ spec }) => spec.mounts.some(({ name }) => name === 'shop_data'))
    .map(({ name, state, resources }) => `${name} ${state} ${resources.restart}`)
    .sort();
const RUNNING = ['by-hand running on-failure:3', 'reader-app-1 running always', 'shop-web-1 running always'];

function addUnmanaged(world: RestoreWorld, name: string, spec: { autoRemove?: true; volume?: string } = {}): void {
  const { engine } = world.sim.world;
  const web = world.sim.world.container('shop-web-1');
  const mounts = [{ kind: 'volume', name: spec.volume ?? 'shop_data', source: '', destination: '/data' }];
  const resources = { ...web.resources, restart: 'on-failure:3' };
  engine.start(engine.create({ ...web.spec, name, labels: {}, networks: [], mounts, resources, ...spec }));
}

async function apply(world: RestoreWorld, files: Record<string, string>): Promise<void> {
  world.sim.source.push(files);
  expect([...((await world.sim.apply())?.failures.values() ?? [])].map(String)).toEqual([]);
}

async function deployShop(method: SimDataMover['method'] = 'rename', { compose = SHOP, isShared = true } = {}) {
  const world = new RestoreWorld();
  worlds.push(world);
  world.mover.method = method;
  await apply(world, { 'stacks/shop/compose.yaml': compose });
  if (isShared) {
    await apply(world, { 'stacks/reader/compose.yaml': READER });
    addUnmanaged(world, 'by-hand');
  }
  const archive = await world.archive('shop', {
    volumes: { data: 'archived data' },
    folders: { 'stacks/shop/conf': 'archived conf' },
  });
  world.data.set('shop_data', 'damaged data');
  mkdirSync(dirname(folderFile(world, 'conf/media')), { recursive: true });
  writeFileSync(folderFile(world, 'conf'), 'damaged conf');
  writeFileSync(folderFile(world, 'conf/media'), 'media');
  return { world, archive };
}

type Request = Partial<RestoreRequest> & { archive: string };
const tryPlan = (world: RestoreWorld, request: Request) =>
  world.sim.run(planRestore(world.ctx, { stack: 'shop', safety: 'none', ...request }, never));
async function plan(world: RestoreWorld, request: Request): Promise<RestorePlan> {
  const result = await tryPlan(world, request);
  if (result.kind === 'wait') throw new Error(result.why);
  return result.plan;
}
const run = (world: RestoreWorld, planned: RestorePlan, id = 'r1') =>
  world.sim.run(restore(world.ctx, planned, { signal: never, backup: world.backup, id }));
const resume = (world: RestoreWorld) =>
  world.sim.run(resumeRestore(world.ctx, 'r1', { signal: never, backup: world.backup }));
const getRecord = (world: RestoreWorld) => world.sim.deps.state.request.restores.get('r1');
const failDeploy = (world: RestoreWorld) => world.sim.world.failNext('up', new Fault('COMPOSE_FAILED', 'no'), 1);

/** While the data is partial, a user must neither run nor be one that the engine starts when it boots. */
function expectNoUserOfMixture(world: RestoreWorld): void {
  const found = readDeclared(world).join();
  if (found === OLD.join() || found === NEW.join()) return;
  expect(listUsers(world).filter((user) => !/ (exited|created) no$/.test(user))).toEqual([]);
}

function expectEnd(world: RestoreWorld, phase: 'done' | 'failed'): void {
  expect(getRecord(world)?.phase).toBe(phase);
  expect(readDeclared(world)).toEqual(phase === 'done' ? NEW : OLD);
  expect(listUsers(world)).toEqual(RUNNING);
  expect(volumes(world)).toEqual(phase === 'done' ? ['shop_data', 'shop_data_before_g1'] : ['shop_data']);
  if (phase === 'done') expect(world.data.get('shop_data_before_g1')).toBe('damaged data');
  expect(world.sim.deps.state.request.switchLocks.list()).toEqual([]);
  expect(world.sim.deps.state.stack.generations.get('shop')).toBeNull();
}

/** Crashes a restore while the volume is restored and the folder is not. */
async function crashHalfway(world: RestoreWorld, archive: string): Promise<void> {
  const planned = await plan(world, { archive });
  world.restart();
  world.process.onMutation = (name) => {
    if (world.data.get('shop_data') === 'archived data' && name === 'payloads.clearData')
      world.process.crashBefore = name;
  };
  await expect(run(world, planned)).rejects.toThrow();
  world.restart();
  expect(readDeclared(world)).toEqual(['archived data', 'damaged conf', 'media']);
}

describe.each(['rename', 'copy', 'refused'] as const)('a switch on a host whose method is %s', (method) => {
  it('keeps the names, brings every user back and retains the old data for a week', async () => {
    const { world, archive } = await deployShop(method);
    const planned = await plan(world, { archive });
    world.process.onMutation = () => expectNoUserOfMixture(world);
    await run(world, planned);
    expectEnd(world, 'done');
    const retained = join(world.sim.dir, 'stacks/shop/retained/generation-1/stacks/shop/conf');
    expect(readFile(join(retained, 'content'))).toBe('damaged conf');
    expect(existsSync(join(world.sim.dir, 'stacks/shop/tree/.generation-1'))).toBe(false);
    expect(await removeExpiredData(world.ctx, never)).toEqual([]);
    await world.sim.clock.advance(RESTORE_GRACE_MS + 1);
    expect([...(await removeExpiredData(world.ctx, never))].sort()).toEqual([retained, 'shop_data_before_g1']);
    expect([volumes(world), existsSync(retained), readDeclared(world)]).toEqual([['shop_data'], false, NEW]);
  });

  it('puts the old data back if the deploy fails', async () => {
    const { world, archive } = await deployShop(method);
    const planned = await plan(world, { archive });
    world.process.onMutation = () => expectNoUserOfMixture(world);
    failDeploy(world);
    expect((await faultOf(run(world, planned))).code).toBe('COMPOSE_FAILED');
    expectEnd(world, 'failed');
  });

  it('discards what the restored version wrote if the deploy fails after starting it', async () => {
    const { world, archive } = await deployShop(method);
    const planned = await plan(world, { archive });
    world.process.onMutation = (name) => {
      if (name !== 'store.putApplied' || getRecord(world)?.phase !== 'switched') return;
      expect(listUsers(world)).toEqual(['by-hand exited no', 'reader-app-1 exited no', 'shop-web-1 running always']);
      world.data.set('shop_data', 'migrated');
      world.process.onMutation = (next) => {
        if (/^payloads\.(clear|rename|copy)Data$/.test(next)) expectNoUserOfMixture(world);
      };
      throw new Fault('COMPOSE_FAILED', 'no');
    };
    expect((await faultOf(run(world, planned))).code).toBe('COMPOSE_FAILED');
    expectEnd(world, 'failed');
  });
});

describe.each(['rename', 'copy'] as const)('a %s that is interrupted at every step', (method) => {
  /** Returns the numbers of the calls that the journal is in `phase` for, with a switch that has begun. */
  async function listCalls(phase: 'booted' | 'back'): Promise<readonly { at: number; name: string }[]> {
    const { world, archive } = await deployShop(method);
    const planned = await plan(world, { archive });
    world.restart();
    const calls: { at: number; name: string }[] = [];
    world.process.onMutation = (name) => {
      const record = getRecord(world);
      const isCounted = !record?.switch?.isUndone || /^(payloads|runtime)\./.test(name);
      if (record?.phase === phase && isCounted) calls.push({ at: world.process.calls, name });
    };
    if (phase === 'back') failDeploy(world);
    await run(world, planned).catch(() => {});
    expect(calls.map(({ name }) => name)).toContain(`payloads.${method}Data`);
    return calls;
  }

  it.each([
    ['switch', 'booted', 'done'],
    ['rollback', 'back', 'failed'],
  ] as const)('completes its %s after a crash', { timeout: 600_000 }, async (_, phase, end) => {
    for (const { at } of await listCalls(phase)) {
      const { world, archive } = await deployShop(method);
      const planned = await plan(world, { archive });
      world.restart(new CrashingProcess(at));
      if (phase === 'back') failDeploy(world);
      await expect(run(world, planned)).rejects.toThrow();
      world.restart();
      expectNoUserOfMixture(world);
      world.process.onMutation = () => expectNoUserOfMixture(world);
      await resume(world).catch((error: Fault) => expect([at, error.code]).toEqual([at, 'COMPOSE_FAILED']));
      expectEnd(world, end);
      worlds.pop()?.dispose();
    }
  });

  it('rolls back after an error', { timeout: 600_000 }, async () => {
    for (const { at } of await listCalls('booted')) {
      const { world, archive } = await deployShop(method);
      const planned = await plan(world, { archive });
      world.restart();
      world.process.onMutation = () => {
        expectNoUserOfMixture(world);
        if (world.process.calls === at) throw new Fault('PAYLOAD_NO_SPACE', 'the disk is full');
      };
      expect([at, (await faultOf(run(world, planned))).code]).toEqual([at, 'PAYLOAD_NO_SPACE']);
      expectEnd(world, 'failed');
      worlds.pop()?.dispose();
    }
  });
});

it('rolls back completely if the volume refuses all writes', async () => {
  const { world, archive } = await deployShop('copy');
  world.mover.readOnly.add('shop_data');
  expect((await faultOf(run(world, await plan(world, { archive })))).code).toBe('PAYLOAD_FAILED');
  expectEnd(world, 'failed');
});

it('is rolled back by the controller soon after an engine outage, with no heal in between', async () => {
  const { world, archive } = await deployShop();
  const planned = await plan(world, { archive });
  const controller = new Controller({ deps: world.sim.deps, pollMs: null, intervalMs: 1e9, log: () => {} });
  await world.sim.run(controller.start());
  try {
    world.process.onMutation = () => {
      if (world.data.get('shop_data') !== 'archived data') return;
      world.process.onMutation = () => expectNoUserOfMixture(world);
      world.sim.world.setReachable(false);
      throw new Fault('ENGINE_UNREACHABLE', 'the engine is restarting');
    };
    expect((await faultOf(run(world, planned))).code).toBe('RESTORE_FAILED');
    world.sim.world.setReachable(true);
    for (let second = 0; second < 120 && getRecord(world)?.phase === 'back'; second++)
      await world.sim.run(world.sim.clock.sleep(1_000));
    expectEnd(world, 'failed');
  } finally {
    await world.sim.run(controller.stop());
  }
});

describe('after a crash in the middle of a switch', () => {
  it('neither heals nor backs up nor newly deploys a stack that uses the data', async () => {
    const { world, archive } = await deployShop();
    await crashHalfway(world, archive);
    expect((await faultOf(withLeases(world.ctx.deps, ['reader'], { signal: never }, async () => {}))).code).toBe(
      'LOCK_HELD',
    );
    expect((await faultOf(backup(world.ctx, 'shop', { signal: never }))).code).toBe('LOCK_HELD');
    world.sim.source.push({ 'stacks/reader/compose.yaml': null, 'stacks/late/compose.yaml': READER });
    const outcome = await world.sim.apply();
    expect(outcome?.failures.get('late')?.code).toBe('LOCK_HELD');
    expectNoUserOfMixture(world);
  });

  it('rolls back if a user was started by hand', async () => {
    const { world, archive } = await deployShop();
    await crashHalfway(world, archive);
    world.sim.world.start('by-hand');
    expect((await faultOf(resume(world))).code).toBe('RESTORE_FAILED');
    expectEnd(world, 'failed');
  });

  it('keeps the live data if the retained volume was deleted', async () => {
    const { world, archive } = await deployShop();
    await crashHalfway(world, archive);
    world.sim.world.engine.removeVolume('shop_data_before_g1');
    failDeploy(world);
    expect((await faultOf(resume(world))).code).toBe('RESTORE_FAILED');
    expect([getRecord(world)?.phase, world.data.get('shop_data')]).toEqual(['back', 'archived data']);
  });
});

describe('the other users of the data', () => {
  it('return to the state that they had', async () => {
    const { world, archive } = await deployShop();
    addUnmanaged(world, 'idle');
    world.sim.world.stop('idle');
    world.sim.world.pause('by-hand');
    await run(world, await plan(world, { archive }));
    expect(listUsers(world)).toEqual(['by-hand paused on-failure:3', 'idle exited on-failure:3', ...RUNNING.slice(1)]);
  });

  it('make the request wait if stopping would remove them', async () => {
    const { world, archive } = await deployShop();
    addUnmanaged(world, 'temporary', { autoRemove: true });
    expect(await tryPlan(world, { archive })).toMatchObject({
      kind: 'wait',
      why: expect.stringContaining('temporary'),
    });
  });

  it('finish their running operation first', async () => {
    const { world, archive } = await deployShop();
    const planned = await plan(world, { archive });
    const seen = withLeases(world.ctx.deps, ['reader'], { signal: never }, async () => {
      await world.sim.clock.sleep(60_000);
      return [readDeclared(world), listUsers(world)];
    });
    await run(world, planned);
    expect(await seen).toEqual([OLD, RUNNING]);
    expectEnd(world, 'done');
  });
});

it('restarts an own container that has an anonymous volume, with its restart policy', async () => {
  const { world, archive } = await deployShop();
  const { id, spec } = world.sim.world.container('shop-web-1');
  const { name } = world.sim.world.engine.addVolume('a'.repeat(64), {});
  Object.assign(spec, { mounts: [...spec.mounts, { kind: 'volume', name, source: '', destination: '/cache' }] });
  await run(world, await plan(world, { archive }));
  expect([world.sim.world.container('shop-web-1').id, listUsers(world), readDeclared(world)]).toEqual([
    id,
    RUNNING,
    NEW,
  ]);
});

describe('a stack on generation names', () => {
  /** A host without exact access leaves the data where it was staged, as earlier versions always did. */
  async function restoreToGeneration() {
    const { world, archive } = await deployShop('none', { isShared: false });
    await run(world, await plan(world, { archive }));
    const { generations } = world.sim.deps.state.stack;
    const { declared: _declared, ...earlier } = generations.get('shop')!;
    generations.put('shop', earlier);
    expect(earlier.volumes).toEqual({ data: 'shop_data_g1' });
    world.data.set('shop_data_g1', 'written since');
    world.mover.method = 'rename';
    return { world, archive };
  }
  const getMounted = (world: RestoreWorld) =>
    world.sim.world.container('shop-web-1').spec.mounts.find(({ name }) => name)?.name;

  it('keeps them through a deploy, and returns to the declared names at its next restore', async () => {
    const { world, archive } = await restoreToGeneration();
    await apply(world, { 'stacks/shop/compose.yaml': SHOP.replace('busybox:1', 'web:1') });
    expect(world.readMount('shop-web-1', '/data')).toBe('written since');
    await run(world, await plan(world, { archive }), 'r2');
    expect([getMounted(world), readDeclared(world)]).toEqual(['shop_data', NEW]);
    expect(world.sim.deps.state.stack.generations.get('shop')).toBeNull();
    await world.sim.clock.advance(RESTORE_GRACE_MS + 1);
    await removeExpiredData(world.ctx, never);
    expect([volumes(world), readDeclared(world)]).toEqual([['shop_data'], NEW]);
  });

  it('stays on them if that restore fails', async () => {
    const { world, archive } = await restoreToGeneration();
    const planned = await plan(world, { archive });
    failDeploy(world);
    await faultOf(run(world, planned, 'r2'));
    expect([getMounted(world), world.data.get('shop_data_g1'), readDeclared(world)]).toEqual([
      'shop_data_g1',
      'written since',
      OLD,
    ]);
  });

  it('does not go back to them when its containers and restore records are gone', async () => {
    const { world, archive } = await restoreToGeneration();
    await run(world, await plan(world, { archive }), 'r2');
    const { request, volume } = world.sim.deps.state;
    for (const repository of [request.restores, volume.retained])
      for (const id of repository.entries().keys()) repository.delete(id);
    world.sim.world.remove('shop-web-1');
    await world.sim.apply();
    expect(getMounted(world)).toBe('shop_data');
  });

  it('makes a restore wait for another user of the generation', async () => {
    const { world, archive } = await restoreToGeneration();
    addUnmanaged(world, 'by-hand', { volume: 'shop_data_g1' });
    expect(await tryPlan(world, { archive })).toMatchObject({ kind: 'wait', why: expect.stringContaining('by-hand') });
  });

  it.each([
    ['{ name: elsewhere }', 'elsewhere'],
    ['{ external: true, name: shop_data }', 'shop_data'],
  ])('follows a change of the volume in git to %s', async (declaration, name) => {
    const { world } = await restoreToGeneration();
    await apply(world, { 'stacks/shop/compose.yaml': SHOP.replace('data: {}', `data: ${declaration}`) });
    expect(getMounted(world)).toBe(name);
  });

  it('refuses a change of the volume options in git', async () => {
    const { world } = await restoreToGeneration();
    world.sim.source.push({
      'stacks/shop/compose.yaml': SHOP.replace('data: {}', 'data: { driver_opts: { o: size=1m } }'),
    });
    expect(await world.sim.evaluate()).toMatchObject([{ kind: 'refused' }]);
  });
});

describe('the declared volume', () => {
  it('is left to the original when a copy declares the same name', async () => {
    const compose = SHOP.replace('data: {}', 'data: { name: shop_data }');
    const { world, archive } = await deployShop('rename', { compose, isShared: false });
    await run(world, await plan(world, { archive, target: 'copy' }));
    expect([world.readMount('copy-web-1', '/data'), readDeclared(world)]).toEqual(['archived data', OLD]);
    const second = await world.archive('shop', { volumes: { data: 'again' } });
    await run(world, await plan(world, { archive: second, target: 'copy' }), 'r2');
    expect([world.readMount('copy-web-1', '/data'), readDeclared(world)]).toEqual(['again', OLD]);
  });

  it('is created for a copy, and removed again if that fails', async () => {
    const { world, archive } = await deployShop('rename', { isShared: false });
    const planned = await plan(world, { archive, target: 'copy' });
    failDeploy(world);
    await faultOf(run(world, planned));
    expect([volumes(world), existsSync(join(world.sim.dir, 'stacks/copy/tree/stacks/shop/conf'))]).toEqual([
      ['shop_data'],
      false,
    ]);
    await run(world, await plan(world, { archive, target: 'copy' }), 'r2');
    expect([volumes(world), world.data.get('copy_data')]).toEqual([['copy_data', 'shop_data'], 'archived data']);
  });

  it('keeps the contents that a removed stack left in it until they are purged', async () => {
    const { world, archive } = await deployShop('rename', { isShared: false });
    world.sim.world.remove('shop-web-1');
    world.sim.deps.store.deleteApplied('shop');
    await run(world, await plan(world, { archive }));
    await world.sim.clock.advance(RESTORE_GRACE_MS + 1);
    await removeExpiredData(world.ctx, never);
    expect(world.data.get('shop_data_before_g1')).toBe('damaged data');
    world.sim.world.remove('shop-web-1');
    const request = { stack: 'shop', volumes: ['data'] } as Parameters<typeof planPurge>[2];
    expect(await planPurge(world.ctx, request, never)).toMatchObject({
      plan: { volumes: [{ name: 'shop_data' }, { name: 'shop_data_before_g1' }] },
    });
  });

  it('needs free space for its old contents only if they must be copied', async () => {
    const { world, archive } = await deployShop();
    world.disks.volumes = { id: 'docker', path: '/var/lib/docker', freeBytes: 1024 * 1024 };
    await plan(world, { archive });
    world.mover.method = 'copy';
    expect((await faultOf(tryPlan(world, { archive }))).code).toBe('PAYLOAD_NO_SPACE');
  });
});
