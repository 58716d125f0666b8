// The work for one stack must not grow with the fleet.
import { afterEach, beforeEach, expect, it, onTestFinished, vi } from 'vitest';
import { openStore } from '../../src/adapters/sqlite/store.ts';
import { Queue } from '../../src/controller/queue.ts';
import { Resync } from '../../src/controller/resync.ts';
import { Fault } from '../../src/core/fault.ts';
import { markInstalling } from '../../src/state/inventory.ts';
import { listUndeclaredInventory } from '../../src/state/undeclared-stacks.ts';
import { compose, declare, NodeFleet, READY } from './node-fleet.ts';

let fleet: NodeFleet;
beforeEach(() => {
  fleet = new NodeFleet();
});
afterEach(async () => {
  vi.restoreAllMocks();
  await fleet.dispose();
});

it('deploys many stacks without reading the inventory or resyncing for each', async () => {
  fleet.push(declare('first', 'node: attic'));
  await fleet.start();
  await fleet.until({ 'first@attic': READY });
  await fleet.wait(2_000);
  const inventoryReads = vi.spyOn(fleet.sim.deps.store, 'allApplied');
  const resyncs = vi.spyOn(Resync.prototype, 'run');
  const names = Array.from({ length: 12 }, (_, index) => `s${index}`);
  fleet.push(Object.assign({}, ...names.map((name) => declare(name, 'node: attic'))));
  await fleet.until(Object.fromEntries(names.map((name) => [`${name}@attic`, READY])));
  await fleet.wait(2_000);
  expect(inventoryReads.mock.calls.length).toBeLessThan(names.length);
  expect(resyncs.mock.calls.filter(([trigger]) => trigger.startsWith('network'))).toHaveLength(1);
});

it('lists the containers of other stacks only to resync, and not to update or heal one', async () => {
  const text = (image: string): string => `${compose(image)}    network_mode: none\n`;
  fleet.push({ ...declare('shop', '', text('web:1')), ...declare('wiki', '') });
  const observe = vi.spyOn(fleet.sim.deps.engine, 'observe');
  const listWhole = () => observe.mock.calls.flatMap(([{ onlyProjects, inspect }]) => (onlyProjects ? [] : [inspect]));
  await fleet.start();
  await fleet.until({ shop: READY, wiki: READY });
  await fleet.wait(5_000);
  observe.mockClear();
  fleet.push(declare('shop', '', text('web:2')));
  await fleet.wait(20_000);
  expect(fleet.sim.deps.store.applied('shop')?.revision).toBe(fleet.sim.source.head);
  expect(listWhole()).toEqual([['shop', 'wiki']]);
  observe.mockClear();
  fleet.worlds.local.stop('shop-web-1');
  await fleet.wait(20_000);
  expect(fleet.sim.deps.store.runs({ stack: 'shop', limit: 1 })).toMatchObject([{ operation: 'heal' }]);
  expect(listWhole()).toEqual([]);
});

it('resyncs once for the network events of one deploy', async () => {
  fleet.push(declare('first', ''));
  await fleet.start();
  await fleet.until({ first: READY });
  await fleet.wait(5_000);
  const resyncs = vi.spyOn(Resync.prototype, 'run');
  fleet.push(declare('second', '', `${compose()}    networks: [a, b]\nnetworks: { a: {}, b: {} }\n`));
  await fleet.wait(10_000);
  expect(resyncs.mock.calls.filter(([trigger]) => trigger.startsWith('network'))).toHaveLength(1);
});

it('resyncs after a network event although many stacks stay busy', async () => {
  fleet.push(declare('first', 'node: attic'));
  await fleet.start();
  await fleet.until({ 'first@attic': READY });
  await fleet.wait(2_000);
  vi.spyOn(Queue.prototype, 'countBusy').mockReturnValue(64);
  const resyncs = vi.spyOn(Resync.prototype, 'run');
  const countResyncs = () => resyncs.mock.calls.filter(([trigger]) => trigger.startsWith('network')).length;
  fleet.push(declare('second', 'node: attic'));
  await fleet.wait(10_000);
  expect(countResyncs()).toBe(0);
  await fleet.wait(60_000);
  expect(countResyncs()).toBe(1);
});

