// What an uninstall leaves behind for a later stack of the same name.
import { expect, it, onTestFinished } from 'vitest';
import { recordManualRollback } from '../../../src/operations/deploy/rollback.ts';
import { uninstall } from '../../../src/operations/lifecycle/uninstall.ts';
import { SimEnvironment } from '../../sim/sim-environment.ts';

const declareShop = (version: number) => ({
  'stacks/shop/compose.yaml': `services:\n  web:\n    image: windlass-test/busybox:1\n    environment: [V=${version}]\n`,
});

it('reinstalls a rolled back stack from git, not from its old rollback target', async () => {
  const sim = new SimEnvironment();
  onTestFinished(() => sim.dispose());
  const { ctx, deps } = sim;
  for (const version of [1, 2]) {
    sim.source.push(declareShop(version));
    await sim.apply();
  }
  const tip = await sim.source.fetch();
  const rollback = await recordManualRollback(ctx, 'shop', await ctx.reader.read(tip), undefined);
  await sim.apply();
  const applied = deps.store.applied('shop')!;
  expect(applied.revision).toBe(rollback.to);

  await sim.run(uninstall(ctx, applied, 'test', new AbortController().signal));
  expect(deps.state.stack.rollbacks.get('shop')).toBeNull();
  await sim.apply();
  expect(deps.store.applied('shop')?.revision).toBe(tip);
});
