// A commit repairs `web`, while `app`, which it leaves alone, is still failing for lack of it.
import { describe, expect, it } from 'vitest';
import { behaviours } from '../sim/docker/behaviour.ts';
import { HookFleet, job, shop } from './hook-fleet.ts';

const fleet = new HookFleet();
const CHECK = 'healthcheck: { test: "true", interval: 10s, timeout: 2s }';
const base = {
  web: CHECK,
  services: `  app: { image: "windlass-test/web:1", restart: always, ${CHECK} }
  tool: { image: "windlass-test/web:1", depends_on: [web] }\n`,
  settings: 'onFailure: rollback\n',
};

async function startFailing(behaviour, forMs) {
  await fleet.deploy(shop(base));
  await fleet.stop();
  fleet.sim.world.setBehaviour('shop/app', behaviour);
  await fleet.sim.run(fleet.sim.deps.engine.restart(fleet.container('app').id));
  await fleet.pass(forMs);
}

async function startFix(more = {}) {
  const commit = fleet.sim.source.push(shop({ ...base, version: 2, ...more }));
  await fleet.start();
  await fleet.until(() => fleet.container('web')?.spec.image.endsWith(':2'));
  await fleet.until(() => fleet.container('web')?.health === 'healthy');
  return commit;
}

async function expectDeployed(commit, phases = '') {
  await fleet.until(() => fleet.condition()?.status === 'True' && fleet.condition()?.revision === commit);
  expect(fleet.runs()).toEqual([`deploy succeeded: ${phases}`, 'deploy succeeded: ']);
}

describe('the deploy waits for an untouched service', () => {
  it.each([
    ["in the engine's restart delay", 30_000, 500],
    ['that crashes again while the repaired one is starting', 1_000, 8_000],
  ])('%s', async (_title, failingMs, bootMs) => {
    await startFailing(behaviours.crashLoop, failingMs);
    fleet.sim.world.setBehaviour('shop/web', behaviours.slowStart(bootMs));
    const commit = await startFix();
    fleet.sim.world.setBehaviour('shop/app', behaviours.serve);
    await expectDeployed(commit);
  });

  it('if a pre hook has already started the repaired one', async () => {
    await startFailing(behaviours.crashLoop, 30_000);
    fleet.sim.world.kill('shop-web-1');
    const commit = await startFix({ hooks: '  pre_update: [{ job: work }]\n', work: job('true', 'service: tool\n') });
    fleet.sim.world.setBehaviour('shop/app', behaviours.serve);
    await expectDeployed(commit, 'pre_update');
  });

  it('until its next health check', async () => {
    await startFailing(behaviours.unhealthy, 1_000);
    const commit = await startFix();
    await fleet.pass(9_000);
    fleet.sim.world.setHealth('shop-app-1', 'healthy');
    await expectDeployed(commit);
  });
});

it.each(['crashLoop', 'unhealthy'])('the deploy fails well before its timeout if %s remains', async (kind) => {
  await startFailing(behaviours[kind], 30_000);
  await startFix();
  await fleet.until(() => fleet.runs().includes('deploy failed: '));
});

it('does not wait for a service that worked before the deploy', async () => {
  await fleet.deploy(shop(base));
  const { world, deps } = fleet.sim;
  const { up } = deps.engine;
  deps.engine.up = async (input) => {
    await up(input);
    world.setHealth('shop-app-1', 'unhealthy');
  };
  fleet.sim.source.push(shop({ ...base, version: 2 }));
  await fleet.until(() => fleet.runs().includes('deploy failed: '), 8_000);
});
