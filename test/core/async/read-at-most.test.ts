// The size limit on collected streams.
import { Readable } from 'node:stream';
import { expect, it } from 'vitest';
import { readAtMost } from '../../../src/core/async/read-at-most.ts';

it('accepts a stream of exactly the limit', async () => {
  expect(String(await readAtMost(Readable.from([Buffer.from('ab'), Buffer.from('c')]), 3))).toBe('abc');
});

it('closes an endless stream at the limit', async () => {
  const stream = new Readable({ read: () => stream.push('ab') });
  expect([await readAtMost(stream, 3), stream.destroyed]).toEqual([null, true]);
});
