// Plans and deploys of a Swarm stack change only what differs, and succeed only once the tasks are up.

import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import { NAMESPACE_LABEL } from '../../../src/core/swarm/objects.ts';
import { checkRegistry } from '../../../src/operations/images/check-registry.ts';
import { computeSimImageId } from '../../sim/docker/world.ts';
import { CRASHING, SwarmFixture, WEB } from './swarm-fixture.ts';

let shop: SwarmFixture;
beforeEach(() => {
  shop = new SwarmFixture();
});
afterEach(() => shop.dispose());

async function deploy(services: object, settings = '', rest: object = {}): Promise<void> {
  shop.declare(services, settings, rest);
  expect(await shop.apply()).toBeUndefined();
  expect(await shop.listChanges()).toEqual([]);
}

describe('the plan', () => {
  it('names the changed fields without secrets, and only their service is updated', async () => {
    await deploy({ db: WEB, web: { ...WEB, environment: { MODE: 'first', PASSWORD: 'old-hunter2' } } });
    shop.declare({ db: WEB, web: { ...WEB, environment: { MODE: 'second', PASSWORD: 'new-hunter2' } } });
    expect((await shop.evaluate()).diff.changes).toMatchObject([
      {
        cause: 'definition-changed',
        fields: [
          { path: 'environment.MODE', before: 'first', after: 'second' },
          { path: 'environment.PASSWORD', before: '(secret)', after: '(secret)' },
        ],
      },
    ]);
    expect(await shop.apply()).toBeUndefined();
    expect(shop.listCalls()).toEqual(['update shop_web']);
  });

  it('warns if new constraints take a service away from its local volume', async () => {
    const volumes = { volumes: { data: {} } };
    const placed = (constraint: string) => {
      const deploy = { placement: { constraints: [constraint] } };
      return { db: { ...WEB, volumes: ['data:/data'], deploy }, web: { ...WEB, deploy } };
    };
    await deploy(placed('node.hostname == worker1'), '', volumes);
    shop.declare(placed('node.role == worker'), '', volumes);
    expect((await shop.evaluate()).diff.leaves).toBeUndefined();
    shop.declare(placed('node.hostname == worker2'), '', volumes);
    expect((await shop.evaluate()).diff.leaves).toEqual([expect.stringMatching(/shop_data .* of db .* on worker1/)]);
  });

  it('finds manual changes, and hides a value that it does not know', async () => {
    await deploy({ a: WEB, b: WEB, c: WEB });
    shop.edit('a', { Env: ['EXTRA=Zx81-unknown'] });
    shop.swarm.scale('shop_b', 3);
    shop.swarm.removeService('shop_c');
    const { diff } = await shop.evaluate();
    expect(diff.situation).toBe('drift');
    expect(JSON.stringify(diff)).not.toContain('Zx81');
    expect(await shop.listChanges()).toEqual([
      'update a service-edited',
      'update b scaled-down',
      'create c service-missing',
    ]);
    expect(await shop.apply()).toBeUndefined();
    expect(await shop.listChanges()).toEqual([]);
  });

  it('ignores a forced update, explicit defaults and the order of variables, and scales without a restart', async () => {
    const web = { ...WEB, environment: { A: '1', B: '2' } };
    await deploy({ web });
    const defaults = { RestartPolicy: { Condition: 'any', Delay: 5e9, MaxAttempts: 0 }, Resources: { Limits: {} } };
    shop.edit('web', { Env: ['B=2', 'A=1'], StopGracePeriod: 10e9, DNSConfig: {} }, { ...defaults, ForceUpdate: 1 });
    await shop.wait(8_000);
    expect(await shop.listChanges()).toEqual([]);
    const [task] = shop.listTaskIds('web');
    await deploy({ web: { ...web, deploy: { replicas: 2 } } });
    expect(shop.listTaskIds('web')).toEqual([task, expect.any(String)]);
  });
});

it('leaves the manager’s disk alone, and lets the nodes check their bind mounts', async () => {
  const getSides = vi.fn();
  Object.assign(shop.sim.hostFiles, { getSides });
  // On the node of a task, the folder is read in order to notice if it vanishes.
  const placement = { constraints: ['node.hostname == worker1'] };
  await deploy({ web: { ...WEB, volumes: ['/srv/media:/media'], deploy: { placement } } });
  expect(getSides).not.toHaveBeenCalled();
  expect(shop.sim.deps.store.written('shop')).toEqual({});
});

