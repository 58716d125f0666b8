// Tests on the simulator that backups, restores, drills and purges touch only the node of their stack.
import { afterEach, describe, expect, it, vi } from 'vitest';
import { scheduleBackups } from '../../../src/controller/schedules/backups.ts';
import { scheduleDrills } from '../../../src/controller/schedules/drills.ts';
import { Fault } from '../../../src/core/fault.ts';
import type { Purge } from '../../../src/core/spec/kinds/request.ts';
import { LABELS } from '../../../src/core/state/labels.ts';
import { getNodeName } from '../../../src/core/state/stack-id.ts';
import { ArchiveCatalog } from '../../../src/operations/archive/catalog.ts';
import { readArchive, readArchiveGroup } from '../../../src/operations/archive/read-archive.ts';
import { backup } from '../../../src/operations/backup/backup.ts';
import { backupGroup } from '../../../src/operations/backup/backup-group.ts';
import { deploy } from '../../../src/operations/deploy/deploy.ts';
import { unquiesceStack } from '../../../src/operations/lifecycle/quiesce.ts';
import { planPurge, purge } from '../../../src/operations/requests/purge.ts';
import { drill } from '../../../src/operations/restore/drill/drill.ts';
import { planRestore } from '../../../src/operations/restore/plan/plan-restore.ts';
import { restore } from '../../../src/operations/restore/restore.ts';
import { RESTORE_GRACE_MS, removeExpiredData } from '../../../src/operations/restore/retained-data.ts';
import { listQuiescedStacks } from '../../../src/state/stops.ts';
import { createScheduleScope, runDueWork } from '../../controller/due-work.ts';
import { pluggedApp, uses } from '../../sim/plugged-app.ts';
import { faultOf, never, RestoreWorld } from '../../sim/restore-world.ts';

const HEAD = 'apiVersion: windlass/v1\n';
const DAY_MS = 86_400_000;
const SHOP = {
  'stacks/shop/compose.yaml': `services:
  web: { image: "windlass-test/busybox:1", restart: always, volumes: ["data:/data"] }
volumes:
  data: {}
`,
  'stacks/shop/stack.yaml': `${HEAD}kind: Stack
nodes: [local, attic]
group: shops
backup: { schedule: "0 3 * * *", keep: { last: 1 }, drill: { schedule: "0 5 * * *" } }
`,
};

let world: RestoreWorld;
afterEach(() => world.dispose());

async function deployFleet(files: Record<string, string> = SHOP): Promise<void> {
  world = new RestoreWorld();
  world.addNode('attic');
  world.sim.source.push(files);
  for (const node of ['local', 'attic']) {
    const ctx = world.ctx.forNode(node);
    const snapshot = await readSnapshot();
    const { layers } = snapshot.fleet;
    const names = layers.flat().filter((stack) => getNodeName(stack) === node);
    const evaluations = await ctx.revisions.evaluate(names, snapshot, await ctx.observer.observe('all'));
    const stacks = evaluations.filter((evaluation) => evaluation.kind === 'evaluated');
    expect(stacks).toEqual(evaluations);
    if (stacks.length === 0) continue;
    const { failures } = await world.sim.run(deploy({ ctx, stacks, layers, trigger: 'test' }));
    expect([...failures.values()].map(String)).toEqual([]);
    world.node(node).data.set('shop_data', `rows of ${node}`);
  }
}

const backUp = async (stack: string) => (await world.sim.run(backup(world.ctx, stack, { signal: never }))).archive;
const listVolumes = (node: string) => [...world.node(node).world.engine.volumes.keys()].sort();
const readShops = () => ['local', 'attic'].map((node) => world.readMount('shop-web-1', '/data', node));
const readSnapshot = async () => world.ctx.reader.read(await world.sim.source.fetch());

async function restoreStack(stack: string, archive: string, safety: 'archive' | 'none' = 'archive'): Promise<void> {
  const planned = await world.sim.run(planRestore(world.ctx, { stack, archive, safety }, never));
  if (planned.kind === 'wait') throw new Error(planned.why);
  await world.sim.run(restore(world.ctx, planned.plan, { signal: never, backup: world.backup }));
}

