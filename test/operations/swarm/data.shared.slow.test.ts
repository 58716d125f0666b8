// Tests backups, restores, drills and purges of Swarm stacks on the simulator: placement, refusals and crashes.

import { cpSync, mkdirSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, describe, expect, it, onTestFinished, vi } from 'vitest';
import { Fault } from '../../../src/core/fault.ts';
import { listConstraints } from '../../../src/core/swarm/constraints.ts';
import { readArchive } from '../../../src/operations/archive/read-archive.ts';
import { unquiesceStack } from '../../../src/operations/lifecycle/quiesce.ts';
import { runLifecycleAction } from '../../../src/operations/lifecycle/start-stop.ts';
import { createSubject } from '../../../src/operations/rehearse/plan-update.ts';
import { rehearse } from '../../../src/operations/rehearse/rehearse.ts';
import { listRequestDiscards } from '../../../src/operations/requests/request-discards.ts';
import { computeOperationDigest, executeRequestOperation } from '../../../src/operations/requests/request-operation.ts';
import { drill } from '../../../src/operations/restore/drill/drill.ts';
import { RESTORE_GRACE_MS, removeExpiredData } from '../../../src/operations/restore/retained-data.ts';
import { recordOrphanedVolumes } from '../../../src/operations/runtime/orphaned-volumes.ts';
import { SERVICE_ID_LABEL } from '../../../src/operations/runtime/swarm/data/cluster-volumes.ts';
import { CrashingProcess, faultOf, never } from '../../sim/restore-world.ts';
import { CONFIGURED, declareShop, pinTo, SwarmDataWorld } from '../../sim/swarm-data-world.ts';

const ON_A_WORKER = '{ placement: { constraints: ["node.role==worker"] } }';
const worlds: SwarmDataWorld[] = [];
afterEach(() => {
  for (const world of worlds.splice(0)) world.dispose();
});

function createWorld(...configured: ConstructorParameters<typeof SwarmDataWorld>): SwarmDataWorld {
  const world = new SwarmDataWorld(...configured);
  worlds.push(world);
  return world;
}

/** The data of `db` is on w1, and the manager has an empty volume of the same name. */
async function deployShop(services: Record<string, string> = { db: pinTo('w1') }, settings = '') {
  const world = createWorld();
  await world.deploy(declareShop(services, settings));
  world.fill('w1', 'shop_db', 'old');
  world.fill('sim', 'shop_db', '');
  return world;
}

async function readPayloads(world: SwarmDataWorld, archive: string): Promise<Record<string, string>> {
  const { manifest } = await readArchive(world.ctx.deps.archives!, archive);
  const texts: Record<string, string> = {};
  for (const { name, blob } of manifest.payloads)
    texts[name] = Buffer.concat(await Array.fromAsync(world.archives.readBlob(blob.digest, never))).toString();
  return texts;
}

async function expectRefusal(world: SwarmDataWorld, code: string, data = {}): Promise<void> {
  world.restart();
  expect(await faultOf(world.backUp())).toMatchObject({ code, data });
  expect(world.process.callLog.filter((call) => !call.startsWith('store.'))).toEqual([]);
}

