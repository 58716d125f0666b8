// A stack whose node changes in git never starts without its data, and runs until its successor is deployed.
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it } from 'vitest';
import { compose, deployNodes, stack, WITH_VOLUME } from './node-fleet.ts';

const WITH_FOLDER = compose('volumes: ["./data:/data"]');

describe('a stack with data', () => {
  it.each<[string, string, Record<string, string | null>, string]>([
    ['another node', 'attic', stack('shop', 'node: cellar', WITH_VOLUME), 'shop@cellar'],
    ['a remote node', 'local', stack('shop', 'node: cellar', WITH_VOLUME), 'shop@cellar'],
    ['the local node', 'attic', stack('shop', '', WITH_VOLUME), 'shop'],
    ['another node and name', 'attic', { shop: null, ...stack('store', 'node: cellar', WITH_VOLUME) }, 'store@cellar'],
  ])('is refused on %s, and keeps running', async (_name, node, change, successor) => {
    const { sim, run, plan, planStack, listNodes, attic, cellar } = await deployNodes(
      stack('shop', `node: ${node}`, WITH_VOLUME),
    );
    sim.source.push(change);
    expect(await planStack(successor)).toMatchObject({ state: 'refused', code: 'NODE_CHANGED' });
    for (const world of [sim.world, attic, cellar]) world.clearCalls();
    expect((await run('apply --yes')).code).toBe(1);
    expect((await run('apply --yes --without-data')).code).toBe(1);
    expect((await run(`prune --confirm ${(await plan()).pruneDigest}`)).code).toBe(1);
    expect([sim.world, attic, cellar].flatMap((world) => world.mutatingCalls())).toEqual([]);
    expect(listNodes('shop')).toEqual([node]);
  });

  it('is refused when one of its nodes is replaced, but not when one is added', async () => {
    const { sim, planStack } = await deployNodes(stack('shop', 'nodes: [local, attic]', WITH_VOLUME));
    sim.source.push(stack('shop', 'nodes: [local, cellar]', WITH_VOLUME));
    expect(await planStack('shop@cellar')).toMatchObject({ code: 'NODE_CHANGED' });
    sim.source.push(stack('shop', 'nodes: [local, attic, cellar]', WITH_VOLUME));
    expect(await planStack('shop@cellar')).toMatchObject({ state: 'install' });
  });

  it.each([
    ['a volume', WITH_VOLUME],
    ['an anonymous volume', compose('volumes: ["/data"]')],
  ])('is refused with %s on an unreachable node', async (_name, text) => {
    const { sim, attic, planStack } = await deployNodes(stack('shop', 'node: attic', text));
    attic.setReachable(false);
    sim.source.push(stack('shop', 'node: cellar', text));
    expect(await planStack('shop@cellar')).toMatchObject({ code: 'NODE_CHANGED' });
  });

  it('counts a folder only if a service wrote to it, or if it cannot be checked', async () => {
    const { sim, attic, planStack } = await deployNodes(stack('shop', 'node: attic', WITH_FOLDER));
    sim.source.push(stack('shop', 'node: cellar', WITH_FOLDER));
    expect(await planStack('shop@cellar')).toMatchObject({ state: 'install' });
    attic.setReachable(false);
    expect(await planStack('shop@cellar')).toMatchObject({ code: 'NODE_CHANGED' });
    attic.setReachable(true);
    const folder = join(sim.dir, 'stacks/shop@attic/tree/shop/data');
    mkdirSync(folder, { recursive: true });
    writeFileSync(join(folder, 'orders'), '1');
    expect(await planStack('shop@cellar')).toMatchObject({ code: 'NODE_CHANGED' });
  });

  it('is refused on another node after it was removed, but returns to its own', async () => {
    const { sim, converge, planStack, listNodes } = await deployNodes({
      ...stack('shop', 'node: attic', WITH_VOLUME),
      ...stack('blog', ''),
    });
    sim.source.push({ shop: null });
    await converge();
    sim.source.push(stack('shop', 'node: cellar', WITH_VOLUME));
    expect(await planStack('shop@cellar')).toMatchObject({ code: 'NODE_CHANGED' });
    sim.source.push(stack('shop', 'node: attic', WITH_VOLUME));
    await converge();
    expect(listNodes('shop')).toEqual(['attic']);
    expect(sim.deps.state.stack.leftData.entries().size).toBe(0);
  });

  it('starts empty when it is named with --without-data, and the old data stays', async () => {
    const { sim, run, converge, listNodes, attic } = await deployNodes(stack('shop', 'node: attic', WITH_VOLUME));
    sim.source.push(stack('shop', 'node: cellar', WITH_VOLUME));
    expect((await run('apply shop@cellar --without-data --yes')).code).toBe(0);
    await converge();
    expect(listNodes('shop')).toEqual(['cellar']);
    expect(attic.engine.volumes.has('shop_data')).toBe(true);
  });

  it('does not give its port to another stack while it waits', async () => {
    const text = WITH_VOLUME.replace('volumes: [', 'ports: ["8080:80"], volumes: [');
    const { sim, run, planStack, listNodes } = await deployNodes(stack('shop', 'node: attic', text));
    const proxy = 'services:\n  proxy: { image: windlass-test/web:1, ports: ["8080:80"] }\n';
    sim.source.push({ ...stack('shop', 'node: cellar', text), ...stack('proxy', 'node: attic', proxy) });
    expect(await planStack('proxy@attic')).toMatchObject({ code: 'PORT_TAKEN' });
    await run('apply --yes');
    expect(listNodes('shop')).toEqual(['attic']);
  });

  it('is kept by the controller too', async () => {
    const { sim, startController, until, getReady, listNodes } = await deployNodes(
      stack('shop', 'node: attic', WITH_VOLUME),
    );
    sim.source.push(stack('shop', 'node: cellar', WITH_VOLUME));
    await startController();
    await until(() => getReady('shop@cellar')?.reason === 'Conflict');
    await sim.run(sim.clock.sleep(5_000));
    expect(listNodes('shop')).toEqual(['attic']);
  });
});

