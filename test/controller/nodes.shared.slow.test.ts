// The controller serves several nodes, and the outage of one affects no other.
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { Fault } from '../../src/core/fault.ts';
import { FLEET } from '../../src/core/state/stack-id.ts';
import { recordManualRollback } from '../../src/operations/deploy/rollback.ts';
import { compose, declare, NodeFleet, READY, UNKNOWN } from './node-fleet.ts';

/** A deploy takes about 3 s of simulated time, and an outage is noticed after 10 s at the earliest. */
const PROMPT_MS = 6_000;
const ALL_READY = { 'blog@attic': READY, 'shop@cellar': READY, wiki: READY, [FLEET]: READY };
const remove = (name: string) => ({ [`stacks/${name}/compose.yaml`]: null, [`stacks/${name}/stack.yaml`]: null });

let fleet: NodeFleet;
beforeEach(() => {
  fleet = new NodeFleet();
  fleet.push({ ...declare('blog', 'node: attic'), ...declare('shop', 'node: cellar'), ...declare('wiki', '') });
});
afterEach(() => fleet.dispose());

const OUTAGES = {
  refuses: (isDown: boolean) => fleet.worlds.attic.setReachable(!isDown),
  'drops all packets': (isDown: boolean) => void (isDown ? fleet.dropping.add('attic') : fleet.dropping.clear()),
};

it('keeps a removed stack whose last commit only set `prune: false`', async () => {
  await fleet.start();
  await fleet.until(ALL_READY);
  fleet.push({ ...declare('blog', 'node: attic\nprune: false'), ...declare('wiki', 'prune: false') });
  await fleet.until(ALL_READY);
  fleet.push({ ...remove('blog'), ...remove('wiki') });
  await fleet.wait(30_000);
  expect(['blog@attic', 'wiki'].map((stack) => fleet.sim.deps.store.applied(stack)?.prune)).toEqual([false, false]);
  expect([fleet.listProjects('attic'), fleet.listProjects('local')]).toEqual([['blog'], ['wiki']]);
});

it('names who asked for a rollback that a resync starts, but not in the heal after it', async () => {
  const { sim } = fleet;
  const controller = await fleet.start();
  await fleet.until(ALL_READY);
  fleet.push({ 'stacks/wiki/compose.yaml': compose('web:2') });
  await fleet.until(ALL_READY);
  const newest = await sim.ctx.reader.read(await sim.source.fetch());
  await sim.run(recordManualRollback(sim.ctx, 'wiki', newest, undefined, 'api:anna'));
  await sim.run(controller.resync('schedule'));
  await fleet.wait(30_000);
  const { engine } = fleet.worlds.local;
  for (const container of [...engine.containers.values()]) engine.remove(container);
  await fleet.wait(30_000);
  expect(sim.deps.store.runs({ stack: 'wiki', limit: 2 })).toMatchObject([
    { operation: 'heal', trigger: expect.not.stringContaining('anna') },
    { operation: 'rollback', trigger: 'api:anna' },
  ]);
});

it('deploys and heals each stack on its own node', async () => {
  await fleet.start();
  await fleet.until(ALL_READY);
  expect((['attic', 'cellar', 'local'] as const).map((node) => fleet.listProjects(node))).toEqual([
    ['blog'],
    ['shop'],
    ['wiki'],
  ]);
  const { engine } = fleet.worlds.attic;
  for (const container of [...engine.containers.values()]) engine.remove(container);
  await fleet.wait(PROMPT_MS);
  expect(fleet.listProjects('attic')).toEqual(['blog']);
});