describe('a backup', () => {
  it('reads each volume on its own node, and brings back replicated and global services', async () => {
    const global = '{ mode: global, placement: { constraints: ["node.hostname==w2"] } }';
    const world = await deployShop({ db: pinTo('w1'), files: global });
    world.fill('w2', 'shop_files', 'pictures');
    const specs = structuredClone(world.swarm.services.map(({ Spec }) => Spec));
    const tasks = world.swarm.tasks.map(({ ID }) => ID);

    expect(await readPayloads(world, await world.backUp())).toEqual({ db: 'old', files: 'pictures' });
    expect(world.swarm.services.map(({ Spec }) => Spec)).toEqual(specs);
    expect([world.listHosts('shop_db'), world.listHosts('shop_files')]).toEqual([['w1'], ['w2']]);
    expect(world.swarm.tasks.filter(({ ID }) => tasks.includes(ID))).toEqual([]);
  });

  it('keeps its archive and blocks nothing if Swarm refuses to start a service again', async () => {
    const world = await deployShop({ db: pinTo('w1'), files: pinTo('w2') });
    world.fill('w2', 'shop_files', 'pictures');
    const { swarm } = world.sim.deps;
    const { updateService } = swarm;
    swarm.updateService = (service, spec, signal) =>
      spec.Name === 'shop_db' && spec.Mode?.Replicated?.Replicas !== 0
        ? Promise.reject(new Fault('ENGINE_REFUSED', 'network not found'))
        : updateService(service, spec, signal);
    const data = { service: 'db', archive: expect.any(String) };
    expect(await faultOf(world.backUp())).toMatchObject({ code: 'ENGINE_REFUSED', data });
    expect(world.ctx.deps.state.stack.quiesced.get('shop')).toBeNull();
    expect([world.listHosts('shop_db'), world.listHosts('shop_files')]).toEqual([[], ['w2']]);
    swarm.updateService = updateService;
    await world.deploy(declareShop({ db: pinTo('w1'), files: pinTo('w2') }, ''));
    expect(world.listHosts('shop_db')).toEqual(['w1']);
  });

  it.each([1, 2, 3, 4])('returns a service without a pin to its node, with a crash at update %i', async (update) => {
    const world = await deployShop({ db: ON_A_WORKER });
    // The scheduler now prefers w2.
    world.swarm.nodes.reverse();
    const process = new CrashingProcess();
    process.onMutation = (call) => {
      if (process.callLog.filter((name) => name === 'swarm.updateService').length === update)
        process.crashBefore = call;
    };
    world.restart(process);
    await world.backUp().catch(() => {});
    expect(process.hasCrashed).toBe(update < 4);
    world.restart();
    await world.sim.run(unquiesceStack(world.ctx, 'shop', { signal: never }));
    await world.sim.clock.advance(20_000);

    expect(world.listHosts('shop_db')).toEqual(['w1']);
    expect(listConstraints(world.swarm.service('shop_db').Spec)).toEqual(['node.role==worker']);
  });

  it.each([
    { data: 'is stored under its host name', isSearchable: true, crashes: false },
    { data: 'is stored under its host name', isSearchable: true, crashes: true },
    { data: 'cannot be searched', isSearchable: false, crashes: false },
    { data: 'is excluded and cannot be searched', isSearchable: false, crashes: false, isExcluded: true },
  ])('pauses a task whose data $data (crash: $crashes)', async ({ isSearchable, crashes, isExcluded }) => {
    const world = await deployShop();
    if (isExcluded)
      await world.deploy({
        ...declareShop({}, 'backup: { volumes: { exclude: [queue] } }\n'),
        'shop/compose.yaml': `services: { db: { image: "web:1", volumes: ["db:/data", "queue:/queue"], deploy: ${pinTo('w1')} } }\nvolumes: { db: {}, queue: {} }\n`,
      });
    const [task] = world.swarm.liveTasks('shop_db');
    const id = task!.Status.ContainerStatus!.ContainerID!;
    const worker = world.node(CONFIGURED.w1).world;
    worker.addImage('web:1');
    vi.spyOn(worker.engine, 'nextId').mockReturnValueOnce(id);
    worker.engine.create({
      ...{ name: 'shop_db.1', image: 'web:1', imageId: worker.engine.imageId('web:1'), labels: {}, mounts: [] },
      ...{ command: null, networks: [], ports: [], resources: {}, hasHealthcheck: false },
    });
    worker.start(id);
    const openPayloads = world.payloads.bind(world);
    const statesAtReads: string[] = [];
    vi.spyOn(world, 'payloads').mockImplementation((node) => ({
      ...openPayloads(node),
      async findNames(location, [hostname]) {
        if (isExcluded && location.kind === 'volume' && location.name === 'shop_db') return [];
        if (!isSearchable) throw new Fault('PAYLOAD_FAILED', 'find failed');
        return [`rabbit@${hostname}`];
      },
      read(...args) {
        statesAtReads.push(worker.container(id).state);
        return openPayloads(node).read(...args);
      },
    }));
    const process = new CrashingProcess();
    if (crashes) process.crashBefore = 'runtime.unpause';
    world.restart(process);
    if (crashes) {
      await expect(world.backUp()).rejects.toThrow();
      expect(worker.container(id).state).toBe('paused');
      const observed = await world.swarm.observe();
      vi.spyOn(world.swarm, 'observe').mockResolvedValueOnce({ ...observed, tasks: [] });
      world.restart();
      await world.sim.run(unquiesceStack(world.ctx, 'shop', { signal: never }));
    } else await world.backUp();

    expect(statesAtReads).toEqual(['paused']);
    expect(worker.container(id).state).toBe('running');
    expect(world.swarm.liveTasks('shop_db').map(({ ID }) => ID)).toEqual([task!.ID]);
  });

  it('is refused if the node is not configured', async () => {
    const world = createWorld(['w2']);
    await world.deploy(declareShop({ db: pinTo('w1') }));
    world.fill('sim', 'shop_db', '');
    await expectRefusal(world, 'SWARM_NODE_UNKNOWN', { swarmNode: 'w1' });
  });

  it('is refused if the node does not answer, but not because of another node', async () => {
    const world = await deployShop();
    const [w1, w2] = [world.node(CONFIGURED.w1).world, world.node(CONFIGURED.w2).world];
    w1.setReachable(false);
    await expectRefusal(world, 'ENGINE_UNREACHABLE', { swarmNode: 'w1' });
    w1.setReachable(true);
    w2.setReachable(false);
    expect(await readPayloads(world, await world.backUp())).toEqual({ db: 'old' });
  });

  it.each([
    ['several-nodes', '{ replicas: 3 }'],
    ['global', '{ mode: global }'],
    ['not-running', '{ replicas: 0 }'],
  ])('is refused for the cause %s', async (cause, deploy) => {
    await expectRefusal(await deployShop({ db: deploy }), 'VOLUME_AMBIGUOUS', { cause });
  });

  it('is refused after a task was rescheduled, even if it has filled its new volume', async () => {
    const world = await deployShop({ db: ON_A_WORKER });
    world.swarm.setNodeState('w1', 'down');
    await world.sim.clock.advance(10_000);
    world.fill('w2', 'shop_db', 'a new database');
    expect(world.listHosts('shop_db')).toEqual(['w2']);
    await expectRefusal(world, 'VOLUME_AMBIGUOUS', { cause: 'left-behind' });
  });

  it('is refused if the pinned node has no data', async () => {
    const world = await deployShop({ db: pinTo('w2') });
    await expectRefusal(world, 'PAYLOAD_MISSING');
    world.fill('w2', 'shop_db', '');
    await expectRefusal(world, 'VOLUME_AMBIGUOUS', { cause: 'left-behind' });
  });

  it("does not record the manager's image as the one that a worker runs", async () => {
    const world = await deployShop();
    const { manifest } = await readArchive(world.ctx.deps.archives!, await world.backUp());
    expect(manifest.images).toEqual([{ service: 'db', reference: 'web:1', digest: null, imageId: null }]);
  });

  it('goes through another manager', async () => {
    const world = await deployShop();
    world.swarm.hasOtherManagers = true;
    world.sim.world.setReachable(false);
    expect(await readPayloads(world, await world.backUp())).toEqual({ db: 'old' });
    expect(world.listHosts('shop_db')).toEqual(['w1']);
  });

  it('does not take a folder from git for data', async () => {
    const world = createWorld();
    const files = declareShop({ db: pinTo('w1') });
    const compose = files['shop/compose.yaml']!.replace('"db:/data"', '"db:/data", "./conf:/etc/db:ro"');
    await world.deploy({ ...files, 'shop/compose.yaml': compose, 'shop/conf/db.conf': 'port = 1' });
    world.fill('w1', 'shop_db', 'old');
    expect(await readPayloads(world, await world.backUp())).toEqual({ db: 'old' });
  });

  it('ignores the placement of an excluded volume', async () => {
    const settings = 'backup: { volumes: { exclude: [cache] } }\n';
    const world = await deployShop({ db: pinTo('w1'), cache: '{ mode: global }' }, settings);
    expect(await readPayloads(world, await world.backUp())).toEqual({ db: 'old' });
  });
});

