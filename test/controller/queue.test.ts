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
