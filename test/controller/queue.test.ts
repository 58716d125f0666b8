// The queue limits the work in flight per group.
import { expect, it } from 'vitest';
import { Queue } from '../../src/controller/queue.ts';
import { getNodeName } from '../../src/core/state/stack-id.ts';
import { SimulatedClock } from '../sim/simulated-clock.ts';

it('processes the keys of one group while another is full', async () => {
  const started: string[] = [];
  const outage = Promise.withResolvers<void>();
  const queue = new Queue({
    clock: new SimulatedClock({ seed: 1 }),
    concurrency: 2,
    getGroup: getNodeName,
    delayMs: () => 0,
    onError: () => {},
    async work(key) {
      started.push(key);
      if (getNodeName(key) === 'attic') await outage.promise;
      return { kind: 'done' };
    },
  });
  for (const key of ['a@attic', 'b@attic', 'c@attic', 'a', 'b', 'c']) queue.add(key, 'test');
  await queue.idle('local');
  expect(started).toEqual(['a@attic', 'b@attic', 'a', 'b', 'c']);
  expect(queue.isIdle('attic')).toBe(false);
  outage.resolve();
  await queue.idle('attic');
  expect(started.at(-1)).toBe('c@attic');
});

it('gives each group only its own share while the total is reached, and more once there is capacity', async () => {
  const running = new Map<string, () => void>();
  const queue = new Queue({
    clock: new SimulatedClock({ seed: 1 }),
    concurrency: 3,
    underLoad: { total: 3, perGroup: 1 },
    getGroup: getNodeName,
    delayMs: () => 0,
    onError: () => {},
    async work(key) {
      await new Promise<void>((resolve) => running.set(key, resolve));
      running.delete(key);
      return { kind: 'done' };
    },
  });
  for (const key of ['a@attic', 'b@attic', 'c@attic', 'a', 'b', 'c', 'd']) queue.add(key, 'test');
  expect([...running.keys()]).toEqual(['a@attic', 'b@attic', 'c@attic', 'a']);
  expect(queue.countBusy('local')).toBe(4);
  for (const key of ['a@attic', 'b@attic', 'c@attic']) running.get(key)?.();
  await queue.idle('attic');
  expect([...running.keys()]).toEqual(['a', 'b', 'c']);
});