describe('a stack without data', () => {
  it.each(['shop', 'store'])('is pruned only after %s is deployed on the new node', async (name) => {
    const { sim, run, converge, listNodes, cellar } = await deployNodes(stack('shop', 'node: attic'));
    sim.source.push({ shop: null, ...stack(name, 'node: cellar') });
    cellar.failNext('up');
    expect((await run('apply --yes')).code).toBe(1);
    expect(listNodes('shop')).toEqual(['attic']);
    await converge();
    expect([listNodes(name), listNodes('shop').includes('attic')]).toEqual([['cellar'], false]);
  });

  it('keeps running while the new node is unreachable', async () => {
    const { sim, run, listNodes, cellar } = await deployNodes(stack('shop', 'node: attic'));
    sim.source.push(stack('shop', 'node: cellar'));
    cellar.setReachable(false);
    expect((await run('apply --yes')).code).toBe(1);
    expect(listNodes('shop')).toEqual(['attic']);
  });

  it('leaves an unreachable node, whose record is deleted by name once the node is given up', async () => {
    const { sim, run, prune, converge, listNodes, attic } = await deployNodes(stack('shop', 'node: attic'));
    sim.source.push(stack('shop', 'node: cellar'));
    attic.setReachable(false);
    expect((await run('apply --yes')).code).toBe(1);
    expect(listNodes('shop')).toEqual(['attic', 'cellar']);
    sim.otherWorlds.delete('attic');
    sim.crash();
    await prune('shop@attic');
    await converge();
  });

  it('is moved by the controller', async () => {
    const { sim, startController, until, listNodes } = await deployNodes(stack('shop', 'node: attic'));
    await startController();
    sim.source.push(stack('shop', 'node: cellar'));
    await until(() => listNodes('shop').join() === 'cellar');
  });
});
