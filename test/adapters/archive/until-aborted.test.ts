import { setImmediate } from 'node:timers/promises';
import { describe, expect, it } from 'vitest';
import { untilAborted } from '../../../src/adapters/archive/until-aborted.ts';

async function* chunks(count: number, sizeBytes: number): AsyncGenerator<Uint8Array> {
  for (let index = 0; index < count; index++) {
    await setImmediate();
    yield Buffer.alloc(sizeBytes, index);
  }
}

describe('a stream that may be aborted', () => {
  it('does not keep its chunks in memory', async () => {
    // Normal garbage collection must free most chunks long before the stream ends.
    const { signal } = new AbortController();
    let peakBytes = 0;
    let sizeBytes = 0;
    for await (const chunk of untilAborted(chunks(1_000, 512 * 1024), signal)) {
      sizeBytes += chunk.length;
      peakBytes = Math.max(peakBytes, process.memoryUsage().arrayBuffers);
    }
    expect(sizeBytes).toBe(500 * 1024 * 1024);
    expect(peakBytes).toBeLessThan(300 * 1024 * 1024);
  });

  it.each([true, false])('is cancelled even while its source hangs (aborted in advance: %s)', async (before) => {
    const abort = new AbortController();
    if (before) abort.abort();
    const hangs: AsyncIterable<Uint8Array> = {
      [Symbol.asyncIterator]: () => ({ next: () => new Promise(() => {}), return: () => new Promise(() => {}) }),
    };
    const reading = untilAborted(hangs, abort.signal).next();
    reading.catch(() => {});
    await setImmediate();
    abort.abort();
    await expect(reading).rejects.toMatchObject({ code: 'CANCELLED' });
  });

  it('rethrows the error of its source', async () => {
    const sourceError = new Error('of the source');
    async function* fails(): AsyncGenerator<Uint8Array> {
      yield Buffer.from('one');
      throw sourceError;
    }
    const reading = untilAborted(fails(), new AbortController().signal);
    await reading.next();
    await expect(reading.next()).rejects.toBe(sourceError);
  });
});