describe.each(Object.entries(OUTAGES))('a node that %s', (_, setDown) => {
  it('delays neither the start nor the shutdown', async () => {
    setDown(true);
    await fleet.start();
    await fleet.until({ 'shop@cellar': READY, wiki: READY }, PROMPT_MS);
    const stoppedAtMs = fleet.sim.clock.nowMs();
    await fleet.stop();
    expect(fleet.sim.clock.nowMs() - stoppedAtMs).toBeLessThan(1_000);
  });

  it('makes only its own stacks Unknown, delays no push, and is pruned when it returns', async () => {
    fleet.push(declare('old', 'node: attic'));
    await fleet.start();
    await fleet.until({ ...ALL_READY, 'old@attic': READY });
    setDown(true);
    fleet.push({ 'stacks/shop/compose.yaml': compose('web:2'), ...remove('old') });
    await fleet.until({ 'shop@cellar': READY }, PROMPT_MS);
    fleet.push({ 'stacks/wiki/compose.yaml': compose('web:2') });
    await fleet.until({ wiki: READY }, PROMPT_MS);
    await fleet.until({ ...ALL_READY, 'blog@attic': UNKNOWN, [FLEET]: UNKNOWN });
    fleet.push(declare('late', 'node: attic'));
    await fleet.until({ 'late@attic': UNKNOWN }, PROMPT_MS);
    expect(fleet.readReady('old@attic')).toMatchObject({ status: 'Unknown', reason: 'EngineUnreachable' });
    expect(fleet.sim.deps.store.applied('old@attic')).not.toBeNull();
    setDown(false);
    await fleet.until({ ...ALL_READY, 'late@attic': READY, 'old@attic': 'absent' });
    expect(fleet.listProjects('attic')).toEqual(['blog', 'late']);
    expect(fleet.listFleetEvents()).toEqual([
      expect.stringMatching(/^EngineUnreachable .*attic/),
      expect.stringMatching(/^EngineRecovered .*attic/),
    ]);
  });

  it.each(['resync', 'reconcile'])('is not reported as well by a %s that observed it before', async (work) => {
    const controller = await fleet.start();
    await fleet.until(ALL_READY);
    await fleet.wait(30_000);
    const { engine } = fleet.worlds.attic;
    const resume = await fleet.pauseEvaluations(() => {
      if (work === 'resync') return controller.resync('schedule');
      for (const container of engine.containers.values()) {
        engine.pause(container);
        engine.unpause(container);
      }
    });
    setDown(true);
    await fleet.until({ 'blog@attic': UNKNOWN });
    resume();
    await fleet.wait(100);
    expect(fleet.readState('blog@attic')).toBe(UNKNOWN);
    await fleet.wait(PROMPT_MS);
    expect(fleet.listFleetEvents()).toEqual([expect.stringMatching(/^EngineUnreachable .*attic/)]);
    setDown(false);
    await fleet.until(ALL_READY);
  });

  it('fails a single pass, which still deploys to the others', async () => {
    setDown(true);
    const problems = await fleet.sim.run(fleet.create().runOnce());
    expect(problems.map(({ stack, reason }) => [stack, reason])).toEqual([
      ['', 'EngineUnreachable'],
      ['blog@attic', 'EngineUnreachable'],
    ]);
    await fleet.until({ 'shop@cellar': READY, wiki: READY }, 0);
  });
});

it('waits in a single pass for a node that is slow to answer', async () => {
  fleet.dropping.add('attic');
  void fleet.sim.clock.sleep(8_000).then(() => fleet.dropping.clear());
  expect(await fleet.sim.run(fleet.create().runOnce())).toEqual([]);
  await fleet.until(ALL_READY, 0);
});

it('keeps serving the others while the deploys of one node hang, and abandons those at shutdown', async () => {
  const names = Array.from({ length: 6 }, (_, index) => `app${index}`);
  fleet.push(Object.assign({}, ...names.map((name) => declare(name, 'node: attic'))));
  await fleet.start();
  while (fleet.listProjects('attic').length === 0) await fleet.wait(50);
  fleet.dropping.add('attic');
  fleet.push({ 'stacks/shop/compose.yaml': compose('web:2') });
  await fleet.until({ 'shop@cellar': READY }, PROMPT_MS);
  const stoppedAtMs = fleet.sim.clock.nowMs();
  await fleet.stop();
  expect(fleet.sim.clock.nowMs() - stoppedAtMs).toBeLessThan(10_000);
});

it('needs no local engine until a stack is placed on it', async () => {
  fleet.push(remove('wiki'));
  fleet.worlds.local.setReachable(false);
  expect(await fleet.sim.run(fleet.create().runOnce())).toEqual([]);
  await fleet.stop();
  await fleet.start();
  await fleet.wait(20_000);
  await fleet.until({ 'blog@attic': READY, [FLEET]: READY }, 0);
  expect(fleet.log.filter(({ level }) => level !== 'info')).toEqual([]);
  fleet.push(declare('wiki', ''));
  await fleet.until({ wiki: UNKNOWN, [FLEET]: UNKNOWN });
  expect(fleet.listFleetEvents()).toEqual([expect.stringMatching(/^EngineUnreachable .*local/)]);
});

