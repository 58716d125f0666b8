// The refusal of a stale plan names what changed.
import { describe, expect, it } from 'vitest';
import { createPlan } from '../../../src/app/deployments/plan.ts';
import { revalidatePlan, type SavedPlan, savePlan } from '../../../src/app/deployments/saved-plan.ts';
import { deployFleet, IMAGE } from '../../operations/reconcile/cross-stack-fleet.ts';

const compose = (version: number) => `services:\n  w: { ${IMAGE}, environment: { V: "${version}" } }\n`;

async function saveUpdate() {
  const { sim } = await deployFleet({ 'shop/compose.yaml': compose(1), 'blog/compose.yaml': compose(1) });
  sim.source.push({ 'shop/compose.yaml': compose(2) });
  const saved = savePlan(sim.ctx, await createPlan(sim.ctx), []);
  const revalidate = (changes: object = {}) =>
    revalidatePlan(sim.ctx, JSON.parse(JSON.stringify({ ...saved, ...changes })) as SavedPlan);
  return { sim, saved, revalidate };
}

const naming = (stack: string, container: string) => ({
  code: 'PLAN_STALE',
  message: expect.stringContaining(container),
  data: { stacks: [stack] },
});

describe('a saved plan', () => {
  it.each(['shop', 'blog'])('names only %s when its container was stopped', async (stack) => {
    const { sim, revalidate } = await saveUpdate();
    sim.world.stop(`${stack}-w-1`);
    await expect(revalidate()).rejects.toMatchObject(naming(stack, `${stack}-w-1`));
  });

  it('names a stack that would now be uninstalled, and the new commit', async () => {
    const { sim, revalidate } = await saveUpdate();
    sim.source.push({ blog: null });
    await expect(revalidate()).rejects.toMatchObject(naming('blog', (await sim.source.fetch()).slice(0, 12)));
  });

  it.each([undefined, { deploy: [null], uninstall: [] }])('works with the basis %j', async (basis) => {
    const { sim, saved, revalidate } = await saveUpdate();
    expect((await revalidate({ basis })).digest).toBe(saved.digest);
    sim.world.stop('shop-w-1');
    await expect(revalidate({ basis })).rejects.toMatchObject(naming('shop', 'shop-w-1'));
  });
});
