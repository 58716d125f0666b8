import { randomBytes } from 'node:crypto';
import { setImmediate } from 'node:timers/promises';
import { expect, it } from 'vitest';
import { compressZstd } from '../../../src/adapters/payload/zstd-stream.ts';

it('ends its source when a reader that has fallen behind leaves', async () => {
  let [chunkCount, isEnded] = [0, false];
  async function* source(): AsyncGenerator<Uint8Array> {
    try {
      for (; ; chunkCount++) yield randomBytes(256 * 1024);
    } finally {
      isEnded = true;
    }
  }
  const stream = compressZstd(source());
  await stream.next();
  // The compressor has stalled once it takes nothing from the source for many turns of the event loop.
  for (let seen = -1; seen !== chunkCount;) {
    seen = chunkCount;
    for (let turn = 0; turn < 20_000; turn++) await setImmediate();
  }
  await stream.return(undefined);
  expect(isEnded).toBe(true);
});
