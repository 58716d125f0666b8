import { expect, it } from 'vitest';
import { WriteBehind } from '../../../src/adapters/files/write-behind.ts';

const MIB = 1024 * 1024;

function openSlowDisk() {
  const flushes = [];
  const datasync = () => {
    flushes.push(Promise.withResolvers());
    return flushes.at(-1).promise;
  };
  return { flushes, behind: new WriteBehind({ datasync }) };
}

it('lets a writer get only one flush ahead of the disk', async () => {
  const { flushes, behind } = openSlowDisk();
  await behind.add(7 * MIB);
  expect(flushes).toHaveLength(0);
  await behind.add(MIB);
  const adding = behind.add(8 * MIB).then(() => 'added');
  expect(await Promise.race([adding, new Promise((resolve) => setImmediate(resolve, 'waiting'))])).toBe('waiting');
  flushes[0].resolve();
  await adding;
  expect(flushes).toHaveLength(2);
});

it('reports a failed flush, which the kernel does not report again', async () => {
  const { flushes, behind } = openSlowDisk();
  await behind.add(8 * MIB);
  flushes[0].reject(new Error('EIO'));
  await expect(behind.finish()).rejects.toThrow('EIO');
  await expect(behind.add(8 * MIB)).rejects.toThrow('EIO');
});
