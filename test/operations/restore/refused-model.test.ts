// A restore is not planned for a model that Compose would refuse after the switch.
import { expect, it, vi } from 'vitest';
import { Fault } from '../../../src/core/fault.ts';
import { deployShop, expectUnchanged, planned } from './restore-fixture.ts';

it('refuses the plan, and changes nothing', async () => {
  const { world, archive } = await deployShop();
  const { engine } = world.sim.deps;
  const resolve = engine.resolve.bind(engine);
  vi.spyOn(engine, 'resolve').mockImplementation(async (input) => {
    if (input.isModel) throw new Fault('COMPOSE_INVALID', 'invalid compose project');
    return resolve(input);
  });
  world.sim.world.clearCalls();
  await expect(planned(world, { archive })).rejects.toMatchObject({ code: 'COMPOSE_INVALID', data: { stack: 'shop' } });
  expect(world.sim.world.mutatingCalls()).toEqual([]);
  expectUnchanged(world);
});
