// The whole pipeline on the simulator: load → resolve → observe → diff → plan → converge → settle → record.

import { afterEach, describe, expect, it } from 'vitest';
import { Fault } from '../../../src/core/fault.ts';
import { recordManualRollback } from '../../../src/operations/deploy/rollback.ts';
import { findRollbackTarget } from '../../../src/operations/deploy/rollback-target.ts';
import { planPrune } from '../../../src/operations/lifecycle/prune-plan.ts';
import { uninstall } from '../../../src/operations/lifecycle/uninstall.ts';
import { updateStackStatus } from '../../../src/operations/reconcile/update-status.ts';
import type { EvaluatedStack } from '../../../src/operations/resolve/evaluated-stack.ts';
import { listInventory } from '../../../src/state/inventory.ts';
import { windlass } from '../../cli/fake-terminal.ts';
import { behaviours } from '../../sim/docker/behaviour.ts';
import { SimEnvironment } from '../../sim/sim-environment.ts';

const twoServices = (image = 'windlass-test/busybox:1') =>
  `services:\n  web:\n    image: ${image}\n  side:\n    image: windlass-test/busybox:1\n`;

describe('converging', () => {
  const sims: SimEnvironment[] = [];
  const open = (): SimEnvironment => {
    const sim = new SimEnvironment();
    sims.push(sim);
    return sim;
  };
  afterEach(() => {
    for (const sim of sims.splice(0)) sim.dispose();
  });
  const deployed = async (): Promise<SimEnvironment> => {
    const sim = open();
    sim.source.push({ 'stacks/shop/compose.yaml': twoServices(), 'stacks/blog/compose.yaml': twoServices() });
    const outcome = await sim.apply();
    expect([...outcome!.failures.values()].map(String)).toEqual([]);
    sim.world.clearCalls();
    return sim;
  };

  it('two runs without a change: the second makes no mutating engine call', async () => {
    const sim = await deployed();
    expect(await sim.apply()).toBeNull();
    expect(sim.world.mutatingCalls()).toEqual([]);
  });

  it('fails long before its timeout if a container is removed while the stack settles, and creates it in the retry', async () => {
    const sim = await deployed();
    sim.source.push({ 'stacks/shop/compose.yaml': twoServices('windlass-test/busybox:2') });
    const { id } = sim.world.container('shop-side-1');
    const startMs = sim.clock.nowMs();
    const removal = sim.clock.sleep(sim.deps.settings.settleMs / 2).then(() => sim.world.remove(id));
    expect((await sim.apply())?.failures.get('shop')).toMatchObject({
      code: 'SERVICE_CRASHED',
      data: { service: 'side' },
    });
    await removal;
    expect(sim.clock.nowMs() - startMs).toBeLessThan(60_000);
    expect((await sim.apply())?.failures.size).toBe(0);
    expect(sim.world.container('shop-side-1').id).not.toBe(id);
  });

  it('a README commit in a repository of stacks deploys nothing', async () => {
    const sim = await deployed();
    sim.source.push({ 'README.md': 'hello', 'stacks/shop/NOTES.md': 'note' });
    expect(await sim.apply()).toBeNull();
    expect(sim.world.mutatingCalls()).toEqual([]);
  });

  it('removing a service removes only its container, and the next run is a no-op', async () => {
    const sim = await deployed();
    sim.source.push({ 'stacks/shop/compose.yaml': 'services:\n  web:\n    image: windlass-test/busybox:1\n' });
    await sim.apply();
    expect(sim.world.mutatingCalls().map((call) => call.method)).toEqual(['remove']);
    sim.world.clearCalls();
    expect(await sim.apply()).toBeNull();
  });

  it.each([
    ['its name', 'data: { name: two }', 'data', 'two'],
    ['its key', 'store:', 'store', 'shop_store'],
  ])('renaming a volume (%s) with `onDataLeft: warn` keeps the old one and warns once', async (...row) => {
    const [, definition, key, name] = row;
    const sim = open();
    const compose = (uses: string, volumes: string) =>
      `services:\n  web:\n    image: windlass-test/busybox:1\n    volumes: ["${uses}:/d"]\nvolumes: { ${volumes} }\n`;
    sim.source.push({ 'stacks/shop/compose.yaml': compose('data', 'data: { name: one }') });
    await sim.apply();
    sim.source.push({
      'stacks/shop/compose.yaml': compose(key, definition),
      'stacks/shop/stack.yaml': 'apiVersion: windlass/v1\nkind: Stack\nonDataLeft: warn\n',
    });
    const warning = expect.stringMatching(new RegExp(`^volume one .*web \\(/d\\).*empty volume ${name}$`));
    const [evaluation] = await sim.evaluate();
    expect(evaluation?.kind === 'evaluated' && evaluation.diff.warnings).toEqual([warning]);
    sim.world.failNext('up');
    expect((await sim.apply())!.failures.size).toBe(1);
    const outcome = await sim.apply();
    expect([...outcome!.failures.values()].map(String)).toEqual([]);
    const listWarnings = () =>
      sim.deps.store
        .events({ stack: 'shop', afterSeq: 0, limit: 100 })
        .filter((event) => event.reason === 'VolumeLeft');
    expect(listWarnings()).toMatchObject([{ stack: 'shop', level: 'warning', message: warning }]);
    expect([...sim.world.engine.volumes.keys()].sort()).toEqual(['one', name].sort());
    expect(await sim.apply()).toBeNull();
    expect(listWarnings()).toHaveLength(1);
  });

  it('validate reports a relative mount target with its line', async () => {
    const sim = open();
    const mount = '{ type: volume, source: data, target: data }';
    sim.source.push({
      'stacks/shop/compose.yaml': `services:\n  web:\n    image: windlass-test/busybox:1\n    volumes: [${mount}]\nvolumes: { data: {} }\n`,
    });
    const { code, out } = await windlass(sim, ['validate']);
    expect([code, out]).toEqual([3, expect.stringMatching(/COMPOSE_MOUNT_TARGET.*"web".*"data"/)]);
    expect(out).toContain('stacks/shop/compose.yaml:2:3');
    expect(await sim.evaluate()).toMatchObject([{ kind: 'invalid', name: 'shop' }]);
  });

  it('a changed service is recreated and its neighbour is not', async () => {
    const sim = await deployed();
    const before = new Map(sim.world.containersOf('shop').map((container) => [container.name, container.id]));
    sim.source.push({ 'stacks/shop/compose.yaml': twoServices('windlass-test/web:1') });
    await sim.apply();
    const after = new Map(sim.world.containersOf('shop').map((container) => [container.name, container.id]));
    expect(after.get('shop-side-1')).toBe(before.get('shop-side-1'));
    expect(after.get('shop-web-1')).not.toBe(before.get('shop-web-1'));
  });

  it('the conditions of a rolled back stack describe the rejected revision, even after a newer push', async () => {
    const sim = await deployed();
    const good = await sim.source.fetch();
    sim.source.push({ 'stacks/shop/compose.yaml': twoServices('windlass-test/web:1') });
    const snapshot = await sim.ctx.reader.read(await sim.source.fetch());
    await recordManualRollback(sim.ctx, 'shop', snapshot, good);
    const shop = (await sim.evaluate()).find((evaluation) => evaluation.name === 'shop') as EvaluatedStack;
    expect(shop.snapshot.revision.commit).toBe(good);
    sim.source.push({ 'README.md': 'newer' });
    const newest = await sim.source.fetch();
    updateStackStatus(sim.deps, 'shop', {
      evaluated: shop,
      newest,
      verified: { kind: 'disabled' },
      outcome: { kind: 'in-sync' },
      failures: 0,
    });
    const ready = sim.deps.store.conditions('shop').find((condition) => condition.type === 'Ready');
    expect(ready).toMatchObject({ reason: 'RolledBack', revision: snapshot.revision.commit });
  });

  it('rolls back further when the commit of the previous version is lost', async () => {
    const sim = await deployed();
    const first = await sim.source.fetch();
    sim.source.push({ 'stacks/shop/compose.yaml': twoServices('windlass-test/web:1') });
    await sim.apply();
    const second = await sim.source.fetch();
    sim.source.push({ 'stacks/shop/compose.yaml': twoServices('windlass-test/web:2') });
    await sim.apply();
    const newest = await sim.source.fetch();
    const findTarget = async () =>
      (await findRollbackTarget(sim.ctx, 'shop', await sim.ctx.reader.read(newest), undefined)).commit;
    expect(await findTarget()).toBe(second);
    sim.crash();
    // A git error does not prove that the commit is lost, and must not select a different target.
    const { commit } = sim.source;
    sim.source.commit = async (id) => {
      if (id === second) throw new Fault('GIT_OBJECT_MISSING', 'fleet: fatal: out of memory');
      return commit.call(sim.source, id);
    };
    await expect(findTarget()).rejects.toThrow('out of memory');
    sim.source.commit = commit;
    sim.source.lose(second);
    expect(await findTarget()).toBe(first);
  });

  it('a stack whose first deploy never succeeded is pruned when it is removed from git', async () => {
    const sim = open();
    sim.world.setBehaviour('shop/web', behaviours.crashLoop);
    sim.source.push({ 'stacks/shop/compose.yaml': twoServices(), 'stacks/blog/compose.yaml': twoServices() });
    expect((await sim.apply())?.failures.has('shop')).toBe(true);
    expect(sim.deps.store.applied('shop')).toBeNull();
    expect(sim.world.containersOf('shop')).toHaveLength(2);
    sim.source.push({ 'stacks/shop': null });
    const snapshot = await sim.ctx.reader.read(await sim.source.fetch());
    const prunePlan = planPrune(sim.deps, snapshot.fleet, listInventory(sim.deps));
    expect([prunePlan.guard, prunePlan.removable.map((applied) => applied.stack)]).toEqual([null, ['shop']]);
    await sim.run(uninstall(sim.ctx, prunePlan.removable[0]!, 'test', new AbortController().signal));
    expect(sim.world.containersOf('shop')).toEqual([]);
    expect(listInventory(sim.deps).map((applied) => applied.stack)).toEqual(['blog']);
  });

  it('a broken file stops its own stack only', async () => {
    const sim = await deployed();
    sim.source.push({
      'stacks/shop/compose.yaml': 'services: [',
      'stacks/blog/compose.yaml': twoServices('windlass-test/web:1'),
    });
    const evaluations = await sim.evaluate();
    expect(evaluations.find((evaluation) => evaluation.name === 'shop')?.kind).toBe('invalid');
    await sim.apply();
    expect(sim.world.mutatingCalls().every((call) => !call.target.includes('shop'))).toBe(true);
    expect(sim.deps.store.applied('shop')).not.toBeNull();
  });

  it('an unreachable engine is an error, not an empty engine', async () => {
    const sim = await deployed();
    sim.world.setReachable(false);
    await expect(sim.evaluate()).rejects.toMatchObject({ code: 'ENGINE_UNREACHABLE' });
    sim.world.setReachable(true);
    expect(await sim.apply()).toBeNull();
  });

  it('a failing one-shot service fails the deploy', async () => {
    const sim = await deployed();
    sim.source.push({
      'stacks/shop/compose.yaml': `${twoServices()}  job:\n    image: windlass-test/busybox:1\n    x-windlass: {oneShot: true}\n`,
    });
    sim.world.setBehaviour('shop/job', { kind: 'exit', code: 3, afterMs: 100 });
    const outcome = await sim.apply();
    expect(outcome?.failures.get('shop')).toMatchObject({ code: 'ONE_SHOT_FAILED' });
    expect(sim.deps.store.applied('shop')?.desired.services.map((service) => service.name)).toEqual(['side', 'web']);
  });

  it('a crash loop is a failure inside the settle window, and is not deployed again each time', async () => {
    const sim = open();
    sim.world.setBehaviour('shop/web', behaviours.crashLoop);
    sim.source.push({
      'stacks/shop/compose.yaml': `services:\n  web:\n    image: windlass-test/busybox:1\n    restart: always\n`,
    });
    expect((await sim.apply())?.failures.get('shop')).toMatchObject({ code: 'SERVICE_CRASHED' });
    sim.world.clearCalls();
    expect((await sim.apply())?.failures.get('shop')).toMatchObject({ code: 'SERVICE_CRASHED' });
    expect(sim.world.mutatingCalls()).toEqual([]);
  });

  it('a port conflict between two stacks names both, and other stacks still deploy', async () => {
    const sim = open();
    const web = 'services:\n  web:\n    image: windlass-test/web:1\n    ports: ["127.0.0.1:28090:8080"]\n';
    sim.source.push({
      'stacks/a/compose.yaml': web,
      'stacks/b/compose.yaml': web,
      'stacks/c/compose.yaml': twoServices(),
    });
    const refused = (await sim.evaluate()).filter((evaluation) => evaluation.kind === 'refused');
    expect(refused).toMatchObject([
      { fault: { code: 'PORT_TAKEN', data: { stack: 'b', port: 28090, protocol: 'tcp', holder: 'stack a' } } },
    ]);
    await sim.apply();
    expect(sim.world.containersOf('c')).toHaveLength(2);
    expect(sim.world.containersOf('b')).toHaveLength(0);
  });

  it('a port conflict with an external container names that container', async () => {
    const sim = open();
    sim.world.addExternalContainer('squatter', { publishedPort: 28090 });
    sim.source.push({
      'stacks/a/compose.yaml': 'services:\n  web:\n    image: windlass-test/web:1\n    ports: ["28090:8080"]\n',
    });
    expect(await sim.evaluate()).toMatchObject([
      {
        kind: 'refused',
        fault: { code: 'PORT_TAKEN', data: { stack: 'a', port: 28090, protocol: 'tcp', holder: 'container squatter' } },
      },
    ]);
  });
});
