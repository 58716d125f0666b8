// Services that refer to one that has failed, is disabled or has no container, and containers that never ran.
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import { windlass } from '../../cli/fake-terminal.ts';
import { SimEnvironment } from '../../sim/sim-environment.ts';
import { apply, CRASHES, DATA, listRunning, oneShot, render, server, trace, waitsFor } from './migration-fixture.ts';

let sim: SimEnvironment;
beforeEach(() => {
  sim = new SimEnvironment();
});
afterEach(() => sim.dispose());

const optional = (service: string, condition: string) => ({
  depends_on: { [service]: { condition, required: false } },
});

describe('an optional one-shot that fails', () => {
  const release = (version: number, others = {}) => ({
    services: {
      warm: oneShot(version, 'sleep 1; exit 1'),
      app: server(version, optional('warm', 'service_completed_successfully')),
      ...others,
    },
  });

  it('is reported, blocks neither an install nor an update, and does not run again', async () => {
    expect(await apply(sim, release(1))).toBe('+warm1 -warm1 +app1');
    expect(await apply(sim, release(2))).toBe('+warm2 -warm2 -app1 +app2');
    expect(sim.deps.store.applied('shop')?.failedOneShots).toEqual(['warm']);
    expect(await sim.apply()).toBeNull();
  });

  it('still fails the deploy if another service requires it', async () => {
    await apply(sim, release(1, { worker: server(1, waitsFor('warm')) }), 'ONE_SHOT_FAILED');
    expect(listRunning(sim)).toEqual([]);
  });
});

it('starts a service whose optional dependency has crashed in an earlier stage, and reports that dependency', async () => {
  const migrate = oneShot(1, 'sleep 1', optional('cache', 'service_healthy'));
  const app = server(1, {
    depends_on: { ...optional('cache', 'service_healthy').depends_on, ...waitsFor('migrate').depends_on },
  });
  await apply(sim, { services: { cache: server(1, CRASHES), migrate, app } }, 'SERVICE_CRASHED');
  expect(listRunning(sim)).toEqual(['app1']);
});

describe('volumes_from a completed one-shot', () => {
  const release = (version: number) => ({
    services: {
      store: oneShot(1, 'sleep 1', { ...DATA, 'x-windlass': { oneShot: true } }),
      app: server(version, { volumes_from: ['store'] }),
    },
  });
  beforeEach(async () => {
    await apply(sim, release(1));
    sim.world.remove('shop-store-1');
  });

  it('updates the service on the same volume after a prune, and does not run the one-shot', async () => {
    expect(await apply(sim, release(2))).toBe('-app1 +app2');
    expect(sim.world.container('shop-app-1').spec.mounts).toMatchObject([{ name: 'shop_data', destination: '/data' }]);
    expect(await sim.apply()).toBeNull();
  });

  it('heals the service after a prune, and does not run the one-shot', async () => {
    sim.world.remove('shop-app-1');
    expect(await apply(sim, release(1))).toBe('+app1');
    expect(await sim.apply()).toBeNull();
  });

  it('runs the one-shot again if the volume is gone too', async () => {
    sim.world.remove('shop-app-1');
    sim.world.engine.removeVolume('shop_data');
    await windlass(sim, ['apply', '--yes']);
    await windlass(sim, ['stack', 'acknowledge', 'shop']);
    const read = trace(sim);
    await sim.apply();
    expect(read()).toContain('+store1');
    expect(listRunning(sim)).toEqual(['app1']);
  });

  it('runs the one-shot and recreates the service if a commit gives them another volume', async () => {
    const files = render({ ...release(1), settings: { onDataLeft: 'allow' } });
    const compose = JSON.stringify({ ...release(1), volumes: { data: { name: 'renamed' } } });
    sim.source.push({ ...files, 'shop/compose.yaml': compose });
    const read = trace(sim);
    await sim.apply();
    expect(read()).toMatch(/\+store1.*\+app1/);
    expect(sim.world.container('shop-store-1').spec.mounts).toMatchObject([{ name: 'renamed' }]);
    expect(await sim.apply()).toBeNull();
  });
});