it('puts the resync for an event off until the node has a free worker', async () => {
  fleet.push(declare('first', ''));
  await fleet.start();
  await fleet.until({ first: READY });
  await fleet.wait(5_000);
  const hasCapacity = vi.spyOn(Queue.prototype, 'hasCapacity').mockReturnValue(false);
  const resyncs = vi.spyOn(Resync.prototype, 'run');
  fleet.worlds.local.connect(fleet.worlds.local.addExternalContainer('guest'), 'first_default');
  await fleet.wait(70_000);
  expect(resyncs).not.toHaveBeenCalled();
  hasCapacity.mockRestore();
  await fleet.wait(2_000);
  expect(resyncs).toHaveBeenCalledOnce();
});

it('does not wait for an unreachable vault once for each slice of a resync', async () => {
  const { sim } = fleet;
  const names = ['a', 'b', 'c', 'd'];
  fleet.push(Object.assign({}, ...names.map((name) => declare(name, ''))));
  const snapshot = await sim.ctx.reader.read(await sim.source.fetch());
  const index = await sim.ctx.observer.observe('all');
  const startTimes = new Set<number>();
  vi.spyOn(sim.ctx.resolver, 'resolve').mockImplementation(async () => {
    startTimes.add(sim.clock.nowMs());
    await sim.clock.sleep(10_000);
    throw new Fault('VAULT_UNREACHABLE', 'no response');
  });
  const evaluations = await sim.run(
    sim.ctx.revisions.evaluate(names, snapshot, index, undefined, 'automatic', (all) => all.map((name) => [name])),
  );
  expect(evaluations).toMatchObject(names.map((name) => ({ name, fault: { code: 'VAULT_UNREACHABLE' } })));
  expect(startTimes.size).toBe(2);
});

it('finds the undeclared stacks that any process adds or removes after the first search', async () => {
  const { sim } = fleet;
  const { store, state } = sim.deps;
  fleet.push(declare('shop', ''));
  await sim.apply();
  const declared = (await sim.ctx.reader.read(await sim.source.fetch())).fleet;
  const list = () => listUndeclaredInventory(sim.deps, declared).map(({ stack }) => stack);
  const record = store.applied('shop')!;
  const other = openStore({ directory: sim.dir });
  onTestFinished(() => other.close());
  expect(list()).toEqual([]);
  store.putApplied({ ...record, stack: 'wiki' });
  other.putApplied({ ...record, stack: 'blog' });
  for (const stack of ['new', 'shop', 'wiki']) markInstalling(state, { ...record, stack });
  expect(list()).toEqual(['blog', 'wiki', 'new']);
  other.deleteApplied('blog');
  state.clearStack('new', 'uninstall');
  expect(list()).toEqual(['wiki']);
  other.putApplied({ ...record, stack: 'blog' });
  expect(list()).toEqual(['blog', 'wiki']);
});

it('finds a new first deploy of an undeclared stack without listing all that are under way', async () => {
  const { sim } = fleet;
  const { store, state } = sim.deps;
  fleet.push(declare('shop', ''));
  await sim.apply();
  const declared = { ...(await sim.ctx.reader.read(await sim.source.fetch())).fleet };
  const list = () => listUndeclaredInventory(sim.deps, declared).map(({ stack }) => stack);
  const record = store.applied('shop')!;
  const startDeploy = (stack: string) => {
    markInstalling(state, { ...record, stack });
    store.putAttempt({ stack } as never);
  };
  markInstalling(state, { ...record, stack: 'crashed-before-its-attempt' });
  startDeploy('early');
  expect(list()).toEqual(['crashed-before-its-attempt', 'early']);
  const listings = vi.spyOn(state.stack.installing, 'ids');
  startDeploy('late');
  expect(list()).toEqual(['crashed-before-its-attempt', 'early', 'late']);
  expect(listings).not.toHaveBeenCalled();
});

it('shares only the unchanged containers between two observations', async () => {
  const { sim } = fleet;
  fleet.push({ ...declare('shop', ''), ...declare('wiki', '') });
  await sim.apply();
  const before = await sim.ctx.observer.observe('all');
  sim.world.stop('wiki-web-1');
  const after = await sim.ctx.observer.observe('all');
  expect(after.containers.get('shop')?.[0]).toMatchObject({ state: 'running' });
  expect(after.containers.get('shop')?.[0]).toBe(before.containers.get('shop')?.[0]);
  expect([before, after].map(({ containers }) => containers.get('wiki')?.[0]?.state)).toEqual(['running', 'exited']);
  expect(after.observed).toEqual(await sim.deps.engine.observe({ inspect: 'all' }));
});