describe('ownership', () => {
  it('needs adopt for a running stack, and then sends nothing', async () => {
    shop.declare({ web: WEB });
    const { swarm } = (await shop.evaluate()).resolved.desired;
    for (const { spec } of swarm!.networks) shop.swarm.createNetwork(spec);
    shop.swarm.createService(swarm!.services[0]!.spec);
    shop.edit('web', { Image: `${WEB.image}@sha256:${'a'.repeat(64)}` });
    expect(await shop.apply()).toMatchObject({ code: 'PROJECT_CONFLICT' });
    await deploy({ web: WEB }, 'adopt: true');
    expect(shop.listCalls()).toEqual([]);
  });

  it('refuses a takeover that would lose a variable', async () => {
    shop.declare({ web: WEB }, 'adopt: true');
    const { swarm } = (await shop.evaluate()).resolved.desired;
    for (const { spec } of swarm!.networks) shop.swarm.createNetwork(spec);
    shop.swarm.createService(swarm!.services[0]!.spec);
    shop.edit('web', { Env: ['DB_PASSWORD=from-the-shell'] });
    expect(await shop.sim.evaluate()).toMatchObject([
      { fault: { code: 'DATA_NOT_ADOPTED' }, evaluated: { diff: { losses: ['environment.DB_PASSWORD of web'] } } },
    ]);
  });

  it('removes undeclared services and networks, and never touches a foreign service', async () => {
    const TaskTemplate = { ContainerSpec: { Image: WEB.image } };
    shop.swarm.createService({ Name: 'shop_other', Labels: { [NAMESPACE_LABEL]: 'else' }, TaskTemplate });
    await deploy({ web: WEB, old: { ...WEB, networks: ['back'] } }, '', { networks: { back: {} } });
    await deploy({ web: WEB });
    expect(shop.listCalls()).toEqual(['remove shop_old']);
    expect(shop.swarm.networks.map(({ Name }) => Name)).toEqual(['shop_default']);
    shop.declare({ web: WEB, other: WEB });
    expect(await shop.apply()).toMatchObject({ code: 'NAME_TAKEN' });
  });

  it('refuses to start a copy of a stack whose name differs only in case', async () => {
    const TaskTemplate = { ContainerSpec: { Image: WEB.image } };
    shop.swarm.createService({ Name: 'Shop_web', Labels: { [NAMESPACE_LABEL]: 'Shop' }, TaskTemplate });
    shop.declare({ db: WEB, web: WEB }, 'adopt: true');
    expect(await shop.apply()).toMatchObject({ code: 'NAME_TAKEN' });
    expect(shop.listCalls()).toEqual([]);
  });

  it('recreates a service whose mode changed, and refuses a changed network', async () => {
    await deploy({ web: WEB });
    await deploy({ web: { ...WEB, deploy: { mode: 'global' } } });
    expect(shop.listCalls()).toEqual(['remove shop_web', 'create shop_web']);
    expect(shop.listTaskIds('web')).toHaveLength(3);
    shop.declare({ web: WEB }, '', { networks: { default: { internal: true } } });
    expect(await shop.apply()).toMatchObject({ code: 'NETWORK_IN_USE' });
  });
});

