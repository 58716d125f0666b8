// The order of waiters, cancellation and failures under a limit on concurrent work.
import { setImmediate } from 'node:timers/promises';
import { expect, it } from 'vitest';
import { forEachConcurrently, Semaphore } from '../../../src/core/async/concurrency.ts';

it('runs a limited number of tasks in the order of the calls, also after a failure', async () => {
  const slots = new Semaphore(2);
  const started: number[] = [];
  const ends = [0, 1, 2, 3].map(() => Promise.withResolvers<string>());
  const results = Promise.allSettled(
    ends.map(({ promise }, index) =>
      slots.run(() => {
        started.push(index);
        return promise;
      }),
    ),
  );
  await setImmediate();
  expect(started).toEqual([0, 1]);
  ends[1]?.reject(new Error('failed'));
  await setImmediate();
  expect(started).toEqual([0, 1, 2]);
  for (const end of ends) end.resolve('done');
  expect((await results).map(({ status }) => status)).toEqual(['fulfilled', 'rejected', 'fulfilled', 'fulfilled']);
  expect(await Promise.all([slots.run(async () => 1), slots.run(async () => 2)])).toEqual([1, 2]);
});

it('passes a released slot to the first waiter, once, and not to a new caller', async () => {
  const lock = new Semaphore(1);
  const served: string[] = [];
  const release = await lock.acquire();
  const first = lock.acquire().finally(() => served.push('first'));
  release();
  release();
  const second = lock.acquire().finally(() => served.push('second'));
  await setImmediate();
  expect(served).toEqual(['first']);
  (await first)();
  await second;
  expect(served).toEqual(['first', 'second']);
});

it.each(['before', 'after'])('loses no slot if a waiter aborts just %s the release', async (when) => {
  const lock = new Semaphore(1);
  const abort = new AbortController();
  const release = await lock.acquire();
  const [aborted, next] = [lock.acquire(abort.signal), lock.run(async () => 'served')];
  if (when === 'after') release();
  abort.abort('stopped');
  release();
  await expect(aborted).rejects.toBe('stopped');
  expect(await next).toBe('served');
  await expect(lock.acquire(abort.signal)).rejects.toBe('stopped');
});

it('starts no work after a failure, and throws it once the running work has ended', async () => {
  const events: string[] = [];
  const slow = Promise.withResolvers<void>();
  const done = forEachConcurrently(['slow', 'failing', 'later'], 2, (item) => {
    events.push(item);
    if (item === 'failing') throw new Error('first failure');
    return slow.promise;
  }).catch((error) => events.push(error.message));
  await setImmediate();
  expect(events).toEqual(['slow', 'failing']);
  slow.reject(new Error('second failure'));
  await done;
  expect(events).toEqual(['slow', 'failing', 'first failure']);
});