describe('a service that is not pinned', () => {
  async function deployUnpinned(settings = '') {
    const world = await deployShop({ db: ON_A_WORKER }, settings);
    // The scheduler now prefers w2.
    world.swarm.nodes.reverse();
    return world;
  }
  const act = (world: SwarmDataWorld, action: 'start' | 'stop') =>
    world.sim.run(runLifecycleAction(world.ctx, 'shop', action, never));

  it('is backed up while it is stopped, and starts on the node of its data', async () => {
    const world = await deployUnpinned();
    const { Labels } = world.swarm.service('shop_db').Spec;
    await act(world, 'stop');
    expect(await readPayloads(world, await world.backUp())).toEqual({ db: 'old' });
    await act(world, 'start');
    expect(world.listHosts('shop_db')).toEqual(['w1']);
    expect(world.swarm.service('shop_db').Spec.Labels).toEqual(Labels);
    expect(listConstraints(world.swarm.service('shop_db').Spec)).toEqual(['node.role==worker']);
  });

  it('stays stopped while that node is down', async () => {
    const world = await deployUnpinned();
    await act(world, 'stop');
    world.swarm.setNodeState('w1', 'down');
    expect(await faultOf(act(world, 'start'))).toMatchObject({ code: 'VOLUME_AMBIGUOUS', data: { cause: 'no-node' } });
    expect(world.listHosts('shop_db')).toEqual([]);
  });

  it('returns to that node after hooks have scaled it to 0', async () => {
    const hooks = 'hooks: { pre_backup: [{ scale: { db: 0 } }], post_backup: [{ scale: { db: 1 } }] }\n';
    const world = await deployUnpinned(hooks);
    expect(await readPayloads(world, await world.backUp())).toEqual({ db: 'old' });
    expect(world.listHosts('shop_db')).toEqual(['w1']);
  });

  it('returns to that node after git has scaled it to 0, unless git selects another', async () => {
    const world = await deployUnpinned();
    const stopped = declareShop({ db: ON_A_WORKER.replace('{', '{ replicas: 0,') });
    await world.deploy(stopped);
    await world.deploy(declareShop({ db: ON_A_WORKER }));
    expect(world.listHosts('shop_db')).toEqual(['w1']);
    await world.deploy(stopped);
    await world.deploy(declareShop({ db: pinTo('w2') }));
    expect(world.listHosts('shop_db')).toEqual(['w2']);
  });
});