it('reports the stacks of a node that left the settings, and forgets none of them', async () => {
  const { sim, worlds } = fleet;
  await fleet.start();
  await fleet.until(ALL_READY);
  await fleet.stop();
  sim.otherWorlds.delete('attic');
  sim.crash();
  await fleet.start();
  await fleet.until({ ...ALL_READY, 'blog@attic': UNKNOWN, [FLEET]: UNKNOWN });
  fleet.push(remove('blog'));
  await fleet.until({ wiki: READY });
  expect(fleet.readReady('blog@attic')).toMatchObject({ status: 'Unknown', reason: 'EngineUnreachable' });
  expect(sim.deps.store.applied('blog@attic')).not.toBeNull();
  expect(fleet.listFleetEvents()).toEqual([expect.stringMatching(/^EngineUnreachable .*attic/)]);
  await fleet.stop();
  sim.otherWorlds.set('attic', worlds.attic);
  sim.crash();
  await fleet.start();
  await fleet.until({ 'blog@attic': 'absent', [FLEET]: READY });
  expect(fleet.listProjects('attic')).toEqual([]);
});

it('removes a stack from its former node once it runs on the new one', async () => {
  await fleet.start();
  await fleet.until(ALL_READY);
  fleet.push(declare('blog', 'node: cellar'));
  await fleet.until({ 'blog@cellar': READY, 'blog@attic': 'absent' });
  expect([fleet.listProjects('attic'), fleet.listProjects('cellar')]).toEqual([[], ['blog', 'shop']]);
});

it('costs one engine call per node in a resync that changes nothing, however many stacks there are', async () => {
  fleet.push(Object.assign({}, ...['a', 'b', 'c', 'd', 'e'].map((name) => declare(name, 'node: attic'))));
  const controller = await fleet.start();
  await fleet.until({ ...ALL_READY, 'a@attic': READY, 'e@attic': READY });
  await fleet.wait(PROMPT_MS);
  const worlds = Object.values(fleet.worlds);
  for (const world of worlds) world.clearCalls();
  await fleet.sim.run(controller.resync('schedule'));
  // `info` is the reachability probe, which runs on its own timer.
  const calls = worlds.map((world) => world.calls.map(({ method }) => method).filter((method) => method !== 'info'));
  expect(calls).toEqual([['observe'], ['observe'], ['observe']]);
});

it('stalls the stacks of a node with another engine, and resumes them once it is accepted', async () => {
  await fleet.start();
  await fleet.until(ALL_READY);
  fleet.faults.set('attic', new Fault('ENGINE_CHANGED', 'node attic has another engine'));
  await fleet.until({ ...ALL_READY, 'blog@attic': 'False EngineChanged', [FLEET]: 'Unknown EngineChanged' });
  fleet.faults.clear();
  await fleet.until(ALL_READY, 10_000);
  expect(fleet.listFleetEvents().map((event) => event.split(' ')[0])).toEqual(['EngineChanged', 'EngineRecovered']);
});

describe('the prune guard', () => {
  const GUARDED = 'False PruneGuarded';
  const start = async (files: Record<string, string>, ready: readonly string[]): Promise<void> => {
    fleet.push(files);
    await fleet.start();
    await fleet.until({ ...ALL_READY, ...Object.fromEntries(ready.map((stack) => [stack, READY])) });
  };

  it('keeps the stacks of a small node that disappears from a large fleet, and blocks no other node', async () => {
    const local = ['a', 'b', 'c', 'd', 'e', 'f', 'g'];
    const files = Object.assign(declare('news', 'node: attic'), ...local.map((name) => declare(name, '')));
    await start(files, [...local, 'news@attic']);
    fleet.push({ ...remove('blog'), ...remove('news'), ...remove('a') });
    await fleet.until({ 'blog@attic': GUARDED, 'news@attic': GUARDED, a: 'absent' });
    expect(fleet.listProjects('attic')).toEqual(['blog', 'news']);
  });

  it('keeps a fleet with one stack per node that disappears at once', async () => {
    await start({ 'README.md': '' }, []);
    fleet.push({ ...remove('blog'), ...remove('shop'), ...remove('wiki') });
    await fleet.until({ 'blog@attic': GUARDED, 'shop@cellar': GUARDED, wiki: GUARDED });
  });

  it('counts the copies of a stack as one', async () => {
    const copies = ['proxy', 'proxy@attic', 'proxy@cellar'];
    await start(declare('proxy', 'nodes: [local, attic, cellar]'), copies);
    fleet.push(remove('proxy'));
    await fleet.until(Object.fromEntries(copies.map((copy) => [copy, 'absent'])));
  });
});
