// The limiter that all nodes share.
import { setImmediate } from 'node:timers/promises';
import { expect, it } from 'vitest';
import { createLimiter } from '../../src/adapters/concurrency.ts';

it('runs a limited number of tasks in the order of the calls, also after a failure', async () => {
  const limit = createLimiter(2);
  const started: number[] = [];
  const ends = [0, 1, 2, 3].map(() => Promise.withResolvers<string>());
  const results = Promise.allSettled(
    ends.map(({ promise }, index) =>
      limit(() => {
        started.push(index);
        return promise;
      }),
    ),
  );
  expect(started).toEqual([0, 1]);
  ends[1]?.reject(new Error('failed'));
  await setImmediate();
  expect(started).toEqual([0, 1, 2]);
  for (const end of ends) end.resolve('done');
  expect((await results).map(({ status }) => status)).toEqual(['fulfilled', 'rejected', 'fulfilled', 'fulfilled']);
  expect(await Promise.all([limit(async () => 1), limit(async () => 2)])).toEqual([1, 2]);
});
