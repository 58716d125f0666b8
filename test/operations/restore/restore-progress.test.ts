// Tests that a running restore stores the progress that `windlass requests ID` shows.
import { afterAll, expect, it } from 'vitest';
import { OperationContext } from '../../../src/operations/context.ts';
import { listRequestProgress } from '../../../src/operations/requests/request-progress.ts';
import { planRestore } from '../../../src/operations/restore/plan/plan-restore.ts';
import { restore } from '../../../src/operations/restore/restore.ts';
import type { Payloads } from '../../../src/ports/payloads.ts';
import { never, RestoreWorld } from '../../sim/restore-world.ts';

const world = new RestoreWorld();
afterAll(() => world.dispose());

it('lists the bytes, rate and time left only while data is transferred', async () => {
  const { sim } = world;
  sim.source.push({
    'stacks/shop/compose.yaml':
      'services: { web: { image: windlass-test/busybox:1, volumes: ["data:/data"] } }\nvolumes: { data: {} }\n',
  });
  await sim.apply();
  const archive = await world.archive('shop', { volumes: { data: 'old data' } });
  const listTransfers = () => listRequestProgress(sim.deps, 'back').flatMap(({ transfer }) => transfer ?? []);
  const during: unknown[] = [];
  let totalBytes = 0;
  const original = sim.deps.payloads!;
  const payloads: Payloads = {
    ...original,
    async write(open, target, options) {
      totalBytes = options.expected.plainBytes;
      options.onProgress?.('writing', 0);
      await sim.clock.sleep(2_000);
      options.onProgress?.('writing', 2);
      during.push(...listTransfers());
      return original.write(open, target, options);
    },
  };
  const ctx = new OperationContext({ ...sim.deps, payloads });
  const planned = await sim.run(planRestore(ctx, { stack: 'shop', archive, safety: 'none' }, never));
  if (planned.kind === 'wait') throw new Error(planned.why);
  await sim.run(restore(ctx, planned.plan, { id: 'back', signal: never, backup: async () => archive }));
  expect(during).toMatchObject([{ doneBytes: 2, totalBytes, bytesPerSecond: 1, remainingMs: (totalBytes - 2) * 1000 }]);
  expect(listTransfers()).toEqual([]);
});
