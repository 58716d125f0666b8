// The limits on calls to a disk that may hang. The process has the default of four threads.
import { afterEach, beforeEach, expect, it, vi } from 'vitest';
import { openFromDisk, readFromDisk } from '../../../src/adapters/files/disk-calls.ts';

let disk: PromiseWithResolvers<void>;
let started: string[];

beforeEach(() => {
  vi.useFakeTimers();
  disk = Promise.withResolvers();
  started = [];
});
afterEach(async () => {
  await answer();
  vi.useRealTimers();
});

async function answer(): Promise<void> {
  disk.resolve();
  await vi.advanceTimersByTimeAsync(0);
}

const read = (path: string, wait: () => Promise<void> = async () => {}) =>
  readFromDisk(path, wait).then(
    () => 'read',
    (error) => error.code,
  );

/** Returns the outcomes once the time limit has passed. */
async function hang(...paths: string[]) {
  const outcomes = paths.map((path) =>
    read(path, () => {
      started.push(path);
      return disk.promise;
    }),
  );
  await vi.advanceTimersByTimeAsync(10_000);
  return new Set(await Promise.all(outcomes));
}

it('gives a hung file one thread, refuses it at once from then on, and reads it again when it answers', async () => {
  expect(await hang('/srv/env/a', '/srv/env/a')).toEqual(new Set(['DISK_TIMEOUT']));
  expect(started).toHaveLength(1);
  expect([await read('/srv/env/a'), await read('/srv/env/b')]).toEqual(['DISK_TIMEOUT', 'read']);
  await answer();
  expect(await read('/srv/env/a')).toBe('read');
});

it('gives a hung folder two threads, and still reads the others', async () => {
  await hang(...['1', '2', '3', '4', '5'].map((name) => `/srv/old/a/${name}`));
  expect(started).toHaveLength(2);
  expect([await read('/srv/old/a/6'), await read('/srv/old/b/1')]).toEqual(['DISK_TIMEOUT', 'read']);
});

it('leaves a thread free however many paths hang', async () => {
  const paths = Array.from({ length: 50 }, (_, index) => `/mnt/${index}/file`);
  expect(await hang(...paths)).toEqual(new Set(['DISK_TIMEOUT']));
  expect(started).toHaveLength(3);
});

it('waits for slow work that makes progress, and for the calls behind it', async () => {
  const slow = readFromDisk('/srv/large', async (onProgress) => {
    for (let chunk = 0; chunk < 5; chunk++) await new Promise((resolve) => setTimeout(resolve, 8_000)).then(onProgress);
    return 'read';
  });
  const behind = read('/srv/large');
  await vi.advanceTimersByTimeAsync(40_000);
  expect([await slow, await behind]).toEqual(['read', 'read']);
});

it('closes a handle that arrives too late', async () => {
  const close = vi.fn(async () => {});
  const opened = openFromDisk('/srv/late', () => disk.promise.then(() => ({ close }))).catch((error) => error.code);
  await vi.advanceTimersByTimeAsync(10_000);
  expect(await opened).toBe('DISK_TIMEOUT');
  await answer();
  expect(close).toHaveBeenCalledOnce();
});