it('reads an NFS volume only through a node whose volume points to the share', async () => {
  const share = { type: 'nfs', o: 'addr=nas', device: ':/shop' };
  const files = declareShop({ db: ON_A_WORKER });
  const compose = files['shop/compose.yaml']!.replace('db: {}', `db: { driver_opts: ${JSON.stringify(share)} }`);
  const world = createWorld(['w2']);
  await world.deploy({ ...files, 'shop/compose.yaml': compose });
  world.fill('sim', 'shop_db', 'from before the move to NFS');
  await expectRefusal(world, 'SWARM_NODE_UNKNOWN', { swarmNode: 'w1' });
  world.fill('w2', 'shop_db', 'shared');
  world.driverOpts.set(world.node(CONFIGURED.w2).world.engine.volumes.get('shop_db')!, share);
  expect(await readPayloads(world, await world.backUp())).toEqual({ db: 'shared' });
});

describe('a host folder', () => {
  async function deployWithFolder(...configured: ConstructorParameters<typeof SwarmDataWorld>) {
    const world = createWorld(...configured);
    const root = mkdtempSync(`${world.sim.dir}-srv-`);
    onTestFinished(() => rmSync(root, { recursive: true }));
    const folder = join(root, 'shop');
    mkdirSync(folder);
    writeFileSync(join(folder, 'later'), '');
    Object.assign(world.ctx.deps.settings, { hostRoots: [root] });
    await world.deploy({
      ...declareShop({}, `backup: { hostPaths: [${folder}] }\n`),
      'shop/compose.yaml': `services:\n  db: { image: "web:1", volumes: ["${folder}:/data"], deploy: ${pinTo('w1')} }\n`,
    });
    const archive = await world.backUp();
    return { world, folder, archive, manifest: (await readArchive(world.ctx.deps.archives!, archive)).manifest };
  }

  it('is backed up, drilled and restored on the node of its service', async () => {
    const { world, folder, archive, manifest } = await deployWithFolder();
    expect(manifest.payloads).toMatchObject([{ kind: 'host', name: folder }]);
    expect(manifest.swarm?.nodes).toEqual({ [folder]: 'w1' });
    expect(await world.sim.run(drill(world.ctx, 'shop', { signal: never }))).toMatchObject({ outcome: 'verified' });
    expect(readdirSync(folder)).toEqual(['later']);

    await world.execute({ kind: 'Restore', stack: 'shop', archive });
    expect(readdirSync(folder)).toEqual(['content']);
    expect(world.listHosts('shop_db')).toEqual(['w1']);
    expect(world.ctx.deps.state.volume.retained.list()).toMatchObject([{ kind: 'folder', node: CONFIGURED.w1 }]);
    await world.sim.clock.advance(RESTORE_GRACE_MS + 1);
    expect(await world.sim.run(removeExpiredData(world.ctx, never))).toHaveLength(1);
  });

  it('is uncovered on a node that is not configured', async () => {
    const { manifest } = await deployWithFolder(['w2']);
    expect(manifest.payloads).toEqual([]);
    expect(manifest.mounts).toMatchObject([{ status: 'uncovered', reason: 'node-unknown' }]);
  });
});

