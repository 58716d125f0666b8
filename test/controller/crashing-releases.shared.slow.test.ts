// A release that crashes is tried a limited number of times, and a pause between two crashes is no recovery.
import { afterEach, expect, it } from 'vitest';
import { resetOneShotAttempts } from '../../src/operations/reconcile/reset-one-shot-attempts.ts';
import { behaviours } from '../sim/docker/behaviour.ts';
import { OutageFleet, type Runtime } from './notifications/outage-fleet.ts';

let fleet: OutageFleet;
afterEach(() => fleet.dispose());

const web = 'healthcheck: { test: [CMD, "true"] }, deploy: { update_config: { order: start-first } }';
const isStalled = () =>
  fleet.sim.deps.store.conditions('shop').some(({ type, status }) => type === 'Stalled' && status === 'True');
const countAttempts = () => fleet.sim.deps.store.attempt('shop')?.count ?? 0;

const FAILURES = { ...behaviours, 'no start': { kind: 'refuse', message: 'executable file not found' } } as const;

it.each(['exit1', 'unhealthy', 'no start'] as const)(
  'limits the attempts of a start-first release: %s',
  async (behaviour) => {
    fleet = new OutageFleet();
    const settings = 'oneShotAttempts: 2\nhooks: { pre_update: [{ sleep: 1s }] }';
    await fleet.install(fleet.shop({ web, settings }));
    const { world } = fleet.sim;
    const serving = world.container('shop-web-1').id;
    world.setBehaviour('windlass-test/web:2', FAILURES[behaviour]);
    fleet.push(fleet.shop({ version: 2, web, settings }));
    await fleet.until(isStalled);
    await fleet.restart();
    await fleet.pass(30_000);
    expect(countAttempts()).toBe(2);
    expect(world.container('shop-web-1')).toMatchObject({ id: serving, state: 'running' });

    world.setBehaviour('windlass-test/web:2', null);
    resetOneShotAttempts(fleet.sim.deps, 'shop');
    expect(isStalled()).toBe(false);
    await fleet.restart();
    await fleet.until(() => fleet.readReady()?.status === 'True');
  },
);

it('keeps trying a start-first release while the old one is broken too', async () => {
  fleet = new OutageFleet();
  await fleet.install(fleet.shop({ web }));
  fleet.sim.world.setHealth('shop-web-1', 'unhealthy');
  fleet.sim.world.setBehaviour('windlass-test/web:2', behaviours.unhealthy);
  fleet.push(fleet.shop({ version: 2, web, settings: 'oneShotAttempts: 1' }));
  await fleet.until(() => countAttempts() === 3);
  expect(isStalled()).toBe(false);
});

it.each<Runtime>(['compose', 'swarm'])('says Recovered only after the last crash interval on %s', async (runtime) => {
  fleet = new OutageFleet(runtime);
  await fleet.install(fleet.shop({ web: runtime === 'swarm' ? '' : 'healthcheck: { test: [CMD, "true"] }' }));
  const { world, deps } = fleet.sim;
  const setDown = (isDown: boolean): void => {
    if (runtime === 'compose') world.setBehaviour('shop/web', isDown ? { kind: 'refuse', message: 'busy' } : null);
    else world.swarm.setNodeState(world.swarm.nodes[0]?.Description?.Hostname ?? '', isDown ? 'down' : 'ready');
  };
  const countRecoveries = (entries: readonly { readonly reason: string }[]) =>
    entries.filter(({ reason }) => reason === 'Recovered').length;
  await fleet.pass(60_000);
  fleet.relaunch(null);
  if (runtime === 'swarm') await fleet.until(() => world.swarm.liveTasks('shop_web').length === 0);
  setDown(true);
  await fleet.until(() => fleet.messages.some(({ status }) => status === 'firing'));
  setDown(false);
  await fleet.until(() => fleet.readReady()?.status === 'True');

  await fleet.pass(45_000);
  expect(countRecoveries(deps.store.events({ stack: 'shop' }))).toBe(0);
  expect(countRecoveries(fleet.messages)).toBe(0);
  await fleet.pass(50_000);
  expect(countRecoveries(deps.store.events({ stack: 'shop' }))).toBe(1);
  expect(countRecoveries(fleet.messages)).toBe(1);
});
