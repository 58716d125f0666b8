// Tests that production waits for staging, which is made from the same Compose file.
import { expect, it } from 'vitest';
import { compose, SlowWorkFleet } from './slow-work-fleet.ts';

const HEAD = 'apiVersion: windlass/v1\nkind: Stack\n';
const MINUTE_MS = 60_000;

/** Both stacks have run the versions 1 and 2. Staging is suspended, and a service of production is unhealthy. */
async function breakProduction() {
  const fleet = await SlowWorkFleet.deploy();
  const { sim, commands, call } = fleet;
  const release = (version: number) => sim.source.push({ 'staging/compose.yaml': compose(version) });
  sim.source.push({
    'staging/stack.yaml': HEAD,
    'production/stack.yaml': `${HEAD}files: [../staging/compose.yaml]\ndependsOn: [staging]\n`,
  });
  for (const version of [1, 2]) {
    release(version);
    await sim.run(commands.deployments.apply({ stacks: [], prune: false }, call));
  }
  await fleet.startController();
  await sim.run(commands.stacks.suspend({ stack: 'staging', reason: 'later', untilMs: 0 }, call));
  sim.world.setHealth('production-web-1', 'unhealthy');
  await fleet.until(() => sim.deps.store.conditions('production').some(({ reason }) => reason === 'Unhealthy'));
  const runs = (version: number) => () =>
    sim.world.containersOf('production').some(({ spec }) => spec.labels.version === String(version));
  return { fleet, release, runs };
}

it('keeps a new version from production while it is down, until staging has it', async () => {
  const { fleet, release, runs } = await breakProduction();
  release(3);
  expect(await fleet.within(MINUTE_MS, runs(3))).toBe(false);
  await fleet.sim.run(fleet.commands.stacks.resume({ stack: 'staging' }, fleet.call));
  expect(await fleet.within(2 * MINUTE_MS, runs(3))).toBe(true);
});

it('lets production return to a version that it has run', async () => {
  const { fleet, release, runs } = await breakProduction();
  release(1);
  expect(await fleet.within(MINUTE_MS, runs(1))).toBe(true);
});
