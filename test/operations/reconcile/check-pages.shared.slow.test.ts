// Tests on the simulator that a stack is asked for its known working page after a restore and after a rollback.
import { expect, it } from 'vitest';
import { observePages } from '../../../src/controller/notifications/observe-stacks.ts';
import { findCondition } from '../../../src/core/status/condition.ts';
import { drill } from '../../../src/operations/restore/drill/drill.ts';
import { SlowWorkFleet, stack } from '../../controller/slow-work-fleet.ts';
import { never } from '../../sim/restore-world.ts';
import { execute, planWork } from '../restore/partial-fixture.ts';

/** A drill has seen the page work, and now it answers 500. */
async function deployWithBrokenPage(settings = '') {
  const fleet = await SlowWorkFleet.deploy(settings);
  const { sim, world } = fleet;
  const page = { status: 200, location: null, html: '' };
  sim.world.serve = ({ name }) => (name.includes('-web-') ? { 80: () => page } : {});
  await sim.run(drill(world.ctx, stack, { signal: never }));
  page.status = 500;
  return { fleet, page, readHealthy: () => findCondition(sim.deps.store.conditions(stack), 'Healthy')?.status };
}

it('reports a bad answer after a restore, undoes nothing, and clears it when the page works', async () => {
  const { fleet, page, readHealthy } = await deployWithBrokenPage();
  const { world, sim, archive } = fleet;
  const findAlert = () => {
    const findings = new Map();
    observePages({ scope: { deps: sim.deps }, problems: new Map([['page/shop', {}]]), findings });
    return findings.get('page/shop');
  };
  world.data.set('shop_data', 'later rows');
  expect(await execute(world, await planWork(world, { archive, only: ['data'] }))).toContain('answered 500');
  expect(world.data.get('shop_data')).toBe('rows');
  expect(readHealthy()).toBe('False');
  expect(findAlert()).toMatchObject({ state: 'failing', content: { reason: 'PageFailed' } });

  await fleet.startController('Unhealthy');
  page.status = 200;
  await fleet.until(() => fleet.status.reason === 'Succeeded');
  expect(findAlert()).toMatchObject({ state: 'clear' });
});

it('asks a version from an archive for the page that git names', async () => {
  const { world, archive } = (await deployWithBrokenPage('ask: { web: { paths: [/orders] } }')).fleet;
  expect(await execute(world, await planWork(world, { archive }))).toContain('answered 500 for /orders');
});

it('ends a rollback before the answer, and lets the fix through', async () => {
  const { fleet, page, readHealthy } = await deployWithBrokenPage();
  await fleet.startController();
  await fleet.sim.run(fleet.commands.deployments.rollback({ stack }, fleet.call));
  expect(await fleet.within(30_000, () => fleet.runs(1) && !fleet.isLocked)).toBe(true);
  await fleet.until(() => readHealthy() === 'False');
  expect(fleet.listRuns('rollback')).toMatchObject([{ outcome: 'succeeded', message: expect.stringContaining('500') }]);

  page.status = 200;
  fleet.release(3);
  await fleet.until(() => fleet.runs(3) && fleet.status.reason === 'Succeeded');
});

it('asks once after a rollback without a controller', async () => {
  const { fleet, readHealthy } = await deployWithBrokenPage();
  await fleet.sim.run(fleet.commands.deployments.rollback({ stack }, fleet.call));
  expect(fleet.runs(1)).toBe(true);
  expect(readHealthy()).toBe('False');
});

it('knows a page that has worked only on the copy of an update', async () => {
  const fleet = await SlowWorkFleet.deploy('safeUpdates: when-possible');
  const { sim, world, archive } = fleet;
  sim.world.serve = ({ name, spec }) => {
    const status = /VERSION\W+3/.test(JSON.stringify(spec.settings)) ? 200 : 500;
    return name.includes('-web-') ? { 80: () => ({ status, location: null, html: '' }) } : {};
  };
  fleet.release(3);
  await sim.run(fleet.commands.deployments.apply({ stacks: [], prune: false }, fleet.call));
  expect(await execute(world, await planWork(world, { archive }))).toContain('answered 500');
});