describe('a stack with a namesake on another node', () => {
  it('is backed up and restored without a change on that node', async () => {
    await deployFleet();
    world.sim.world.clearCalls();
    const archive = await backUp('shop@attic');
    const { manifest } = await readArchive(world.ctx.deps.archives!, archive);
    expect(manifest).toMatchObject({ stack: 'shop@attic', project: 'shop', node: 'attic' });
    world.node('attic').data.set('shop_data', 'damaged');
    await restoreStack('shop@attic', archive);
    expect(readShops()).toEqual(['rows of local', 'rows of attic']);
    expect([listVolumes('local'), listVolumes('attic')]).toEqual([['shop_data'], ['shop_data', 'shop_data_before_g1']]);
    expect(world.sim.world.mutatingCalls()).toEqual([]);
  });

  it('rolls a failed restore back to its own data', async () => {
    await deployFleet();
    const archive = await backUp('shop@attic');
    world.node('attic').data.set('shop_data', 'newer');
    world.node('attic').world.failNext('up', new Fault('COMPOSE_FAILED', 'injected'), 1);
    expect((await faultOf(restoreStack('shop@attic', archive))).code).toBe('COMPOSE_FAILED');
    expect([readShops(), listVolumes('attic')]).toEqual([['rows of local', 'newer'], ['shop_data']]);
    expect(world.node('attic').world.container('shop-web-1').state).toBe('running');
  });

  it("refuses the namesake's archive", async () => {
    await deployFleet();
    expect((await faultOf(restoreStack('shop@attic', await backUp('shop')))).code).toBe('USAGE');
    expect((await faultOf(restoreStack('shop', await backUp('shop@attic')))).code).toBe('USAGE');
  });

  it('has its own list and retention', async () => {
    await deployFleet();
    const ids: string[] = [];
    for (const stack of ['shop', 'shop@attic', 'shop@attic']) {
      await world.sim.clock.advance(DAY_MS);
      ids.push(await backUp(stack));
    }
    const catalog = new ArchiveCatalog(world.ctx.deps);
    await catalog.prune(await readSnapshot(), undefined, true);
    const list = async (stack: string) => (await catalog.list(stack)).map(({ listed }) => listed.id);
    expect([await list('shop'), await list('shop@attic')]).toEqual([[ids[0]], [ids[2]]]);
  });

  it('shares a group archive with it', async () => {
    await deployFleet();
    const { archive } = await world.sim.run(backupGroup(world.ctx, 'shops', never, () => {}));
    const { members } = await readArchiveGroup(world.ctx.deps.archives!, archive);
    expect(members.map(({ stack }) => stack)).toEqual(['shop', 'shop@attic']);
  });

  it('retains, expires and purges its replaced data separately', async () => {
    await deployFleet();
    for (const stack of ['shop', 'shop@attic']) await restoreStack(stack, await backUp(stack), 'none');
    const listKeys = () => [...world.ctx.deps.store.values('kept/').keys()].sort();
    expect(listKeys()).toEqual(['kept/@attic/shop_data_before_g1', 'kept/shop_data_before_g1']);

    const request = { stack: 'shop@attic', volumes: ['shop_data_before_g1'] } as Purge;
    const planned = await planPurge(world.ctx, request, never);
    if (planned.kind === 'wait') throw new Error(planned.why);
    await purge(world.ctx, planned.plan, never);
    expect([listVolumes('local'), listVolumes('attic')]).toEqual([['shop_data', 'shop_data_before_g1'], ['shop_data']]);
    expect(listKeys()).toEqual(['kept/shop_data_before_g1']);

    await world.sim.clock.advance(RESTORE_GRACE_MS);
    expect(await removeExpiredData(world.ctx.forNode('attic'), never)).toEqual([]);
    expect(await removeExpiredData(world.ctx, never)).toEqual(['shop_data_before_g1']);
  });

  it('is purged despite the helper container of a process that has exited', async () => {
    await deployFleet();
    const attic = world.node('attic').world;
    const { spec } = attic.container('shop-web-1');
    attic.remove('shop-web-1');
    attic.engine.create({ ...spec, name: 'helper', labels: { [LABELS.helper]: 'tar', [LABELS.helperOwner]: 'cli' } });
    const { deps, observer } = world.ctx.forNode('attic');
    await observer.observe('all');
    const request = { stack: 'shop@attic', volumes: 'all' } as Purge;
    expect((await planPurge(world.ctx, request, never)).kind).toBe('wait');

    vi.spyOn(deps.settings, 'hasEnded').mockImplementation((owner) => owner === 'cli');
    Object.assign(deps, {
      payloads: { ...world.payloads('attic'), removeStaleHelpers: async () => attic.remove('helper') },
    });
    const planned = await planPurge(world.ctx, request, never);
    if (planned.kind === 'wait') throw new Error(planned.why);
    await purge(world.ctx, planned.plan, never);
    expect(listVolumes('attic')).toEqual([]);
  });

  it('is restarted later if its node was lost during a backup', async () => {
    await deployFleet();
    const attic = world.node('attic').world;
    attic.failNext('start', new Fault('ENGINE_UNREACHABLE', 'injected'), 1);
    expect((await faultOf(backUp('shop@attic'))).code).toBe('ENGINE_UNREACHABLE');
    expect([listQuiescedStacks(world.ctx.deps), await world.archives.list()]).toEqual([['shop@attic'], []]);
    await world.sim.run(unquiesceStack(world.ctx, 'shop@attic', { signal: never }));
    expect(attic.container('shop-web-1').state).toBe('running');
  });
});