describe('success', () => {
  it('accepts jobs, one-shots and no replicas, and does not run them again', async () => {
    const done = { ...WEB, command: ['true'] };
    const services = {
      job: { ...done, deploy: { mode: 'replicated-job' } },
      once: { ...done, deploy: { restart_policy: { condition: 'none' } } },
      zero: { ...WEB, deploy: { replicas: 0 } },
    };
    await deploy(services);
    expect(shop.sim.deps.store.applied('shop')?.roles).toEqual({
      job: 'completed',
      once: 'completed',
      zero: 'running',
    });
    await deploy({ ...services, web: WEB });
    expect(shop.listCalls()).toEqual(['create shop_web']);
  });

  it.each([
    ['a crash loop', CRASHING, 'SERVICE_CRASHED', 'non-zero exit (3)'],
    ['a rejected task', { image: 'windlass-test/none:1' }, 'IMAGE_PULL_FAILED', 'No such image'],
    [
      'a pending task',
      { ...WEB, deploy: { placement: { constraints: ['node.labels.a == b'] } } },
      'SETTLE_TIMEOUT',
      'no suitable node',
    ],
    [
      'a failed job',
      { ...CRASHING, deploy: { mode: 'replicated-job', restart_policy: { condition: 'none' } } },
      'ONE_SHOT_FAILED',
      'non-zero exit (3)',
    ],
  ])('fails on %s, with its reason', async (_name, web, code, reason) => {
    shop.declare({ web }, 'timeout: 20s');
    expect(await shop.apply()).toMatchObject({ code, message: expect.stringContaining(reason) });
    expect((await shop.evaluate()).health.problems[0]?.message).toContain(reason);
    expect(shop.sim.deps.store.applied('shop')).toBeNull();
  });

  it('runs a failed job again on a retry', async () => {
    shop.world.setBehaviour('shop/job', { kind: 'exit', code: 1 });
    shop.declare({ job: { ...WEB, deploy: { mode: 'replicated-job', restart_policy: { condition: 'none' } } } });
    expect(await shop.apply()).toMatchObject({ code: 'ONE_SHOT_FAILED' });
    shop.world.setBehaviour('shop/job', { kind: 'exit', code: 0 });
    expect(await shop.apply()).toBeUndefined();
  });

  it.each([1, 2, 3])('completes a deploy that crashed at its change %i', async (count) => {
    await deploy({ a: WEB, b: WEB });
    shop.declare({ a: { ...WEB, deploy: { mode: 'global' } }, b: { image: 'windlass-test/web:2' } });
    shop.world.clearCalls();
    shop.world.crashAt(count, 'after', 'mutating');
    expect(await shop.apply()).toBeDefined();
    shop.sim.crash();
    expect(await shop.apply()).toBeUndefined();
    expect(await shop.listChanges()).toEqual([]);
  });
});

it('warns that scheduled updates skip a service without a digest', async () => {
  await deploy({ web: WEB });
  expect((await shop.evaluate()).diff.warnings).toEqual([]);
  shop.declare({ web: WEB }, 'imageUpdates: { schedule: "0 4 * * *" }');
  expect(await shop.evaluate()).toMatchObject({
    images: { unfollowed: ['web'] },
    diff: { warnings: [expect.stringContaining('imageUpdates')] },
  });
});

it('pins the digest, keeps it when the tag moves, and takes what a registry check finds', async () => {
  const web = { image: 'registry.test/app:1' };
  const settings = 'imageUpdates: { schedule: "0 4 * * *" }';
  shop.world.publish(web.image, '1');
  await deploy({ web }, settings);
  const first = shop.readContainer('web').Image;
  expect(first).toMatch(/^registry\.test\/app:1@sha256:/);
  shop.world.publish(web.image, '2');
  shop.swarm.removeService('shop_web');
  await deploy({ web: { ...web, environment: { A: '1' } } }, settings);
  expect(shop.readContainer('web').Image).toBe(first);
  await checkRegistry(
    shop.sim.ctx,
    { name: 'shop', imageSchedule: '0 4 * * *' },
    new Map(),
    new AbortController().signal,
  );
  expect((await shop.evaluate()).images.unfollowed).toEqual([]);
  expect(await shop.listChanges()).toEqual(['update web image-moved']);
  expect(await shop.apply()).toBeUndefined();
  expect(shop.readContainer('web').Image).not.toBe(first);
  expect(await shop.listChanges()).toEqual([]);
});

it('restarts no task for a rebuild that leaves the platform of the nodes as it is', async () => {
  const image = 'registry.test/app:1';
  const { world, sim } = shop;
  const { signal } = new AbortController();
  const check = () =>
    checkRegistry(sim.ctx, { name: 'shop', imageSchedule: '0 4 * * *' }, new Map(), signal, { isRequested: true });
  world.hasContainerdStore = true;
  world.publish(image, '1');
  await deploy({ web: { image } }, 'imageUpdates: { schedule: "0 4 * * *" }');
  await sim.run(sim.deps.engine.pull(image, signal));
  world.builtContents.set(computeSimImageId(image, 'rebuilt'), computeSimImageId(image, '1'));
  world.publish(image, 'rebuilt');
  expect(await sim.run(check())).toMatchObject({ found: [], failure: undefined });
  expect(await shop.listChanges()).toEqual([]);
  world.publish(image, '2');
  await sim.run(check());
  expect(await shop.listChanges()).toEqual(['update web image-moved']);
});