describe('a restore', () => {
  async function archiveShop(services?: Record<string, string>) {
    const world = await deployShop(services);
    const archive = await world.backUp();
    world.fill('w1', 'shop_db', 'new');
    return { world, archive, request: { kind: 'Restore', stack: 'shop', archive } };
  }

  it('switches the data on its node while no task runs, and later removes the previous data there', async () => {
    const { world, request } = await archiveShop();
    const discards = await listRequestDiscards(world.ctx, request as never, never);
    expect(discards).toMatchObject([{ name: 'shop_db', node: CONFIGURED.w1 }]);
    const tasksAtMoves: number[] = [];
    world.process.onMutation = (call) => {
      if (call === 'payloads.renameData') tasksAtMoves.push(world.swarm.liveTasks('shop_db').length);
      if (call === 'payloads.write') world.fill('w1', 'shop_db', 'written during the staging');
    };
    await world.execute(request);

    expect(tasksAtMoves).toEqual([0, 0]);
    expect(world.listVolumes('w1')).toEqual({ shop_db: 'old', shop_db_before_g1: 'written during the staging' });
    expect(world.listVolumes('sim')).toEqual({ shop_db: '' });
    expect(world.listHosts('shop_db')).toEqual(['w1']);
    const safety = world.ctx.deps.state.request.restores.get('r1')?.safetyArchive ?? '';
    expect(await readPayloads(world, safety)).toEqual({ db: 'written during the staging' });
    await world.sim.clock.advance(RESTORE_GRACE_MS + 1);
    await world.sim.run(removeExpiredData(world.ctx, never));
    expect(world.listVolumes('w1')).toEqual({ shop_db: 'old' });
  });

  it('waits for a container that outlives its task on a node that is slow to answer', async () => {
    const { world, request } = await archiveShop();
    const slow = world.node(CONFIGURED.w1).world;
    slow.addImage('web:1');
    const { id } = slow.engine.create({
      name: 'shop_db.1',
      image: 'web:1',
      imageId: slow.engine.imageId('web:1'),
      labels: { [SERVICE_ID_LABEL]: world.swarm.service('shop_db').ID },
      mounts: [{ kind: 'volume', name: 'shop_db', source: '', destination: '/data', isReadOnly: false }],
      ...{ command: null, networks: [], ports: [], resources: {}, hasHealthcheck: false },
    });
    slow.start(id);
    const planned = await world.plan({ ...request, safety: 'none' });
    const statesAtMoves: string[] = [];
    world.process.onMutation = (call) => {
      if (call === 'payloads.renameData') statesAtMoves.push(slow.container(id).state);
      // The node misses the question that precedes the stop, so only Swarm's word on the task is heard.
      if (call === 'payloads.write') slow.swarm.localNodeId = null;
      if (call !== 'swarm.updateService' || slow.swarm.localNodeId !== null) return;
      slow.swarm.localNodeId = 'node-w1';
      void world.sim.clock.sleep(30_000).then(() => slow.stop(id));
    };
    await world.sim.run(executeRequestOperation(world.ctx, 'r1', planned.work, { signal: never }));
    expect(statesAtMoves).toEqual(['exited', 'exited']);
    expect(world.listVolumes('w1')).toEqual({ shop_db: 'old', shop_db_before_g1: 'new' });
  });

  it.each(['swarm.updateService', 'payloads.write', 'payloads.renameData', 'payloads.removeVolume'])(
    'is completed after a crash before %s',
    async (call) => {
      const { world, request } = await archiveShop();
      const planned = await world.plan({ ...request, safety: 'none' });
      if (planned.kind === 'wait') throw new Error(planned.why);
      const run = () => world.sim.run(executeRequestOperation(world.ctx, 'r1', planned.work, { signal: never }));
      world.process.crashBefore = call;
      await run().catch(() => {});
      expect(world.process.hasCrashed).toBe(true);
      await world.sim.clock.advance(120_000);
      world.restart();
      await run();
      expect(world.listVolumes('w1')).toEqual({ shop_db: 'old', shop_db_before_g1: 'new' });
      expect(world.listHosts('shop_db')).toEqual(['w1']);
    },
  );

  it.each([pinTo('w1'), ON_A_WORKER])('returns to the previous data and node if the service %s fails', async (db) => {
    const { world, request } = await archiveShop({ db });
    const constraints = listConstraints(world.swarm.service('shop_db').Spec);
    world.swarm.nodes.reverse();
    let renames = 0;
    world.process.onMutation = (call) => {
      if (call !== 'payloads.renameData') return;
      world.sim.world.setBehaviour('shop/db', ++renames <= 2 ? { kind: 'exit', code: 1 } : { kind: 'serve' });
    };
    await faultOf(world.execute(request));
    expect(world.ctx.deps.state.request.restores.get('r1')?.phase).toBe('failed');
    expect(world.listVolumes('w1')).toEqual({ shop_db: 'new', shop_db_undone_g1: 'old' });
    expect(listConstraints(world.swarm.service('shop_db').Spec)).toEqual(constraints);
    expect(world.listHosts('shop_db')).toEqual(['w1']);
  });

  it.each([pinTo('w1'), ON_A_WORKER])('ends if the service %s fails on the previous data too', async (db) => {
    const { world, request } = await archiveShop({ db });
    world.sim.world.setBehaviour('shop/db', { kind: 'exit', code: 1 });
    await faultOf(world.execute({ ...request, safety: 'none' }));
    expect(world.ctx.deps.state.request.restores.get('r1')?.phase).toBe('failed');
    expect(world.listVolumes('w1')).toEqual({ shop_db: 'new', shop_db_undone_g1: 'old' });
    expect(world.swarm.service('shop_db').Spec.Mode).toEqual({ Replicated: { Replicas: 1 } });
    world.sim.world.setBehaviour('shop/db', null);
    await world.sim.clock.advance(60_000);
    await world.deploy({});
    expect(world.listHosts('shop_db')).toEqual(['w1']);
  });

  it('stops a service of the archived version that the rollback cannot remove', async () => {
    const { world, request } = await archiveShop();
    const files = declareShop({ db: pinTo('w1') });
    const compose = files['shop/compose.yaml']!.replace('services:', 'services:\n  old: { image: "web:1" }');
    await world.deploy({ 'shop/compose.yaml': compose });
    const archive = await world.backUp();
    await world.deploy(files);
    world.sim.world.setBehaviour('shop/db', { kind: 'exit', code: 1 });
    world.sim.world.failNext('swarm.removeService', new Fault('ENGINE_REFUSED', 'no'), 100);
    await faultOf(world.execute({ ...request, archive, safety: 'none' }));
    expect(world.ctx.deps.state.request.restores.get('r1')?.phase).toBe('failed');
    expect(world.swarm.service('shop_old').Spec.Mode).toEqual({ Replicated: { Replicas: 0 } });
  });

  it('has another digest for another node, and does not run on an engine that has replaced it', async () => {
    const constraints = '["node.role==worker", "node.labels.no!=db"]';
    const { world, request } = await archiveShop({ db: `{ placement: { constraints: ${constraints} } }` });
    const [, w1, w2] = world.swarm.nodes;
    w2!.Spec = { ...w2!.Spec, Labels: { no: 'db' } };
    const first = await world.plan(request);
    [w1!.Spec, w2!.Spec] = [w2!.Spec, w1!.Spec];
    world.swarm.tasks = [];
    const second = await world.plan(request);
    if (first.kind === 'wait' || second.kind === 'wait') throw new Error(JSON.stringify([first, second]));
    expect(second.work.plan).toMatchObject({ volumeNodes: [{ node: CONFIGURED.w2, swarmNodeId: 'node-w2' }] });
    expect(computeOperationDigest(second.work)).not.toBe(computeOperationDigest(first.work));
    world.node(CONFIGURED.w2).world.swarm.localNodeId = 'another';
    const run = executeRequestOperation(world.ctx, 'r1', second.work, { signal: never });
    expect((await faultOf(world.sim.run(run))).code).toBe('PLAN_STALE');
  });

  it('pins a service that the archive does not pin', async () => {
    const { world, request } = await archiveShop({ db: ON_A_WORKER });
    world.swarm.nodes.reverse();
    await world.execute(request);
    expect(listConstraints(world.swarm.service('shop_db').Spec)).toEqual(['node.id==node-w1']);
    expect(world.listVolumes('w1')['shop_db']).toBe('old');
  });

  it('recovers on a new cluster, on the node that git selects', async () => {
    const { world, archive } = await archiveShop();
    const group = await world.archiveGroup(archive);
    const fresh = createWorld();
    cpSync(join(world.sim.dir, 'archives'), join(fresh.sim.dir, 'archives'), { recursive: true });
    fresh.sim.source.push(declareShop({ db: pinTo('w2') }));
    await fresh.execute({ kind: 'Recover', stacks: ['shop'], archive: group });
    expect([fresh.listVolumes('w1'), fresh.listVolumes('w2')['shop_db']]).toEqual([{}, 'old']);
    expect(fresh.listHosts('shop_db')).toEqual(['w2']);
  });

  it('runs a first boot on the node of the staged data, and removes it again', async () => {
    const world = await deployShop(undefined, 'hooks: { pre_restore: [{ scale: { db: 0 } }] }\n');
    const archive = await world.backUp();
    const boots: (readonly string[])[] = [];
    world.process.onMutation = (call) => {
      if (call === 'swarm.updateService' && world.swarm.services.length > 1)
        boots.push(world.listHosts('shop-boot1_db'));
    };
    await world.execute({ kind: 'Restore', stack: 'shop', archive, safety: 'none' });
    expect(boots).toEqual([['w1']]);
    expect(world.swarm.services.map(({ Spec }) => Spec.Name)).toEqual(['shop_db']);
    expect(Object.keys(world.listVolumes('w1'))).toEqual(['shop_db', 'shop_db_before_g1']);
  });

  it('runs a drill that leaves nothing on any node', async () => {
    const { world } = await archiveShop();
    await world.sim.run(drill(world.ctx, 'shop', { signal: never }));
    expect(world.process.callLog).toContain('payloads.write');
    expect(world.swarm.services.map(({ Spec }) => Spec.Name)).toEqual(['shop_db']);
    expect([world.listVolumes('w1'), world.listVolumes('w2')]).toEqual([{ shop_db: 'new' }, {}]);
  });

  it('rehearses an update on the node of the restored data, and leaves nothing on any node', async () => {
    const { world } = await archiveShop();
    const files = declareShop({ db: pinTo('w1') });
    const compose = files['shop/compose.yaml']!.replace('image:', 'environment: { NEW: "1" }, image:');
    const commit = world.sim.source.push({ ...files, 'shop/compose.yaml': compose });
    const seen: unknown[] = [];
    const note = (line: string) => {
      if (!line.includes('test hooks')) return;
      const { ContainerSpec, Resources } = world.swarm.service('shop-drill_db').Spec.TaskTemplate;
      const volume = ContainerSpec.Mounts![0]!.Source!;
      seen.push(
        ContainerSpec.Env,
        Resources?.Limits,
        world.listHosts('shop-drill_db'),
        world.listVolumes('w1')[volume],
      );
    };
    const options = { signal: never, trigger: 'test', turn: 'wait', note } as const;
    const result = await world.sim.run(rehearse(world.ctx, createSubject(world.ctx, 'shop', commit), options));
    expect([result.outcome, result.message]).toEqual(['passed', expect.any(String)]);
    expect(seen).toEqual([['NEW=1'], { MemoryBytes: 2 * 1024 ** 3 }, ['w1'], 'old']);
    expect(world.swarm.services.map(({ Spec }) => Spec.Name)).toEqual(['shop_db']);
    expect([world.listVolumes('w1'), world.listVolumes('w2')]).toEqual([{ shop_db: 'new' }, {}]);
  });

  it.each(['Clone', 'Move'])('refuses a %s', async (kind) => {
    const world = await deployShop();
    const why = expect.stringContaining('--target copy');
    expect(await world.plan({ kind, stack: 'shop', target: 'copy' })).toEqual({ kind: 'wait', why });
  });
});