it("ignores the controller's free space only for a node with its own file system", async () => {
  await deployFleet();
  const archive = await backUp('shop@attic');
  vi.spyOn(world.archives, 'freeBytes').mockResolvedValue(0);
  const findCode = async (safety: 'none' | 'archive') =>
    (await faultOf(world.sim.run(planRestore(world.ctx, { stack: 'shop@attic', archive, safety }, never)))).code;
  expect(await findCode('none')).toBe('ARCHIVE_NO_SPACE');
  vi.spyOn(world.ctx.forNode('attic').deps, 'sharesFileSystem').mockResolvedValue(false);
  // The safety archive goes to the controller's store all the same.
  expect(await findCode('archive')).toBe('ARCHIVE_NO_SPACE');
  world.node('attic').data.set('shop_data', 'damaged');
  await restoreStack('shop@attic', archive, 'none');
  expect(readShops()).toEqual(['rows of local', 'rows of attic']);
});

describe('apps that fleet.yaml places on a node', () => {
  const APPS = {
    ...pluggedApp('pg'),
    ...pluggedApp('api', { more: 'plugs: { db: { interface: it } }\n', environment: uses('db') }),
    'fleet.yaml': `${HEAD}kind: Fleet\nnodeFolders: ["hosts/*/"]\n`,
    'hosts/attic/pg/stack.yaml': `${HEAD}kind: Stack\napp: pg\n`,
    'hosts/attic/api/stack.yaml': `${HEAD}kind: Stack\napp: api\nintegrate: { db: pg }\n`,
  };

  it('are drilled there with their providers and secrets', async () => {
    await deployFleet(APPS);
    world.node('attic').data.set('pg_data', 'tables');
    for (const stack of ['pg@attic', 'api@attic']) await backUp(stack);
    const before = listVolumes('attic');
    const during: string[] = [];
    const note = (line: string): void => {
      if (line.includes('test hooks')) during.push(...world.node('attic').data.values());
    };
    const { outcome } = await world.sim.run(drill(world.ctx, 'api@attic', { signal: never, note }));
    expect([outcome, during.filter((text) => text === 'tables').length]).toEqual(['verified', 2]);
    expect([listVolumes('local'), listVolumes('attic')]).toEqual([[], before]);
    expect(
      world.ctx.deps.store
        .allApplied()
        .map(({ stack }) => stack)
        .sort(),
    ).toEqual(['api@attic', 'pg@attic']);
  });

  it('are restored there through a first boot', async () => {
    await deployFleet(APPS);
    const secret = world.secrets.get('stack/api@attic secret')!;
    const change = { boot: { kind: 'double', why: 'it has a dump' } } as const;
    const archive = await world.archive('api@attic', { volumes: { data: 'archived' }, secrets: { secret }, change });
    const before = [...world.node('attic').world.engine.containers.values()].map(({ name }) => name).sort();
    await restoreStack('api@attic', archive);
    expect(world.node('attic').data.get('api_data')).toBe('archived');
    expect([...world.node('attic').world.engine.containers.values()].map(({ name }) => name).sort()).toEqual(before);
    expect([...world.secrets.keys()].sort()).toEqual(['stack/api@attic secret', 'stack/pg@attic secret']);
    expect(world.sim.world.engine.containers.size).toBe(0);
  });
});

it('skips only the scheduled backups and drills of an unreachable node', async () => {
  await deployFleet();
  const reachable = new Set(['local']);
  const snapshot = await readSnapshot();
  const runSchedules = async () => {
    for (const node of ['local', 'attic']) {
      const isReachable = () => reachable.has(node);
      const scope = createScheduleScope(world.ctx.forNode(node), snapshot, { isReachable });
      await world.sim.run(runDueWork(scope, scheduleBackups(scope, isReachable)));
      await world.sim.run(runDueWork(scope, scheduleDrills(scope)));
    }
    const { lastBackups, lastPassedDrills } = world.ctx.deps.state.stack;
    return [lastBackups, lastPassedDrills].map((records) => [...records.entries().keys()].sort());
  };
  await runSchedules();
  await world.sim.clock.advance(DAY_MS);
  expect(await runSchedules()).toEqual([['shop'], ['shop']]);
  reachable.add('attic');
  const both = ['shop', 'shop@attic'];
  expect(await runSchedules()).toEqual([both, both]);
});
