// Tests how many volumes a restore writes at a time.
import { expect, it, onTestFinished } from 'vitest';
import { OperationContext } from '../../../src/operations/context.ts';
import { planRestore } from '../../../src/operations/restore/plan/plan-restore.ts';
import { restore } from '../../../src/operations/restore/restore.ts';
import type { Payloads } from '../../../src/ports/payloads.ts';
import { never, RestoreWorld } from '../../sim/restore-world.ts';

const COMPOSE_FILE = `services:
  web: { image: windlass-test/busybox:1, volumes: ["a:/a", "b:/b", "c:/c"] }
volumes: { a: {}, b: {}, c: {} }
`;

it('writes small volumes two at a time, and reports them in their order', async () => {
  const world = new RestoreWorld();
  onTestFinished(() => world.dispose());
  const { sim } = world;
  sim.source.push({ 'stacks/shop/compose.yaml': COMPOSE_FILE });
  await sim.apply();
  const archive = await world.archive('shop', { volumes: { a: 'old a', b: 'old b', c: 'old c' } });
  const original = sim.deps.payloads!;
  const running = new Set<unknown>();
  const counts: number[] = [];
  const payloads: Payloads = {
    ...original,
    async write(open, target, options) {
      counts.push(running.add(target).size);
      // The first volume ends last.
      await sim.clock.sleep(counts.length === 1 ? 5_000 : 1_000);
      return original.write(open, target, options).finally(() => running.delete(target));
    },
  };
  const ctx = new OperationContext({ ...sim.deps, payloads });
  const planned = await sim.run(planRestore(ctx, { stack: 'shop', archive, safety: 'none' }, never));
  if (planned.kind === 'wait') throw new Error(planned.why);
  const lines: string[] = [];
  const options = { signal: never, note: (line: string) => void lines.push(line), backup: async () => archive };
  await sim.run(restore(ctx, planned.plan, options));

  expect(counts).toEqual([1, 2, 2]);
  const names = planned.plan.volumes.map(({ name }) => name);
  expect(lines.flatMap((line) => names.filter((name) => line.startsWith(`volume ${name}:`)))).toEqual(names);
  for (const key of ['a', 'b', 'c']) expect(world.readMount('shop-web-1', `/${key}`)).toBe(`old ${key}`);
});
