// Tests that a restore waits for the stack to stay healthy, even if its definition does not change.

import { afterEach, expect, it } from 'vitest';
import { planRestore } from '../../../src/operations/restore/plan/plan-restore.ts';
import { restore } from '../../../src/operations/restore/restore.ts';
import { faultOf, never, RestoreWorld } from '../../sim/restore-world.ts';

const COMPOSE = `services:
  web: { image: "windlass-test/busybox:1", volumes: ["data:/data"] }
volumes:
  data: {}
`;

let world: RestoreWorld;
afterEach(() => world.dispose());

it('puts the old data back if the deployed revision crashes on the restored data within the settle time', async () => {
  world = new RestoreWorld();
  world.sim.source.push({ 'stacks/shop/compose.yaml': COMPOSE });
  expect((await world.sim.apply())?.failures.size).toBe(0);
  const archive = await world.archive('shop', { volumes: { data: 'old data' } });
  world.data.set('shop_data', 'new data');
  const planned = await world.sim.run(planRestore(world.ctx, { stack: 'shop', archive }, never));
  if (planned.kind === 'wait') throw new Error(planned.why);

  world.sim.world.setBehaviour('shop/web', { kind: 'exit', code: 3, afterMs: 700 });
  const restored = world.sim.run(restore(world.ctx, planned.plan, { signal: never, backup: world.backup, id: 'r1' }));

  expect(await faultOf(restored)).toMatchObject({ code: 'SERVICE_CRASHED' });
  expect(world.sim.deps.state.request.restores.get('r1')).toMatchObject({ phase: 'failed' });
  expect(world.data.get('shop_data')).toBe('new data');
});
