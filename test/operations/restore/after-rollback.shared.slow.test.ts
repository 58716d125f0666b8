// A restore that follows a rollback: it is the newer decision, and it gets past what the rollback got past.
import { expect, it } from 'vitest';
import { backup } from '../../../src/operations/backup/backup.ts';
import { recordManualRollback } from '../../../src/operations/deploy/rollback.ts';
import { never, RestoreWorld } from '../../sim/restore-world.ts';
import { COMPOSE, deployShop, getImage, planned, run, worlds } from './restore-fixture.ts';

async function rollBack({ sim, ctx }: RestoreWorld, hold = false): Promise<void> {
  const newest = await ctx.reader.read(await sim.source.fetch());
  await sim.run(recordManualRollback(ctx, 'shop', newest, undefined, 'cli', { hold }));
  expect((await sim.apply())?.failures).toEqual(new Map());
}

it('replaces a held rollback, so that the next commit is deployed', async () => {
  const { world, archive } = await deployShop();
  const push = (image: string) =>
    world.sim.source.push({ 'stacks/shop/compose.yaml': COMPOSE.replace('busybox:1', image) });
  push('web:2');
  await world.sim.apply();
  await rollBack(world, true);
  await run(world, await planned(world, { archive }));
  expect(world.sim.deps.state.stack.rollbacks.get('shop')).toBeNull();
  await expect(rollBack(world)).rejects.toMatchObject({ code: 'NOT_FOUND' });
  push('busybox:2');
  await world.sim.apply();
  expect(getImage(world, 'shop-web-1')).toBe('windlass-test/busybox:2');
});

it('restores an archive whose one-shot refuses the archived data', async () => {
  const world = new RestoreWorld();
  worlds.push(world);
  const { sim } = world;
  const release = async (version: number): Promise<void> => {
    const migrate = { image: `windlass-test/busybox:${version}`, command: ['sh', '-c', 'exit 0'] };
    const depends_on = { migrate: { condition: 'service_completed_successfully' } };
    const web = { image: `windlass-test/web:${version}`, volumes: ['data:/data'], depends_on };
    sim.source.push({
      'stacks/shop/compose.yaml': JSON.stringify({ services: { migrate, web }, volumes: { data: {} } }),
    });
    await sim.apply();
  };
  await release(1);
  await release(2);
  world.data.set('shop_data', 'migrated data');
  sim.world.setBehaviour('windlass-test/busybox:1', { kind: 'exit', code: 1, afterMs: 0 });
  await rollBack(world);
  const { archive } = await sim.run(backup(world.ctx, 'shop', { signal: never }));
  await run(world, await planned(world, { archive, target: 'copy' }));
  expect(getImage(world, 'copy-web-1')).toBe('windlass-test/web:1');
  expect(sim.deps.store.applied('copy')?.failedOneShots).toEqual(['migrate']);
});