it('purges the copies on every node, once no service mounts them, and keeps those of a Compose project', async () => {
  const world = await deployShop();
  world.node(CONFIGURED.w2).world.engine.addVolume('shop_db', { 'com.docker.compose.project': 'shop' });
  const request = { kind: 'Purge', stack: 'shop', volumes: ['db'] };
  expect((await world.plan(request)).kind).toBe('wait');
  world.swarm.removeService('shop_db');
  const volumes = [{ node: 'local' }, { node: CONFIGURED.w1 }];
  expect(await world.plan(request)).toMatchObject({ work: { plan: { volumes } } });
  await world.execute(request);
  expect((['sim', 'w1', 'w2'] as const).map((node) => world.listVolumes(node))).toEqual([{}, {}, { shop_db: '' }]);
});

it('does not purge while the node that used the volume last is not configured', async () => {
  const world = createWorld(['w2']);
  await world.deploy(declareShop({ db: pinTo('w1') }));
  world.fill('sim', 'shop_db', '');
  const { observed } = await world.ctx.observer.observe('known');
  recordOrphanedVolumes(world.ctx.deps, world.ctx.deps.store.applied('shop')!, observed);
  world.swarm.removeService('shop_db');
  for (const volumes of ['all', ['db']])
    expect((await world.plan({ kind: 'Purge', stack: 'shop', volumes })).kind).toBe('wait');
});

it('warns about a local volume of a service that is not pinned', async () => {
  const world = createWorld();
  world.sim.source.push(declareShop({ db: pinTo('w1'), files: ON_A_WORKER, cache: '{ mode: global }' }));
  const [result] = await world.sim.evaluate();
  const warnings = result?.kind === 'evaluated' ? result.resolved.diagnostics : null;
  expect(warnings).toMatchObject([{ code: 'SWARM_VOLUME_UNPINNED', place: { file: 'shop/compose.yaml' } }]);
});