describe('a pruned migration', () => {
  const services = {
    vpn: server(1),
    app: server(1, { ...DATA, network_mode: 'service:vpn' }),
    migrate: oneShot(1, 'sleep 1', { 'x-windlass': { oneShot: true } }),
  };
  const OTHER = { volumes: ['other:/data'] };
  beforeEach(async () => {
    await apply(sim, { services });
    sim.world.remove('shop-migrate-1');
  });

  it('does not run again because a server that shares its network has lost an anonymous volume', async () => {
    for (const name of ['shop-app-1', 'shop-vpn-1']) sim.world.remove(name);
    const location = { kind: 'volume', node: 'local', name: 'a'.repeat(64) } as const;
    const uses = [{ service: 'vpn', target: '/cache', location, isWritable: true }];
    sim.deps.state.stack.storage.put('shop', { atMs: 0, uses, leftBehind: [] });
    expect(await apply(sim, { services, settings: { onDataLeft: 'allow' } })).toBe('+vpn1 +app1');
  });

  it('does not run again because a commit adds a server with a volume', async () => {
    expect(await apply(sim, { services: { ...services, cache: server(1, OTHER) } })).toBe('+cache1');
  });

  it('runs again if a server with an empty volume takes the place of another', async () => {
    const { app, ...others } = services;
    expect(
      await apply(sim, { services: { ...others, next: { ...app, ...OTHER } }, settings: { onDataLeft: 'allow' } }),
    ).toContain('+migrate1');
  });
});

describe('inline files', () => {
  const push = (version: number, secrets: object) =>
    sim.source.push({
      'shop/compose.yaml': JSON.stringify({ services: { app: server(version, { secrets: ['key'] }) }, secrets }),
      'shop/.env': 'KEY=correct-horse\n',
    });

  it.each([
    ['a deploy', ['apply', '--yes']],
    ['`stack start`', ['stack', 'start', 'shop']],
  ])('reach a container that never ran, because %s lets Compose start it', async (_name, command) => {
    push(1, { key: { environment: 'KEY' } });
    await sim.apply();
    const { spec } = sim.world.container('shop-app-1');
    sim.world.remove('shop-app-1');
    sim.world.engine.create(spec);
    const start = vi.spyOn(sim.deps.engine, 'start');
    expect((await windlass(sim, command)).code).toBe(0);
    expect(listRunning(sim)).toEqual(['app1']);
    expect(start).not.toHaveBeenCalled();
  });

  it.each([
    { files: { secrets: ['key'] }, code: 1, running: [] },
    { files: { volumes: ['./conf:/conf:ro'] }, code: 0, running: ['app2'] },
  ])(
    'alone keep `stack start` from starting what a failed deploy has created: $files',
    async ({ files, code, running }) => {
      const pushVersion = (version: number, more = {}) =>
        sim.source.push({
          'shop/compose.yaml': JSON.stringify({
            services: { app: server(version, { ...files, ...more }) },
            secrets: { key: { environment: 'KEY' } },
          }),
          'shop/.env': 'KEY=correct-horse\n',
          'shop/conf': 'text',
        });
      pushVersion(1);
      await sim.apply();
      pushVersion(2, CRASHES);
      await sim.apply();
      const { spec } = sim.world.container('shop-app-1');
      sim.world.remove('shop-app-1');
      sim.world.engine.create(spec);
      const read = trace(sim);
      expect((await windlass(sim, ['stack', 'start', 'shop'])).code).toBe(code);
      expect(read().match(/(?<=\+)\w+/g) ?? []).toEqual(running);
    },
  );

  it('whose variable is unset fail a deploy before it runs a migration or stops a container', async () => {
    push(1, { key: { environment: 'KEY' } });
    await sim.apply();
    const read = trace(sim);
    const services = { migrate: oneShot(2, 'sleep 1'), app: server(2, { secrets: ['key'], ...waitsFor('migrate') }) };
    sim.source.push({
      'shop/compose.yaml': JSON.stringify({ services, secrets: { key: { environment: 'MISTYPED' } } }),
    });
    expect(await sim.evaluate()).toMatchObject([{ kind: 'refused', fault: { code: 'VALUE_LOST' } }]);
    const { err } = await windlass(sim, ['apply', 'shop', '--yes', '--accept-loss']);
    expect(err).toMatch(/error\[COMPOSE_INVALID\].*MISTYPED/);
    expect(read()).toBe('');
  });
});
