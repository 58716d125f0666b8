// Tests that the data of a removed stack stays in the status for as long as nobody has dealt with it.
import { expect, it } from 'vitest';
import { acknowledgeData } from '../../../src/app/stacks/left-behind.ts';
import { listStacks } from '../../../src/app/stacks/status.ts';
import { uninstall } from '../../../src/operations/lifecycle/uninstall.ts';
import { windlass } from '../../cli/fake-terminal.ts';
import { never } from '../../sim/restore-world.ts';
import { deployPrograms, execute, planWork } from '../restore/partial-fixture.ts';

it('lists each volume until it is purged, mounted again or acknowledged', async () => {
  const { world } = await deployPrograms();
  const { sim, ctx } = world;
  const remove = () => sim.run(uninstall(ctx, sim.deps.store.applied('shop')!, 'prune', never));
  const findShop = () => listStacks(ctx).find(({ name }) => name === 'shop');
  const listTargets = () =>
    findShop()
      ?.leftBehind?.map(({ target }) => target)
      .sort();
  await remove();
  expect(findShop()?.conditions).toMatchObject([{ reason: 'Removed' }]);
  expect(listTargets()).toEqual(['/radio', '/rows', '/songs', '/uploads']);
  await sim.apply();
  expect(listTargets()).toBeUndefined();

  await remove();
  sim.source.push({
    'stacks/shop/compose.yaml': null,
    'stacks/shop/stack.yaml': null,
    'stacks/music/compose.yaml': `services: { app: { image: windlass-test/busybox:1, volumes: [shop_songs:/songs] } }
volumes: { shop_songs: { external: true } }`,
  });
  await sim.apply();
  await execute(world, await planWork(world, { kind: 'Purge', volumes: ['shop_rows'] }));
  expect(listTargets()).toEqual(['/radio', '/uploads']);

  expect((await windlass(sim, ['get', 'shop'])).code).toBe(0);
  for (const command of ['wait', 'suspend', 'reconcile'])
    expect((await windlass(sim, [command, 'shop'])).err, command).toContain('NOT_FOUND');

  await sim.run(acknowledgeData(ctx, { stack: 'shop' }));
  expect(findShop()).toBeUndefined();
});
